import { sortInSlices } from '../../../../base/collections/sort-in-slices.ts';
import { compareKeys, SortedRecords } from '../../../../base/collections/sorted-records.ts';
import type { IsFull, Sliced } from '../../../../base/time/slices.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import { codes } from '../../../../io/mqtt/machine/reason-codes.ts';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.ts';
import type { SlotResponse } from './commands.ts';
import { decode, encode } from './layout.ts';
import { keyPrefixes, recordLayouts, type Serial } from './records.ts';
import { findCharge, RetainedCharges } from './retained-charges.ts';
import type { RetainedKey } from './slot-host.ts';
import type { SlotJournal } from './slot-journal.ts';
import { recordSteps } from './slot-records.ts';
import { bytesToMessage, findTopic } from './stored-message.ts';
import { heapCosts, noQuotas } from '../../../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../../../cluster/access/usage.ts';

interface RetainedRecord extends RetainedKey {
  readonly value: Uint8Array;
  /** The expiry of the message, cached so that a sweep decodes nothing. */
  readonly expiresAt: number | undefined;
}

/**
 * The retained messages of one slot (MQTT 5, 3.3.1.3), sorted by topic. Topics hash into slots, and the node that owns
 * a slot applies the commands of all brokers to it. Changes go to the slot's journal, which writes them as replicated
 * records.
 *
 * A reader continues after the last topic that it has seen, so the slot has no state for it and may move to another
 * node between two pages.
 */
export class SlotRetained {
  readonly #journal: SlotJournal;
  #records = new SortedRecords<RetainedRecord>();
  /** The removed messages that `takeRemoved` has not returned yet. */
  #removed: RetainedKey[] | undefined;
  /** False if no message has an expiry, so that a sweep has nothing to do. */
  #mayExpire = true;
  /** What this slot has added to the node's counters, which `unload` subtracts again. */
  readonly #totals = { count: 0, bytes: 0 };
  /** Reports the memory of the messages to the heap guard, which keeps MQTT users from filling the node's heap. */
  readonly #holding: Holding | undefined;
  /** Accounts the messages that name their user to that user's quota. */
  readonly #charges: RetainedCharges;

  constructor(journal: SlotJournal) {
    this.#journal = journal;
    this.#holding = journal.host.quotaAccounting?.usage.open(retainedPayer, 'stored');
    this.#charges = new RetainedCharges(journal.host.quotaAccounting);
  }

  /** Loads the stored records in time slices. `isFull` counts the work done, and is true when it is time to yield. */
  *load(records: readonly (readonly [string, Uint8Array])[], isFull: IsFull): Sliced<void> {
    const { slot, host } = this.#journal;
    const all: RetainedRecord[] = [];
    for (const [key, value] of records) {
      const message = valueToMessage(value);
      all.push({ key, slot, value, expiresAt: message?.expiresAt });
      this.#adjustCounters(value, 1);
      this.#charges.set(key, findCharge(message));
      if (isFull(recordSteps)) yield;
    }
    this.#records = new SortedRecords(yield* sortInSlices(all, compareKeys, isFull));
    // `unload` may come between any two slices, and removes only the entries of `#records` from the index.
    for (const record of this.#records.from('')) {
      host.retainedIndex.set(record);
      if (isFull(recordSteps / 2)) yield;
    }
  }

  unload(): void {
    const { counters, retainedIndex } = this.#journal.host;
    if (this.#totals.count > 0) retainedIndex.deleteLater(this.#records.from(''));
    for (const entry of this.takeRemoved() ?? []) retainedIndex.delete(entry);
    counters.retained -= this.#totals.count;
    counters.retainedBytes -= this.#totals.bytes;
    this.#holding?.close();
    this.#charges.clear();
  }

  /**
   * Replaces the message of a topic, or removes it if the payload is empty. Returns an MQTT reason code. `isDuplicate`
   * marks a command that was resent, which changes nothing. `serialIfRefusable` is the serial (source and number) of
   * the command if a full state store may refuse it, and otherwise `undefined`.
   */
  set(bytes: Uint8Array, isDuplicate: boolean, serialIfRefusable?: Serial, at: number = this.#journal.now): number {
    const { host, slot } = this.#journal;
    const message = bytesToMessage(bytes, 0);
    if (message === undefined) return codes.unspecified;
    const key = keyPrefixes.retained + message.topic;
    const existing = this.#records.get(key);
    const oldValue = existing?.value;
    if (message.payload.length === 0) {
      if (existing !== undefined && !isDuplicate) this.#remove(existing);
      return codes.success;
    }
    const value = encode(recordLayouts.retained, { at, message: bytes });
    const charge = findCharge(message);
    if (!this.#hasSpace(value, oldValue) || !this.#charges.allows(key, charge)) {
      host.onRetainRefused(message);
      return codes.quota;
    }
    // Return `busy`, which withholds the acknowledgement. MQTT 3.1.1 has no negative acknowledgement, so with any other
    // refusal its client would believe that the message was stored.
    if (serialIfRefusable !== undefined && this.#mustWithhold(serialIfRefusable, isDuplicate, value, oldValue)) {
      return codes.busy;
    }
    if (isDuplicate) return codes.success;
    if (oldValue !== undefined) this.#adjustCounters(oldValue, -1);
    const record = { key, slot, value, expiresAt: message.expiresAt };
    this.#records.set(record);
    host.retainedIndex.set(record);
    this.#adjustCounters(value, 1);
    this.#charges.set(key, charge);
    this.#journal.write(key, value);
    if (message.expiresAt !== undefined) this.#mayExpire = true;
    return codes.success;
  }

  /**
   * Like `set`, for a message that was accepted at `acceptedAt` and then waited on a node that was down. As in a merge,
   * the later message wins. The record gets the time `acceptedAt`, so that the next late message can replace it.
   */
  setLate(bytes: Uint8Array, isDuplicate: boolean, acceptedAt: number): number {
    const existing = this.#records.get(keyPrefixes.retained + findTopic(bytes));
    const storedAt = (existing && decode(recordLayouts.retained, existing.value)?.at) ?? 0;
    return storedAt > acceptedAt + retainDelayMsMax
      ? codes.success
      : this.set(bytes, isDuplicate, undefined, acceptedAt);
  }

  /** Removes the record with this key, if there is one. */
  delete(key: string): void {
    const record = this.#records.get(key);
    if (record !== undefined) this.#remove(record);
  }

  /**
   * Returns the messages that were removed since the last call. The caller MUST delete them from the node's index, but
   * only when their write has ended. Until then a failover can bring them back, so a search must still find the slot.
   */
  takeRemoved(): readonly RetainedKey[] | undefined {
    const removed = this.#removed;
    this.#removed = undefined;
    return removed;
  }

  /** False if no key begins with `prefix`, which comes from `filterToPrefix`. */
  mayHave(prefix: string): boolean {
    return this.#records.findFirst(prefix)?.key.startsWith(prefix) === true;
  }

  /** Up to `count` topics after `after` that may match the filter. */
  topicsAfter(filter: string, after: string, count: number): readonly string[] {
    const topics: string[] = [];
    for (const { key } of this.#findCandidates(filter, after)) if (topics.push(key.slice(1)) >= count) break;
    return topics;
  }

  /** The message of a topic. */
  find(topic: string): Uint8Array | undefined {
    const record = this.#records.get(keyPrefixes.retained + topic);
    return record && decode(recordLayouts.retained, record.value)?.message;
  }

  /** Reads the next page of messages for a filter. The work is bounded, so a page may be empty although more follow. */
  read(filter: string, after: string): SlotResponse {
    const hasWildcard = /[+#]/.test(filter);
    const messages: Uint8Array[] = [];
    let [size, visited] = [0, 0];
    for (const record of this.#findCandidates(filter, after)) {
      const topic = record.key.slice(1);
      const message = matchesFilter(filter, topic) ? decode(recordLayouts.retained, record.value)?.message : undefined;
      if (message !== undefined) {
        messages.push(message);
        size += message.length;
      }
      if (size >= pageBytes || visited >= pageTopicsMax) return { kind: 'page', messages, next: topic };
      if (!hasWildcard) break;
      visited += 1;
    }
    return { kind: 'page', messages, next: undefined };
  }

  /** Removes up to `sweepMessagesMax` expired messages. Later sweeps remove the rest. */
  sweep(): void {
    if (!this.#mayExpire) return;
    this.#mayExpire = false;
    const expired: RetainedRecord[] = [];
    for (const record of this.#records.from('')) {
      if (record.expiresAt === undefined) continue;
      if (expired.length < sweepMessagesMax && this.#journal.hasExpired(record)) expired.push(record);
      else this.#mayExpire = true;
    }
    for (const record of expired) this.#remove(record);
  }

  /** The records after the topic `after` that share the filter's literal prefix. */
  *#findCandidates(filter: string, after: string): Generator<RetainedRecord, void> {
    // Appending NUL gives the smallest key that sorts after the topic `after`.
    const [prefix, next] = [filterToPrefix(filter), `${keyPrefixes.retained}${after}\0`];
    for (const record of this.#records.from(prefix > next ? prefix : next)) {
      if (!record.key.startsWith(prefix)) return;
      yield record;
    }
  }

  /**
   * True if the message must be refused because the node's state store is full.
   *
   * If the response is lost, the sender resends the command, and a duplicate is never applied. Reporting success for it
   * would lose the message, so the refusal is recorded, and repeated for the duplicate even if the store has space by
   * then.
   */
  #mustWithhold(serial: Serial, isDuplicate: boolean, value: Uint8Array, oldValue: Uint8Array | undefined): boolean {
    const journal = this.#journal;
    if (isDuplicate) return journal.hasSeen(serialToRefusal(serial));
    if (value.length <= (oldValue?.length ?? 0) || !journal.isStoreFull) return false;
    journal.markSeen(serialToRefusal(serial));
    return true;
  }

  /**
   * Checks the node's limits on retained messages. A node may already be above them, after taking over slots of
   * another. So a message that replaces one and is no larger is always accepted.
   */
  #hasSpace(value: Uint8Array, oldValue: Uint8Array | undefined): boolean {
    const { counters, limits } = this.#journal.host;
    if (oldValue === undefined && counters.retained >= limits.retainedMax) return false;
    if (oldValue === undefined && this.#holding?.findRefusal('retained') !== undefined) return false;
    const growth = value.length - (oldValue?.length ?? 0);
    return growth <= 0 || counters.retainedBytes + growth <= limits.retainedBytesMax;
  }

  #remove(record: RetainedRecord): void {
    const { key, value } = record;
    this.#records.delete(key);
    (this.#removed ??= []).push(record);
    this.#adjustCounters(value, -1);
    this.#charges.set(key, undefined);
    this.#journal.write(key, undefined);
  }

  #adjustCounters(value: Uint8Array, sign: 1 | -1): void {
    const { counters } = this.#journal.host;
    this.#totals.count += sign;
    this.#totals.bytes += sign * value.length;
    counters.retained += sign;
    this.#holding?.add('retained', 0, sign * heapCosts.message);
    counters.retainedBytes += sign * value.length;
  }
}

/** The serial under which the journal records that a command was refused because the store was full. */
function serialToRefusal({ source, number }: Serial): Serial {
  return { source: `${source} full`, number };
}

function valueToMessage(value: Uint8Array): Message | undefined {
  const record = decode(recordLayouts.retained, value);
  return record && bytesToMessage(record.message, 0);
}

/**
 * The key prefix of all retained messages that match a filter. It omits the slash before `#`, because `a/#` also
 * matches `a`.
 */
export function filterToPrefix(filter: string): string {
  return keyPrefixes.retained + filter.replace(/(?:\+|\/?#).*/s, '');
}

/**
 * The node limits the heap memory of each user. Most retained messages do not record their user, so all of them are
 * charged to this pseudo user.
 */
const retainedPayer = { owner: 'publishers of retained messages', quotas: noQuotas };
/**
 * Time that an accepted message may take to reach the slot of its topic. A message that was stored less than this after
 * another one was accepted may still be the earlier of the two.
 */
export const retainDelayMsMax = 5000;
/** Maximum number of messages that one sweep removes. */
const sweepMessagesMax = 5000;
/** A page ends once it has this many bytes. */
const pageBytes = 32_768;
/** A page also ends once this many topics were examined, whether or not they matched. */
const pageTopicsMax = 1000;
