import { ClusterError } from '../../../../base/errors.ts';
import type { Secrets } from '../../../../base/secrets.ts';
import { bytesToHex } from '../../../../io/storage/machine/log-id.ts';
import { changeSecrets, findProvisioningRefusal, type SecretChange } from '../../machine/secret-notes.ts';
import type { DeviceRecord } from '../device-record.ts';
import type { Owners } from '../directory-calls.ts';
import type { DirectoryContext } from '../directory-context.ts';
import type { HeldDevices } from '../held-devices.ts';
import type { Holders } from '../holders.ts';
import { keyForNewSecret, openEntry } from '../sealed-secrets.ts';

export interface SecretChangesDeps {
  readonly context: DirectoryContext;
  readonly owners: Owners;
  readonly holders: Holders;
  readonly secrets: Secrets;
  readonly localDevices: HeldDevices;
  /** Creates an empty entry for a device. Resolves with false if its tenant is at its device limit. */
  readonly register: (name: string) => Promise<boolean>;
}

/**
 * Whether a device can be issued its first secret. Both `unknown` (it has no directory entry yet) and `registered` mean
 * that it can. Otherwise `why` has the reason.
 */
export type Eligibility = 'unknown' | 'registered' | { readonly why: string };

/**
 * Issues and rotates the secrets of devices. Provisioning issues a device its first secret. A rotation replaces a
 * secret, and the old one stays valid for a period, the overlap. The node that owns the device's record decides on each
 * change, and the methods reject if it is unreachable.
 */
export class SecretChanges {
  readonly #deps: SecretChangesDeps;

  constructor(deps: SecretChangesDeps) {
    this.#deps = deps;
  }

  /** Generates a random secret of 128 bits, in hex so that every transport can carry it. */
  generateSecret(): string {
    return bytesToHex(this.#deps.secrets.randomBytes(16), 0, 16);
  }

  async findEligibility(device: string): Promise<Eligibility> {
    const { entry, claim } = await this.#read(device);
    const why = findProvisioningRefusal({ entry, claim });
    if (why !== undefined) return { why };
    return entry === undefined ? 'unknown' : 'registered';
  }

  /**
   * Issues a new secret called `name`, replacing an unused one. With `isUnknown`, the device is registered first.
   * Rejects with `unauthorized` if the device has already used a secret, and with `overloaded` if its tenant is full.
   */
  async issue(device: string, name: string, isUnknown: boolean): Promise<string> {
    const { context, register, localDevices: held } = this.#deps;
    // Refuse before the registration, which would leave a device without a secret.
    keyForNewSecret(context.dataKeys, device);
    if (isUnknown && !(await register(device))) {
      throw new ClusterError('overloaded', 'its tenant cannot have more devices');
    }
    const secret = this.generateSecret();
    const why = await this.#change(device, { kind: 'issue', name, secret, nowMs: Math.floor(context.clock.wallMs()) });
    if (why !== undefined) throw new ClusterError('unauthorized', `the device gets no secret: ${why}`);
    held.log(device, 'command', `provisioning gave it a new ${name}`);
    return secret;
  }

  /** Rotates a secret, and resolves with the expiry time of the old one. Rejects with `not-found` or `conflict`. */
  async rotate(device: string, name: string, secret: string, overlapMs: number): Promise<number> {
    const { context, holders, localDevices: held } = this.#deps;
    const { entry, entryRevision = 0 } = await this.#read(device);
    if (!Object.hasOwn(entry?.secrets ?? {}, name)) {
      throw new ClusterError('not-found', `device ${device} has no secret ${name}: give it one with device put`);
    }
    if (entry?.secrets?.[name] === secret) {
      throw new ClusterError('conflict', `device ${device} has this secret already`);
    }
    const nowMs = Math.floor(context.clock.wallMs());
    // When the overlap ends, the logins with a secret from before `sinceMs` are closed. So it must lie after the last
    // change of the entry (`entryRevision`, in microseconds), even if that change was stamped by a clock that was
    // ahead.
    const overlap = { sinceMs: Math.max(nowMs, Math.floor(entryRevision / 1000) + 1), untilMs: nowMs + overlapMs };
    const change = { kind: 'rotate', name, secret, overlap, nowMs } as const;
    const throwIfRefused = (why: unknown): void => {
      if (typeof why === 'string') throw new ClusterError('conflict', `device ${device}: ${why}`);
    };
    // A dry run, so that a refused rotation broadcasts nothing.
    throwIfRefused(changeSecrets({ entry }, change));
    keyForNewSecret(context.dataKeys, device);
    // Tell all nodes when the old secret expires before changing it. In the other order, a crash in between would leave
    // the connections with the old secret open forever.
    await holders.broadcastOverlap({ device, ...overlap });
    throwIfRefused(await this.#change(device, change));
    // A short overlap may have expired before the change was stored. The nodes have then closed the connections, but a
    // device could log in again with the old secret, which was still current. Broadcast again to close those too.
    if (context.clock.wallMs() + clockErrorMs >= overlap.untilMs) {
      await holders.broadcastOverlap({ device, ...overlap });
    }
    held.log(device, 'command', `its ${name} was rotated`);
    return overlap.untilMs;
  }

  #change(device: string, change: SecretChange): Promise<string | undefined> {
    return this.#deps.owners.call(device, 'secret', change).then(({ refusal }) => refusal);
  }

  /** Reads the record with its secrets decrypted. */
  async #read(device: string): Promise<DeviceRecord> {
    const { owners, context } = this.#deps;
    const { record, isPartial } = await owners.call(device, 'get', {});
    // The owner has started without its earlier records, so an empty record proves nothing.
    if (isPartial && record.entryRevision === undefined) {
      throw new ClusterError('unavailable', `the record of device ${device} is out of reach`);
    }
    return { ...record, entry: record.entry && openEntry(context.dataKeys, device, record.entry) };
  }
}

/** Allowance for the difference between the clocks of two nodes. */
const clockErrorMs = 60_000;
