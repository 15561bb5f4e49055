import type { LoginAttempt } from '../../../cluster/access/guess-limit.ts';
import { heapCosts } from '../../../cluster/access/machine/quotas.ts';
import { throwRefusal } from '../../../cluster/access/usage.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { remoteToHost } from '../../../base/ip-range.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { textToBytes } from '../../../base/text.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { auditOf } from '../../../host/node-audit.ts';
import { guessesOf } from '../../../host/node-guesses.ts';
import { usageOf } from '../../../host/node-usage.ts';
import type { Admission, Authenticate, ConnectAttempt, DeviceRef } from '../api/device.ts';
import { enrolMs } from '../api/login-pass.ts';
import { productsOf } from '../api/node-products.ts';
import { nameToRef, toName } from '../directory/device-name.ts';
import type { NodeDevices } from '../directory/node-devices.ts';
import { tokenSecret } from '../directory/record-index.ts';

/** A client that presents the secret of a product, in order to get a secret for the device `name` (`product/id`). */
interface ProvisioningAttempt {
  readonly name: string;
  readonly secret: Uint8Array;
  readonly remote: string;
}

/** A provisioning request that carries the secret in the message, as in ThingsBoard. */
export interface KeyRequest {
  readonly key: string;
  readonly secret: string;
  /** Device id. If undefined, the device gets a random id. */
  readonly id: string | undefined;
}

/**
 * Provisioning: issues a secret of its own to a device that presents the secret of its product, so that a fleet can
 * ship with identical firmware. See docs/decisions/0084-provisioning.md.
 *
 * There are two ways. With `logIn`, the device uses the product secret as its password, and gets a short-lived login
 * that can do nothing but request a secret. With `admitByKey`, one ThingsBoard message has both the product's key and
 * its secret.
 *
 * Both ways use the node's limiter of failed logins, so that nobody can guess the product secret by trying.
 */
export class Provisioner {
  readonly #node: HostNode;
  readonly #devices: NodeDevices;
  readonly #warnings: WarningLog;

  constructor(node: HostNode, devices: NodeDevices) {
    this.#node = node;
    this.#devices = devices;
    this.#warnings = new WarningLog(node.parts.clock, node.parts.logger);
  }

  /**
   * Admits a client for provisioning if its password is the product secret, and otherwise falls back to `authenticate`.
   *
   * Failed logins are normally limited per device, but someone who guesses the product secret can name a new device
   * each time. So each refused password also counts against the product. Above that limit, even the correct product
   * secret is treated like a wrong one. Devices with their own secrets can still log in.
   */
  async logIn(name: string, attempt: ConnectAttempt, authenticate: Authenticate): Promise<Admission> {
    const { password: secret = emptyBytes, remote } = attempt;
    const loginLimiter = guessesOf(this.#node);
    const claim = { name, secret, remote };
    const { product } = nameToRef(name);
    const guess = toLoginAttempt(product, claim);
    if (this.#findSecretExpiryMs(product, secret) !== undefined && loginLimiter.allows(guess)) {
      const admission = await this.#admit(claim);
      // Many concurrent attempts can pass the check above before any of them is recorded as a failure, so check again.
      if (admission !== undefined && loginLimiter.allows(guess)) {
        if (admission.kind === 'admitted') loginLimiter.recordResult(guess, true);
        return admission;
      }
    }
    const regularAdmission = await authenticate(attempt);
    const isWrong = regularAdmission.kind === 'refused' && regularAdmission.reason !== 'unavailable';
    if (isWrong && loginLimiter.allows(guess)) loginLimiter.recordResult(guess, false);
    return regularAdmission;
  }

  /**
   * Checks the secret, and returns the device and a function that issues its token. Throws `not-found`, or `overloaded`
   * after too many guesses.
   */
  admitByKey(
    { key, secret: text, id }: KeyRequest,
    remote: string,
  ): { readonly device: DeviceRef; readonly enrol: () => Promise<string> } {
    const guesses = guessesOf(this.#node);
    const secret = textToBytes(text);
    const products = productsOf(this.#node)
      .all()
      .filter(({ model, provisioning }) => provisioning?.key === key && findTenant(model.name) === undefined)
      .map(({ model }) => model.name);
    // Several products can have the same key. Count all attempts against the first of them, so that the behaviour of
    // the limiter does not reveal which product a secret belongs to.
    const guess = toLoginAttempt(products[0] ?? '', { secret, remote });
    if (!guesses.allows(guess)) throw new ClusterError('overloaded', 'too many wrong secrets: try again in a minute');
    const product = products.find((one) => this.#findSecretExpiryMs(one, secret) !== undefined);
    guesses.recordResult(guess, product !== undefined);
    if (product === undefined) throw new ClusterError('not-found', 'no product has this key and secret');
    const device = { product, id: id ?? this.#devices.secrets.generateSecret() };
    const claim = { name: toName(device), secret, remote };
    return { device, enrol: () => this.#issueSecret(claim, tokenSecret) };
  }

  /** Returns `undefined` if the product secret may not be used for this device. */
  async #admit(claim: ProvisioningAttempt): Promise<Admission | undefined> {
    const { clock, logger } = this.#node.parts;
    try {
      await this.#checkEligible(claim);
    } catch (error) {
      if (readField(error, 'code') === 'unauthorized') return undefined;
      logger.debug('a device cannot be provisioned now', { device: claim.name, error });
      return { kind: 'refused', reason: 'unavailable' };
    }
    const enrol = async (device: string, secretName: string): Promise<string> => {
      if (device === claim.name) return this.#issueSecret(claim, secretName);
      throw new ClusterError('unauthorized', 'the client has logged in for another device');
    };
    const secretExpiryMs = this.#findSecretExpiryMs(nameToRef(claim.name).product, claim.secret) ?? 0;
    // Expiry is judged by the time on which most nodes agree, in case the clock of this node is wrong.
    const untilMs = Math.min(majorityMs(clock) + enrolMs, secretExpiryMs);
    // The client may not send for any device. It can only call `enrol` to get its secret, until `untilMs`.
    return { kind: 'admitted', allows: () => false, pass: { enrol, untilMs } };
  }

  /** Issues a secret to the device, and records the attempt in the audit log. */
  async #issueSecret(claim: ProvisioningAttempt, secretName: string): Promise<string> {
    const { name, remote } = claim;
    const usage = usageOf(this.#node);
    const owner = `provisioning of ${nameToRef(name).product}`;
    const entry = { user: name, from: remoteToHost(remote), action: 'devices/provision', subject: name };
    try {
      const isUnknown = (await this.#checkEligible(claim)) === 'unknown';
      // An unregistered device gets a new record in the directory, which takes memory. That memory is accounted to the
      // product, and the device is refused if the node has no heap to spare for that product.
      if (isUnknown && usage.isShortOfHeap(owner)) throwRefusal(usage.refuseByHeap({ owner, quotas: {} }));
      const secret = await this.#devices.secrets.issue(name, secretName, isUnknown);
      if (isUnknown) usage.leftoverDevices.register(owner, name, heapCosts.record);
      auditOf(this.#node).record({ ...entry, result: 'done' });
      return secret;
    } catch (error) {
      auditOf(this.#node).record({ ...entry, result: error instanceof ClusterError ? error.code : errorText(error) });
      // The remedy for a missing data key is the operator's, who does not see the response to the device.
      if (readField(error, 'code') === 'incompatible') {
        this.#warnings.warn('a device cannot be provisioned', owner, { device: name, error });
      }
      throw error;
    }
  }

  /**
   * Checks that the device may be provisioned. Runs at login and again when the device requests its secret, because the
   * product or the device may have changed. Rejects with `unauthorized`.
   */
  async #checkEligible(claim: ProvisioningAttempt): Promise<'unknown' | 'registered'> {
    const device = nameToRef(claim.name);
    const eligibility = await this.#devices.secrets.findEligibility(claim.name);
    const acceptsUnknownDevices = productsOf(this.#node).find(device.product)?.provisioning?.devices === 'any';
    const refuse = (why: string): never => {
      this.#devices.host.log(device, 'refused', `it is not provisioned: ${why}`);
      throw new ClusterError('unauthorized', `the device gets no secret: ${why}`);
    };
    if (this.#findSecretExpiryMs(device.product, claim.secret) === undefined) {
      return refuse('the secret of its product has changed');
    }
    if (misleadingId.test(device.id)) return refuse('its id reads as a pattern or a path');
    if (typeof eligibility !== 'string') return refuse(eligibility.why);
    return eligibility === 'unknown' && !acceptsUnknownDevices ? refuse('it is not in the directory') : eligibility;
  }

  /** Returns the time at which this product secret expires, or `undefined` if it is wrong or has expired. */
  #findSecretExpiryMs(product: string, secret: Uint8Array): number | undefined {
    const { secrets } = hostOf(this.#node).environment;
    const nowMs = majorityMs(this.#node.parts.clock);
    // Compare hashes, which all have the same length, so that the timing reveals nothing.
    const presentedHash = secrets.hmac(hashKey, secret);
    const matchesPresented = (text: string): boolean =>
      secrets.isEqual(secrets.hmac(hashKey, textToBytes(text)), presentedHash);
    const productSecrets = productsOf(this.#node).find(product)?.provisioning?.secrets ?? [];
    return productSecrets.find(({ text, untilMs }) => nowMs < untilMs && matchesPresented(text))?.untilMs;
  }
}

/** Matches ids that would refer to other devices when used in a permission, a target, a filter or a URL. */
const misleadingId = /[*{}\p{Cc}]|(?:^|\/)(?:\.\.?|[+#])(?:\/|$)/u;

const hashKey = textToBytes('the secret of a product');

/** Describes an attempt for the limiter of failed logins. All devices of a product count as one account. */
function toLoginAttempt(product: string, { secret, remote }: Omit<ProvisioningAttempt, 'name'>): LoginAttempt {
  return { way: 'devices', remote, account: `${product}/*`, secret };
}
