import { ClusterError } from '../../../base/errors.ts';
import { valueBytesMax, estimateStoredBytes } from '../machine/key-state.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { isOlderValue, type ReportOrder } from '../../devices/api/machine/report-order.ts';
import { keyCostBytes } from '../scheduling/node-turn.ts';
import type { MemoryAccount } from '../quota/tenant-quota.ts';
import type { OwnedSlot } from './owned-slot.ts';
import { isPartialReport, joinReports } from './partial-reports.ts';
import { latestMark, readList, type SlotChange, writeList } from './rule-role.ts';
import { heapToCapacity, smallRecordBytes, type StateCapacity } from './state-capacity.ts';

const topicsMax = 100_000;

interface Latest {
  readonly value: unknown;
  /** The encoded value, stored instead of `value` if the heap has no capacity for that. */
  readonly record: Uint8Array | undefined;
  /** True if the value is a device report with only the changed fields, which an earlier value can complete. */
  readonly isPartial: boolean;
  /** Estimated memory of the value and of its record. */
  readonly bytes: number;
  /**
   * The position of the report in the order of its device's reports. Set only if this node has received the report
   * itself.
   */
  readonly order: ReportOrder | undefined;
}

/** A record of a latest value that `adopt` has not decoded yet. */
export interface UnreadLatest {
  /** The slot that stores the record. Undefined if the record came in the response of another owner. */
  readonly slot: OwnedSlot | undefined;
  readonly key: string;
  readonly record: Uint8Array;
  /** Called if the record is corrupt, or the tenant has no capacity for it. */
  readonly failed: (error: unknown, unread: UnreadLatest) => void;
}

/**
 * The last value of each topic that a rule joins through `with: latest`, so that an expression can read, say, the
 * outdoor temperature while it handles another event. Every node that runs the rule subscribes to those topics, and has
 * all values.
 *
 * For nodes that start later, each value is also stored as an encoded, replicated *record*. A record belongs to a
 * *slot*, a part of the rule's state that one node owns and writes.
 */
export class LatestValues {
  readonly #codec: Codec;
  /** The values by topic, least recently updated first. */
  readonly #values = new Map<string, Latest>();
  /** Undecoded records by topic. A topic is decoded before each use, so callers do not notice the lazy loading. */
  readonly #unread = new Map<string, readonly UnreadLatest[]>();
  /** One iterator for consecutive evictions. A new one would have to skip the deleted entries each time. */
  #oldest: Iterator<string, undefined> | undefined;
  readonly #account: MemoryAccount | undefined;
  readonly #capacity: StateCapacity;
  #decodedBytes = 0;
  #largeBytes = 0;

  /** With the `account` of a tenant, values that do not fit into it are refused. */
  constructor(codec: Codec, account?: MemoryAccount, heapLimitBytes?: number) {
    this.#capacity = heapToCapacity(account === undefined ? heapLimitBytes : undefined);
    this.#codec = codec;
    this.#account = account;
  }

  /** Releases the memory when the rule no longer uses the values. */
  release(): void {
    this.#unread.clear();
    if (this.#account !== undefined) for (const topic of this.#values.keys()) this.#delete(topic);
  }

  /** Registers a record without decoding it. It is decoded in `readSome`, or when its topic is used. */
  registerUnread(unread: UnreadLatest): void {
    // The key of a record is the prefix `latestMark` and the topic.
    const topic = unread.key.slice(latestMark.length);
    const others = this.#unread.get(topic)?.filter(({ slot }) => slot !== unread.slot) ?? [];
    this.#unread.set(topic, [...others, unread]);
  }

  /** Decodes about `bytesMax` of the postponed records. Returns the bytes read. */
  readSome(bytesMax: number): number {
    let bytes = 0;
    for (const topic of this.#unread.keys()) {
      if (bytes >= bytesMax) break;
      bytes += this.#readTopic(topic);
    }
    return bytes;
  }

  /**
   * Decodes those postponed `records` whose topics this node has also received itself, because only they can be out of
   * date.
   */
  readReceived(records: () => Iterable<readonly [key: string, record: Uint8Array]>): void {
    if (this.#unread.size === 0 || this.#values.size === 0) return;
    for (const [key] of records()) {
      const topic = key.slice(latestMark.length);
      if (key.startsWith(latestMark) && this.#values.has(topic)) this.#readTopic(topic);
    }
  }

  get(topic: string): unknown {
    const latest = this.#find(topic);
    return latest?.record === undefined ? latest?.value : readList(this.#codec, latest.record)[0];
  }

  /** True if the stored value of a topic is from a newer report than `order`. */
  hasNewer(topic: string, order: ReportOrder | undefined): boolean {
    return order !== undefined && isOlderValue(0, 0, order, this.#find(topic)?.order);
  }

  /** Stores a value. Returns the topic that was evicted to make room, if any. Throws `too-large` or `overloaded`. */
  set(topic: string, incoming: unknown, order?: ReportOrder): string | undefined {
    const wasLarge = (this.#find(topic)?.record?.length ?? 0) > smallRecordBytes;
    const earlier = isPartialReport(topic, incoming) ? this.get(topic) : undefined;
    this.#delete(topic);
    if (estimateStoredBytes(incoming) > valueBytesMax) {
      throw new ClusterError(
        'too-large',
        `latest holds plain data of at most ${valueBytesMax} bytes, and ${topic} has something else`,
      );
    }
    const value = joinReports(topic, earlier, incoming);
    if (value !== incoming && estimateStoredBytes(value) > valueBytesMax) {
      // Keep only the new report, so that ever-changing field names cannot make the value unusable.
      this.#put(topic, incoming, order);
      throw new ClusterError(
        'too-large',
        `latest holds at most ${valueBytesMax} bytes, so ${topic} has lost its earlier fields`,
      );
    }
    const largeBytes = this.#largeBytes;
    this.#put(topic, value ?? null, order);
    // Refuse a value that has just become large, if large values were already at their limit.
    if (!wasLarge && this.#largeBytes > largeBytes && largeBytes >= this.#capacity.largeBytes) {
      this.#delete(topic);
      throw new ClusterError(
        'overloaded',
        `latest has no memory left for the large value of ${topic}: raise --max-old-space-size`,
      );
    }
    if (this.#values.size <= topicsMax) {
      this.#oldest = undefined;
      return undefined;
    }
    const { value: oldest = '' } = (this.#oldest ??= this.#values.keys()).next();
    this.#delete(oldest);
    return oldest;
  }

  /** Returns the write that stores the current value of a topic, or that deletes its record if it has none. */
  toChange(topic: string): SlotChange {
    const { value, record } = this.#find(topic) ?? {};
    return { key: latestMark + topic, value: value === undefined ? record : writeList(this.#codec, [value]) };
  }

  /**
   * Loads a stored record. If this node has received the topic itself, the record only completes a partial report, and
   * the record of an owned slot is updated.
   */
  adopt(slot: OwnedSlot | undefined, key: string, record: Uint8Array): void {
    const topic = key.slice(latestMark.length);
    if (this.#find(topic)?.isPartial === true) {
      const value = joinReports(topic, readList(this.#codec, record)[0], this.get(topic));
      if (estimateStoredBytes(value) <= valueBytesMax) this.#put(topic, value);
    }
    if (this.#values.has(topic) || this.#values.size >= topicsMax) slot?.changes.push(this.toChange(topic));
    else this.#put(topic, readList(this.#codec, record)[0]);
  }

  #find(topic: string): Latest | undefined {
    if (this.#unread.size > 0) this.#readTopic(topic);
    return this.#values.get(topic);
  }

  /** Decodes the postponed records of a topic, and returns the cost in bytes. */
  #readTopic(topic: string): number {
    const records = this.#unread.get(topic) ?? [];
    this.#unread.delete(topic);
    let bytes = 0;
    for (const unread of records) {
      bytes += keyCostBytes + unread.record.length;
      try {
        this.adopt(unread.slot, unread.key, unread.record);
      } catch (error) {
        unread.failed(error, unread);
      }
    }
    return bytes;
  }

  #put(topic: string, value: unknown, order: ReportOrder | undefined = this.#values.get(topic)?.order): void {
    const existing = this.#values.get(topic);
    const bytes = toBytes(topic, value);
    if (this.#account?.hasCapacity(bytes - (existing?.bytes ?? 0)) === false) throw this.#account.refuse();
    const fits = this.#decodedBytes + bytes <= this.#capacity.decodedBytes;
    const record = fits ? undefined : new Uint8Array(writeList(this.#codec, [value]));
    const latest = { value: fits ? value : undefined, record, isPartial: isPartialReport(topic, value), bytes, order };
    this.#adjustUsage(existing, -1);
    this.#adjustUsage(latest, 1);
    this.#values.set(topic, latest);
  }

  #delete(topic: string): void {
    this.#adjustUsage(this.#values.get(topic), -1);
    this.#values.delete(topic);
  }

  #adjustUsage(latest: Latest | undefined, sign: 1 | -1): void {
    if (latest === undefined) return;
    const { record, bytes } = latest;
    if (this.#account !== undefined) this.#account.bytes += sign * bytes;
    if (record === undefined) this.#decodedBytes += sign * bytes;
    else if (record.length > smallRecordBytes) this.#largeBytes += sign * record.length;
  }
}

/** Estimates the memory of a value and of its record. */
function toBytes(topic: string, value: unknown): number {
  return value === undefined ? 0 : 300 + 4 * topic.length + toHeapBytes(value) + estimateStoredBytes(value);
}
