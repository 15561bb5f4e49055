import { readField } from '../../../base/errors.js';
import type { DeviceRef } from '../api/device.js';
import type { DeviceEntry, DeviceVerdict } from '../api.js';
import type { ProductPolicy } from '../api/product.js';
import { findProof, type Proof, type SecretChange } from '../machine/secret-notes.js';
import { findName, refToName } from './device-name.js';
import type { Owners } from './directory-calls.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';
import type { HeldDevices } from './held-devices.js';
import { fullText } from './registrations.js';
import { hasPlainSecret, openEntry } from './sealed-secrets.js';
import { OverlapEnds } from './secrets/overlap-ends.js';
import { thrownToFields } from '../../../base/handler-bugs.js';
import { findTenant, toClusterName } from '../../../base/tenant-names.js';

/** A device that wants to come online. With `verify` it has to prove a secret. */
export interface Applicant {
  readonly device: DeviceRef;
  readonly via?: DeviceRef | undefined;
  readonly needsParent?: boolean;
  readonly lacksProof?: boolean;
  readonly verify?: (secrets: Readonly<Record<string, string>>) => boolean;
  /** The one secret that `verify` reads. */
  readonly secretName?: string;
  /** Called if `verify` has accepted a secret. */
  readonly onProof?: (proof: Proof) => void;
}

/** Gives a device without an entry one that has at most its parent. False if its tenant has no capacity. */
export type Register = (name: string, parent?: string) => Promise<boolean>;

type Refusal = readonly [verdict: DeviceVerdict, why: string];

/** Decides by the directory and the product which devices may connect. It needs no registry. */
export class DeviceLogins {
  readonly overlaps: OverlapEnds;
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #held: HeldDevices;
  readonly #register: Register;

  constructor(context: DirectoryContext, owners: Owners, held: HeldDevices, register: Register) {
    this.overlaps = new OverlapEnds(context.clock);
    this.#context = context;
    this.#owners = owners;
    this.#held = held;
    this.#register = register;
  }

  /** Never rejects. */
  async decide(applicant: Applicant): Promise<DeviceVerdict> {
    const name = findName(applicant.device);
    if (name === undefined) return 'not-authorized';
    const refusal = await this.#findRefusal(name, applicant).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return this.#withoutRecord(applicant);
    });
    if (refusal === undefined) return 'admitted';
    this.#context.count('refused');
    this.#held.log(name, 'refused', refusal[1]);
    // A child without an entry has no log.
    const parent = findName(applicant.via);
    if (parent !== undefined) this.#held.log(parent, 'refused', `its child ${name}: ${refusal[1]}`);
    return refusal[0];
  }

  async #findRefusal(name: string, applicant: Applicant, mayRegister = true): Promise<Refusal | undefined> {
    const { ifUnknown } = this.#policyFor(applicant);
    const { record, isPartial } = await this.#owners.call(name, 'get', {});
    if (record.entry !== undefined) {
      const entry = applicant.verify === undefined ? record.entry : this.#open(name, record.entry);
      // Not like a record that is out of reach, which a product may accept.
      if (entry === undefined) return ['unavailable', 'this node cannot decrypt its secrets'];
      const found = this.#checkEntry(entry, applicant, ifUnknown !== 'refuse');
      return found !== undefined && 'sinceMs' in found ? this.#accept(name, applicant, found) : found;
    }
    if (isPartial && record.entryRevision === undefined) return this.#withoutRecord(applicant);
    const parent = mayRegister ? this.#findRegistrar(applicant) : undefined;
    if (parent !== undefined) {
      if (!(await this.#register(name, parent))) return ['not-authorized', fullText];
      // Another parent may have been faster.
      return this.#findRefusal(name, applicant, false);
    }
    if (ifUnknown === 'refuse') return ['not-authorized', describeUnknown(applicant)];
    if (ifUnknown === 'register' && !(await this.#register(name))) return ['not-authorized', fullText];
    return undefined;
  }

  /** The parent, if its product may register the device. */
  #findRegistrar({ device, via }: Applicant): string | undefined {
    if (via === undefined) return undefined;
    const products = this.#context.products.find(via.product)?.model.registersChildren ?? [];
    const tenant = findTenant(via.product);
    return products.some((product) => toClusterName(tenant, product) === device.product) ? refToName(via) : undefined;
  }

  /** The first login with an issued secret ends the right of the product's secret. Another client may have just replaced it. */
  async #accept(device: string, { onProof }: Applicant, proof: Proof): Promise<Refusal | undefined> {
    const refusal = proof.use && (await this.#use(device, proof.use));
    if (refusal !== undefined) return ['bad-credentials', refusal];
    // This node may have started after the rotation.
    if (proof.overlap !== undefined) this.overlaps.add({ device, ...proof.overlap });
    onProof?.(proof);
    return undefined;
  }

  async #use(device: string, change: SecretChange): Promise<string | undefined> {
    try {
      return (await this.#owners.call(device, 'secret', change)).refusal;
    } catch (error) {
      // An owner of an earlier release issues no secret, and a later one sees that the device was online.
      if (readField(error, 'code') === 'incompatible') return undefined;
      throw error;
    }
  }

  #open(name: string, stored: DeviceEntry): DeviceEntry | undefined {
    const { dataKeys, onPlainSecret, logger } = this.#context;
    try {
      const entry = openEntry(dataKeys, name, stored);
      if (dataKeys.wouldWarn && hasPlainSecret(stored)) onPlainSecret();
      return entry;
    } catch (error) {
      // The keys report a missing key themselves, and the log of the device gets the refusal.
      logger.debug('the secrets of a device cannot be decrypted', { device: name, error });
      return undefined;
    }
  }

  #checkEntry(
    { disabled, parent, secrets }: DeviceEntry,
    { via, verify, lacksProof, secretName }: Applicant,
    isOpen: boolean,
  ): Refusal | Proof | undefined {
    if (disabled === true) return ['not-authorized', 'it is disabled'];
    const isFree = isOpen && parent === undefined && secrets === undefined;
    if (!isFree && via !== undefined && parent !== refToName(via)) {
      return ['not-authorized', `${refToName(via)} is not its parent; change that with device put --parent`];
    }
    if (lacksProof === true && secrets !== undefined) return ['bad-credentials', 'it sent no secret'];
    if (verify === undefined) return undefined;
    if (secrets === undefined) return isOpen ? undefined : ['not-authorized', noSecretText];
    try {
      const proof = findProof(secrets, (some) => isTrue(verify(some)), secretName, this.#context.clock.wallMs());
      return proof ?? ['bad-credentials', 'its secret is wrong; correct it in the device, or with device put --secret'];
    } catch (error) {
      this.#context.logger.warn('a device protocol failed to check a login', thrownToFields(error));
      return ['bad-credentials', 'its protocol failed to check the login'];
    }
  }

  /** A login is strict unless the product says otherwise. */
  #policyFor({ device, verify, needsParent }: Applicant): ProductPolicy {
    if (needsParent === true) return { ifUnknown: 'refuse' };
    const policy = this.#context.products.find(device.product)?.model;
    const ifUnknown = policy?.ifUnknown ?? (verify === undefined ? 'accept' : 'refuse');
    const isOpen = ifUnknown === 'accept' && verify === undefined;
    return { ifUnknown, ifUnreachable: policy?.ifUnreachable ?? (isOpen ? 'accept' : 'refuse') };
  }

  #withoutRecord(applicant: Applicant): Refusal | undefined {
    const isAccepted = this.#policyFor(applicant).ifUnreachable === 'accept';
    return isAccepted ? undefined : ['unavailable', 'its record is out of reach'];
  }
}

const noSecretText = 'it has no secret; give it one with device put --secret';

function describeUnknown({ device, via }: Applicant): string {
  const text = 'it is not in the directory; add it with device put';
  if (via === undefined) return text;
  return `${text} --parent, or give the product ${via.product} registersChildren: ${device.product}`;
}

/** Only `true` is a proof. A promise is none, whatever it resolves with. */
function isTrue(answer: unknown): boolean {
  if (!(answer instanceof Promise)) return answer === true;
  // The error below is the report. A rejection without a handler would end the process.
  void Promise.allSettled([answer]);
  throw new TypeError('verify must not be async');
}
