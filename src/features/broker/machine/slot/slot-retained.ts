import { sortInSlices } from '../../../../core/collections/sort-in-slices.js';
import type { IsFull, Sliced } from '../../../../core/time/slices.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import { codes } from '../../../../io/mqtt/machine/reason-codes.js';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.js';
import type { Answer } from './commands.js';
import { decode, encode } from './layout.js';
import { keyMarks, recordLayouts } from './records.js';
import { findCharge, RetainedCharges } from './retained-charges.js';
import type { SlotJournal } from './slot-journal.js';
import { recordSteps } from './slot-records.js';
import { bytesToMessage } from './stored-message.js';
import { heapCosts, noQuotas } from '../../../../cluster/access/machine/quotas.js';
import type { Holding } from '../../../../cluster/access/usage.js';

interface RetainedRecord {
  readonly key: string;
  readonly value: Uint8Array;
  /** Of its message, so that a sweep decodes nothing. */
  readonly expiresAt: number | undefined;
}

/**
 * The retained messages of one slot (MQTT 5, 3.3.1.3), sorted by topic. A reader continues after the last topic that it has seen, so the slot keeps
 * nothing for it and may move between two pages.
 */
export class SlotRetained {
  readonly #journal: SlotJournal;
  #records: RetainedRecord[] = [];
  /** False if no message has an expiry: then a sweep has nothing to do. */
  #mayExpire = true;
  readonly #holding: Holding | undefined;
  readonly #charges: RetainedCharges;

  constructor(journal: SlotJournal) {
    this.#journal = journal;
    this.#holding = journal.host.users?.usage.open(retainedPayer, 'stored');
    this.#charges = new RetainedCharges(journal.host.users);
  }

  *load(records: readonly (readonly [string, Uint8Array])[], isFull: IsFull): Sliced<void> {
    for (const [key, value] of records) {
      const message = valueToMessage(value);
      this.#records.push({ key, value, expiresAt: message?.expiresAt });
      this.#count(value, 1);
      this.#charges.set(key, findCharge(message));
      if (isFull(recordSteps)) yield;
    }
    this.#records = yield* sortInSlices(this.#records, compareKeys, isFull);
  }

  unload(): void {
    for (const { value } of this.#records) this.#count(value, -1);
    this.#holding?.close();
    this.#charges.clear();
  }

  /** Replaces the message of a topic; an empty payload removes it. Returns a reason code. A repeated command changes nothing. */
  set(bytes: Uint8Array, isRepeated: boolean): number {
    const { host, now } = this.#journal;
    const message = bytesToMessage(bytes, 0);
    if (message === undefined) return codes.unspecified;
    const key = keyMarks.retained + message.topic;
    const at = findKeyPlace(this.#records, key);
    const earlier = this.#records[at]?.key === key ? this.#records[at].value : undefined;
    if (message.payload.length === 0) {
      if (earlier !== undefined && !isRepeated) this.#remove(at);
      return codes.success;
    }
    const value = encode(recordLayouts.retained, { at: now, message: bytes });
    const charge = findCharge(message);
    if (!this.#hasSpace(value, earlier) || !this.#charges.allows(key, charge)) {
      host.onRetainRefused(message);
      return codes.quota;
    }
    if (isRepeated) return codes.success;
    if (earlier !== undefined) this.#count(earlier, -1);
    this.#records.splice(at, earlier === undefined ? 0 : 1, { key, value, expiresAt: message.expiresAt });
    this.#count(value, 1);
    this.#charges.set(key, charge);
    this.#journal.write(key, value);
    if (message.expiresAt !== undefined) this.#mayExpire = true;
    return codes.success;
  }

  /** False if no topic begins with `prefix`, see `filterToPrefix`. */
  mayHave(prefix: string): boolean {
    return this.#records[findKeyPlace(this.#records, prefix)]?.key.startsWith(prefix) === true;
  }

  /** The next topics that may match a filter. */
  topicsAfter(filter: string, after: string, count: number): readonly string[] {
    const prefix = filterToPrefix(filter);
    const start = Math.max(
      findKeyPlace(this.#records, prefix),
      findKeyPlace(this.#records, `${keyMarks.retained}${after}\0`),
    );
    return this.#records.slice(start, start + count).flatMap(({ key }) => (key.startsWith(prefix) ? key.slice(1) : []));
  }

  /** The message of a topic. */
  find(topic: string): Uint8Array | undefined {
    const key = keyMarks.retained + topic;
    const record = this.#records[findKeyPlace(this.#records, key)];
    return record?.key === key ? decode(recordLayouts.retained, record.value)?.message : undefined;
  }

  /** The next messages for a filter. The work is limited, so a page may be empty although more follow. */
  read(filter: string, after: string): Answer {
    const prefix = filterToPrefix(filter);
    const start = Math.max(
      findKeyPlace(this.#records, prefix),
      findKeyPlace(this.#records, `${keyMarks.retained}${after}\0`),
    );
    const end = /[+#]/.test(filter) ? this.#records.length : start + 1;
    const messages: Uint8Array[] = [];
    let size = 0;
    for (let at = start; at < end; at += 1) {
      const record = this.#records[at];
      if (record?.key.startsWith(prefix) !== true) break;
      const topic = record.key.slice(1);
      const message = matchesFilter(filter, topic) ? decode(recordLayouts.retained, record.value)?.message : undefined;
      if (message !== undefined) {
        messages.push(message);
        size += message.length;
      }
      if (size >= pageBytes || at - start >= pageTopicsMax) return { kind: 'page', messages, next: topic };
    }
    return { kind: 'page', messages, next: undefined };
  }

  /** Removes the messages that have expired. If they are very many, later sweeps remove the rest. */
  sweep(): void {
    if (!this.#mayExpire) return;
    this.#mayExpire = false;
    let left = sweepMessagesMax;
    this.#records = this.#records.filter((record) => {
      if (record.expiresAt === undefined) return true;
      const stays = record.expiresAt > this.#journal.now || left === 0;
      if (stays) this.#mayExpire = true;
      else {
        left -= 1;
        this.#forget(record);
      }
      return stays;
    });
  }

  /** A node that took over slots may be above its limits. Its messages can still be replaced. */
  #hasSpace(value: Uint8Array, earlier: Uint8Array | undefined): boolean {
    const { counters, limits } = this.#journal.host;
    if (earlier === undefined && counters.retained >= limits.retainedMax) return false;
    if (earlier === undefined && this.#holding?.findRefusal('retained') !== undefined) return false;
    const growth = value.length - (earlier?.length ?? 0);
    return growth <= 0 || counters.retainedBytes + growth <= limits.retainedBytesMax;
  }

  #remove(at: number): void {
    for (const record of this.#records.splice(at, 1)) this.#forget(record);
  }

  #forget({ key, value }: RetainedRecord): void {
    this.#count(value, -1);
    this.#charges.set(key, undefined);
    this.#journal.write(key, undefined);
  }

  #count(value: Uint8Array, sign: 1 | -1): void {
    const { counters } = this.#journal.host;
    counters.retained += sign;
    this.#holding?.add('retained', 0, sign * heapCosts.message);
    counters.retainedBytes += sign * value.length;
  }
}

/** The order of records, whose keys differ. */
export function compareKeys(left: { readonly key: string }, right: { readonly key: string }): number {
  return left.key < right.key ? -1 : 1;
}

/** The place of the first key that is not smaller, in records that are sorted by key. */
export function findKeyPlace(records: readonly { readonly key: string }[], key: string): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((records[middle]?.key ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

function valueToMessage(value: Uint8Array): Message | undefined {
  const record = decode(recordLayouts.retained, value);
  return record && bytesToMessage(record.message, 0);
}

/** What the keys of all retained messages for a filter begin with. `a/#` also matches `a`. */
export function filterToPrefix(filter: string): string {
  return keyMarks.retained + filter.replace(/(?:\+|\/?#).*/s, '');
}

/** Most stored messages do not name their user, so all of them are one owner for the heap. */
const retainedPayer = { owner: 'publishers of retained messages', quotas: noQuotas };
const sweepMessagesMax = 5000;
const pageBytes = 32_768;
const pageTopicsMax = 1000;
