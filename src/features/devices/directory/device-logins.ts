import type { DeviceRef } from '../api/device.ts';
import type { DeviceEntry, DeviceVerdict } from '../api.ts';
import type { ProductPolicy } from '../api/product.ts';
import { verifyLoginSecret, type VerifiedSecret } from '../machine/secret-notes.ts';
import { findName, refToName } from './device-name.ts';
import type { Owners } from './directory-calls.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { HeldDevices } from './held-devices.ts';
import { tenantFullMessage } from './registrations.ts';
import { openEntry } from './sealed-secrets.ts';
import { OverlapTimers } from './secrets/overlap-timers.ts';
import { thrownToFields } from '../../../base/handler-bugs.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';

/**
 * A device that is trying to come online. `via` is the parent device that carries its messages. If `verify` is set, the
 * device must prove that it knows one of its stored secrets.
 */
export interface LoginApplicant {
  readonly device: DeviceRef;
  readonly via?: DeviceRef | undefined;
  /** True if the device is admitted only if its entry names `via` as its parent. */
  readonly needsParent?: boolean;
  /** True if the device logs in without a secret, which is refused if its entry has any. */
  readonly isProofMissing?: boolean;
  readonly verify?: (secrets: Readonly<Record<string, string>>) => boolean;
  /** Name of the only secret that `verify` reads. */
  readonly secretName?: string;
  /** Called if `verify` has accepted a secret. The `VerifiedSecret` says which one, and since when it is valid. */
  readonly onProof?: (proof: VerifiedSecret) => void;
}

/** The decision on a login. `proof` is set if a secret has matched. */
export interface LoginResult {
  readonly verdict: DeviceVerdict;
  readonly proof?: VerifiedSecret | undefined;
}

/**
 * Creates an entry, with at most a parent, for a device that has none. Resolves with false if its tenant is at its
 * device limit.
 */
export type Register = (name: string, parent?: string) => Promise<boolean>;

type Refusal = readonly [verdict: DeviceVerdict, why: string];

/**
 * Decides which devices may connect, for the gateways of this node. It reads the device's directory entry, which has
 * its parent and secrets, from the node that owns its record. The device's product says what happens if there is no
 * entry (`ifUnknown`), or if the record cannot be reached (`ifUnreachable`).
 */
export class DeviceLogins {
  /** Closes the connections that used an old secret, when that secret expires after a rotation. */
  readonly overlaps: OverlapTimers;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #localDevices: HeldDevices;
  readonly #register: Register;

  constructor(context: DirectoryContext, owners: Owners, localDevices: HeldDevices, register: Register) {
    this.overlaps = new OverlapTimers(context.clock);
    this.#context = context;
    this.#owners = owners;
    this.#localDevices = localDevices;
    this.#register = register;
  }

  /** Decides on a login, and logs a refusal. Never rejects. */
  async decide(applicant: LoginApplicant): Promise<DeviceVerdict> {
    const name = findName(applicant.device);
    if (name === undefined) return 'not-authorized';
    const refusal = await this.#findRefusal(name, applicant).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return this.#decideWithoutRecord(applicant);
    });
    if (refusal === undefined) return 'admitted';
    this.#context.count('refused');
    this.#localDevices.log(name, 'refused', refusal[1]);
    // Also log the refusal at the parent, because a child without an entry has no log.
    const parent = findName(applicant.via);
    if (parent !== undefined) this.#localDevices.log(parent, 'refused', `its child ${name}: ${refusal[1]}`);
    return refusal[0];
  }

  async #findRefusal(name: string, applicant: LoginApplicant, mayRegister = true): Promise<Refusal | undefined> {
    const { ifUnknown } = this.#policyFor(applicant);
    const { record, isPartial } = await this.#owners.call(name, 'get', {});
    if (record.entry !== undefined) {
      const entry = applicant.verify === undefined ? record.entry : this.#decryptEntry(name, record.entry);
      // The secret cannot be checked. Refuse even if the product has `ifUnreachable: accept`, because the device is
      // known to have secrets.
      if (entry === undefined) return ['unavailable', 'this node cannot decrypt its secrets'];
      const refusalOrProof = this.#checkEntry(entry, applicant, ifUnknown !== 'refuse');
      // Only a `VerifiedSecret` has `sinceMs`.
      return refusalOrProof !== undefined && 'sinceMs' in refusalOrProof
        ? this.#accept(name, applicant, refusalOrProof)
        : refusalOrProof;
    }
    // `isPartial` means that the record's owner has started without its earlier records. Unless the entry has been
    // changed or removed since (`entryRevision`), it may exist elsewhere, so treat the record as unreachable.
    if (isPartial && record.entryRevision === undefined) return this.#decideWithoutRecord(applicant);
    const parent = mayRegister ? this.#findRegisteringParent(applicant) : undefined;
    if (parent !== undefined) {
      if (!(await this.#register(name, parent))) return ['not-authorized', tenantFullMessage];
      // Check again, because another parent may have registered the device first.
      return this.#findRefusal(name, applicant, false);
    }
    if (ifUnknown === 'refuse') return ['not-authorized', describeUnknown(applicant)];
    if (ifUnknown === 'register' && !(await this.#register(name))) return ['not-authorized', tenantFullMessage];
    return undefined;
  }

  /** Returns the parent's name if its product may register this device as a child. */
  #findRegisteringParent({ device, via }: LoginApplicant): string | undefined {
    if (via === undefined) return undefined;
    const products = this.#context.products.find(via.product)?.model.registersChildren ?? [];
    const tenant = findTenant(via.product);
    return products.some((product) => toClusterName(tenant, product) === device.product) ? refToName(via) : undefined;
  }

  /**
   * Completes a login with a valid secret.
   *
   * A new device can log in with the shared secret of its product, and is then issued a secret of its own. The first
   * login with that one marks it as used (`proof.use`), so that nobody can request another one for this device. Marking
   * fails, and the login is refused, if another client has just been issued a replacement.
   */
  async #accept(device: string, { onProof }: LoginApplicant, proof: VerifiedSecret): Promise<Refusal | undefined> {
    const refusal = proof.use && (await this.#owners.call(device, 'secret', proof.use)).refusal;
    if (refusal !== undefined) return ['bad-credentials', refusal];
    // After a rotation, the old secret stays valid for a period, the overlap. A connection with it must be closed when
    // that ends. The rotation notifies all nodes of that time, but this node may have started later, so set the timer
    // here too.
    if (proof.overlap !== undefined) this.overlaps.add({ device, ...proof.overlap });
    onProof?.(proof);
    return undefined;
  }

  /** Decrypts the secrets of an entry. Returns `undefined` if that fails. */
  #decryptEntry(name: string, stored: DeviceEntry): DeviceEntry | undefined {
    const { dataKeys, logger } = this.#context;
    try {
      return openEntry(dataKeys, name, stored);
    } catch (error) {
      // Debug level suffices: `DataKeys` reports a missing key itself, and the refusal goes into the device's log.
      logger.debug('the secrets of a device cannot be decrypted', { device: name, error });
      return undefined;
    }
  }

  /**
   * Returns a refusal, the proof of the secret that matched, or `undefined` to admit the device without a secret.
   * `admitsUnknown` is true if the product also admits unknown devices.
   */
  #checkEntry(
    { disabled, parent, secrets }: DeviceEntry,
    { via, verify, isProofMissing, secretName }: LoginApplicant,
    admitsUnknown: boolean,
  ): Refusal | VerifiedSecret | undefined {
    if (disabled === true) return ['not-authorized', 'it is disabled'];
    const allowsAnyParent = admitsUnknown && parent === undefined && secrets === undefined;
    if (!allowsAnyParent && via !== undefined && parent !== refToName(via)) {
      return ['not-authorized', `${refToName(via)} is not its parent; change that with device put --parent`];
    }
    if (isProofMissing === true && secrets !== undefined) return ['bad-credentials', 'it sent no secret'];
    if (verify === undefined) return undefined;
    if (secrets === undefined) return admitsUnknown ? undefined : ['not-authorized', noSecretMessage];
    try {
      const proof = verifyLoginSecret(
        secrets,
        (some) => isTrue(verify(some)),
        secretName,
        this.#context.clock.wallMs(),
      );
      return proof ?? ['bad-credentials', 'its secret is wrong; correct it in the device, or with device put --secret'];
    } catch (error) {
      this.#context.logger.warn('a device protocol failed to check a login', thrownToFields(error));
      return ['bad-credentials', 'its protocol failed to check the login'];
    }
  }

  /**
   * Resolves the policy for a login. If the device presents a secret, unknown and unreachable records are refused
   * unless the product says otherwise.
   */
  #policyFor({ device, verify, needsParent }: LoginApplicant): ProductPolicy {
    if (needsParent === true) return { ifUnknown: 'refuse' };
    const policy = this.#context.products.find(device.product)?.model;
    const ifUnknown = policy?.ifUnknown ?? (verify === undefined ? 'accept' : 'refuse');
    const admitsUnknown = ifUnknown === 'accept' && verify === undefined;
    return { ifUnknown, ifUnreachable: policy?.ifUnreachable ?? (admitsUnknown ? 'accept' : 'refuse') };
  }

  #decideWithoutRecord(applicant: LoginApplicant): Refusal | undefined {
    const isAccepted = this.#policyFor(applicant).ifUnreachable === 'accept';
    return isAccepted ? undefined : ['unavailable', 'its record is out of reach'];
  }
}

const noSecretMessage = 'it has no secret; give it one with device put --secret';

function describeUnknown({ device, via }: LoginApplicant): string {
  const text = 'it is not in the directory; add it with device put';
  if (via === undefined) return text;
  return `${text} --parent, or give the product ${via.product} registersChildren: ${device.product}`;
}

/** Accepts only the literal result `true` from `verify`. Throws for a promise, whatever it resolves with. */
function isTrue(result: unknown): boolean {
  if (!(result instanceof Promise)) return result === true;
  // The error below reports the mistake. Handle a rejection anyway, because an unhandled one would end the process.
  void Promise.allSettled([result]);
  throw new TypeError('verify must not be async');
}
