import type { Clock } from '../../../base/clock.ts';
import { uncertaintyMs } from '../../../base/time/cautious-time.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { MemoryAccount } from '../quota/tenant-quota.ts';
import { readList, seenMark, type SlotChange, writeList } from './rule-role.ts';

/** How long ids are retained. A device retransmits a report within this time. */
const retentionMs = 600_000;

/** Memory overhead of an id or a batch, besides its characters. */
const idBytes = 80;

/** The ids of the events that arrived in one call. They are stored as one record. */
interface Batch {
  readonly number: number;
  readonly atMs: number;
  readonly ids: readonly string[];
}

/**
 * Remembers the ids of the events that a stateful rule has recently processed, so that an event whose sender retries it
 * counts only once. There is one instance per *slot*, a group of the rule's keys that one node owns. The ids are stored
 * as replicated records, in the same write as the effects of their events, so the next owner of the slot has them too.
 */
export class SeenIds {
  /** The number of the batch of each id. */
  readonly #batchNumberById = new Map<string, number>();
  /** The batches, oldest first if `#isSorted` is true. */
  readonly #batches: Batch[] = [];
  #isSorted = true;
  #nextNumber = 0;
  /**
   * Ids start aging no earlier than this time. Their events may have waited while the rule was not running here, or had
   * a backlog.
   */
  #agesFromMs: number | undefined;
  readonly #account: MemoryAccount | undefined;
  readonly #clock: Clock | undefined;

  /**
   * With the `account` of a tenant, old ids are evicted while it is full. With the `clock` of the node, a jump of the
   * wall clock expires no ids.
   */
  constructor(account?: MemoryAccount, clock?: Clock) {
    this.#clock = clock;
    this.#account = account;
  }

  /** Releases the memory when the slot has left this node. */
  release(): void {
    for (const batch of this.#batches.splice(0)) this.#adjustUsage(batch, -1);
  }

  /** Returns the key of the record that contains an id. */
  findRecord(id: string): string | undefined {
    const number = this.#batchNumberById.get(id);
    return number === undefined ? undefined : seenMark + number;
  }

  /** Loads a record of an earlier owner. */
  adopt(codec: Codec, record: Uint8Array): void {
    const [number, atMs, ids] = readList<[number, number, string[]]>(codec, record);
    this.#addBatch({ number, atMs, ids });
    this.#isSorted = false;
  }

  /** Restarts the retention time of all ids at the next `add`. */
  renew(): void {
    this.#agesFromMs = undefined;
  }

  /**
   * Adds ids that were seen at `atMs`. Returns the changes that store them, and that delete the ids that have expired
   * or exceed `idsMax`.
   */
  add(codec: Codec, ids: readonly string[], atMs: number, idsMax: number): SlotChange[] {
    this.#agesFromMs ??= atMs;
    if (!this.#isSorted) this.#batches.sort((left, right) => left.number - right.number);
    this.#isSorted = true;
    const changes: SlotChange[] = [];
    for (let [old] = this.#batches; old !== undefined; [old] = this.#batches) {
      if (this.#batchNumberById.size <= idsMax && !this.#isExpired(old, atMs)) {
        // The batch is still needed. Evict it only if the tenant's account is full, and count that as an overflow.
        if (this.#account === undefined || this.#account.fill < 1) break;
        this.#account.overCount += old.ids.length;
      }
      this.#batches.shift();
      this.#adjustUsage(old, -1);
      for (const id of old.ids) if (this.#batchNumberById.get(id) === old.number) this.#batchNumberById.delete(id);
      changes.push({ key: seenMark + old.number, value: undefined });
    }
    const number = this.#nextNumber;
    this.#addBatch({ number, atMs, ids });
    changes.push({ key: seenMark + number, value: writeList(codec, [number, atMs, ids]) });
    return changes;
  }

  #isExpired(batch: Batch, nowMs: number): boolean {
    const atMs = Math.max(batch.atMs, this.#agesFromMs ?? nowMs);
    const overMs = nowMs - atMs - retentionMs;
    return overMs > 0 && (this.#clock === undefined || overMs > uncertaintyMs(this.#clock, atMs));
  }

  #adjustUsage({ ids }: Batch, sign: 1 | -1): void {
    if (this.#account === undefined) return;
    this.#account.bytes += sign * ids.reduce((bytes, id) => bytes + idBytes + 2 * id.length, idBytes);
  }

  #addBatch(batch: Batch): void {
    this.#adjustUsage(batch, 1);
    this.#batches.push(batch);
    this.#nextNumber = Math.max(this.#nextNumber, batch.number + 1);
    for (const id of batch.ids) this.#batchNumberById.set(id, batch.number);
  }
}
