import { bytesToBase64 } from '../../../base/base64.ts';
import type { Secrets } from '../../../base/secrets.ts';
import { findTenant, toLoginName } from '../../../base/tenant-names.ts';
import { textToBytes } from '../../../base/text.ts';
import { listOldSecrets } from '../machine/secret-notes.ts';
import { nameToRef } from './device-name.ts';
import type { DeviceRecord } from './device-record.ts';
import type { DirectoryContext } from './directory-context.ts';
import type { OwnedRecords, RecordUpdate } from './owned-records.ts';
import { forEachConcurrently } from './directory-budget.ts';
import { openEntry, secretNamesOf } from './sealed-secrets.ts';

/** A record that matches one of the keys of a query. */
export interface IndexHit {
  readonly key: string;
  readonly name: string;
  /**
   * True if the key comes from the device's directory entry. False if the device has merely connected through this
   * parent.
   */
  readonly isEntered: boolean;
  readonly revision: number;
}

/** The search result of one node. */
export interface IndexResult {
  readonly hits: readonly IndexHit[];
  /** Number of slots that the node has searched. */
  readonly slots: number;
}

/** Name of the secret with which a device logs in without giving its name. */
export const tokenSecret = 'accessToken';

/** Returns the index key of a child whose product is unknown. `parent` is `product/id`. */
export function childKey(parent: string, id: string): string {
  return JSON.stringify([parent, id]);
}

/**
 * Returns the index key of a token. It is a hash, so that tokens are neither sent nor held in memory. Keys differ per
 * tenant, so that one tenant's tokens cannot reveal or lock out those of another.
 */
export function tokenKey(secrets: Secrets, token: string, tenant: string | undefined): string {
  return bytesToBase64(secrets.hmac(textToBytes(toLoginName(tenant, tokenSecret)), textToBytes(token)));
}

/**
 * Secondary index of the device records that this node owns, for devices that do not present their full name. It finds
 * a child by its parent and id (`childKey`), and a device by its access token (`tokenKey`). It is built on the first
 * query, by scanning each slot of records that the node owns, and costs nothing before.
 */
export class RecordIndex {
  readonly #context: DirectoryContext;
  readonly #secrets: Secrets;
  readonly #records: OwnedRecords;
  /** Device names by key. A name may be stale, so each is checked against its record. */
  readonly #names = new Map<string, readonly string[]>();
  /** The scan of each slot that was started. `#scannedSlots` has the slots whose scan has finished. */
  readonly #scans = new Map<number, Promise<void>>();
  readonly #scannedSlots = new Set<number>();
  #changesSinceReset = 0;

  constructor(context: DirectoryContext, secrets: Secrets, records: OwnedRecords) {
    this.#context = context;
    this.#secrets = secrets;
    this.#records = records;
    records.onWrite = (update) => this.#onWrite(update);
  }

  /** Invalidates the index of a slot whose records have been loaded or replaced. */
  onLoaded(slot: number): void {
    this.#scans.delete(slot);
    this.#scannedSlots.delete(slot);
  }

  /** Finds the records with these keys. Rejects with `unavailable` if a slot moves in the meantime. */
  async find(keys: readonly string[]): Promise<IndexResult> {
    const { role } = this.#records;
    const unscanned = [...role.owned()].filter((slot) => !this.#scannedSlots.has(slot));
    await forEachConcurrently(unscanned, 32, (slot) => this.#ensureScanned(slot));
    const hits = keys.flatMap((key) => (this.#names.get(key) ?? []).flatMap((name) => this.#check(key, name)));
    return { hits, slots: [...role.owned()].filter((slot) => this.#scannedSlots.has(slot)).length };
  }

  /** Indexes a changed record. Old keys are not removed here, because the write may fail. */
  #onWrite({ name, before, after }: RecordUpdate): void {
    const hasOtherKeys = before.entry !== after.entry || before.claim?.via !== after.claim?.via;
    // Without any scan, the index has not been built and needs no updates.
    if (this.#scans.size === 0 || !hasOtherKeys) return;
    this.#add(name, after);
    this.#changesSinceReset += 1;
    // Stale keys accumulate, so the index is reset when they could make up half of it.
    if (this.#changesSinceReset < Math.max(changesMin, this.#names.size / 2)) return;
    this.#changesSinceReset = 0;
    for (const all of [this.#names, this.#scans, this.#scannedSlots]) all.clear();
  }

  #check(key: string, name: string): readonly IndexHit[] {
    if (!this.#records.role.owns(name)) return [];
    const record = this.#records.read(name);
    const isFromEntry = this.#keysOf(name, record).get(key);
    return isFromEntry === undefined ? [] : [{ key, name, isEntered: isFromEntry, revision: record.revision }];
  }

  async #ensureScanned(slot: number): Promise<void> {
    const scan = this.#scans.get(slot) ?? this.#addAll(slot);
    this.#scans.set(slot, scan);
    try {
      await scan;
      if (this.#scans.get(slot) === scan) this.#scannedSlots.add(slot);
    } catch (error) {
      if (this.#scans.get(slot) === scan) this.#scans.delete(slot);
      throw error;
    }
  }

  async #addAll(slot: number): Promise<void> {
    let visited = 0;
    for (const [name, bytes] of this.#records.role.records(slot)) {
      this.#add(name, this.#records.wire.readRecord(bytes));
      // Charge the CPU budget for every eighth record, and for each large one.
      const weight = this.#records.weigh(name) + (visited % 8 === 0 ? 2 : 0);
      if (weight > 0) await this.#context.throttle.awaitTurn(weight);
      visited += 1;
    }
  }

  #add(name: string, record: DeviceRecord): void {
    for (const key of this.#keysOf(name, record).keys()) {
      const names = this.#names.get(key) ?? [];
      if (!names.includes(name)) this.#names.set(key, [...names.slice(1 - namesMax), name]);
    }
  }

  /** Returns each key of a record, and whether it comes from the entry. */
  #keysOf(name: string, { entry, claim: lastConnection }: DeviceRecord): ReadonlyMap<string, boolean> {
    const keys = new Map<string, boolean>();
    const parent = entry?.parent ?? lastConnection?.via;
    if (parent !== undefined) keys.set(childKey(parent, nameToRef(name).id), entry?.parent !== undefined);
    if (entry?.secrets === undefined || !secretNamesOf(entry.secrets).includes(tokenSecret)) return keys;
    try {
      const { secrets = {} } = openEntry(this.#context.dataKeys, name, entry);
      // After a rotation, the previous token stays valid for a while.
      const old = listOldSecrets(secrets, tokenSecret, this.#context.clock.wallMs()).map(({ secret }) => secret);
      for (const token of [secrets[tokenSecret] ?? [], old].flat()) {
        keys.set(tokenKey(this.#secrets, token, findTenant(name)), true);
      }
    } catch (error) {
      // Debug level suffices, because `DataKeys` reports a missing key itself. The other records must still be indexed.
      this.#context.logger.debug('the token of a device cannot be decrypted', { device: name, error });
    }
    return keys;
  }
}

/** Maximum number of names per key. The oldest is evicted; two are enough to see that a key is not unique. */
const namesMax = 16;
/** Minimum number of changes before the index is reset. */
const changesMin = 10_000;
