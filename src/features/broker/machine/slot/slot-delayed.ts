import { heapCosts, noQuotas } from '../../../../cluster/access/machine/quotas.ts';
import type { Holding } from '../../../../cluster/access/usage.ts';
import { sortInSlices } from '../../../../base/collections/sort-in-slices.ts';
import { compareKeys, SortedRecords } from '../../../../base/collections/sorted-records.ts';
import type { IsFull, Sliced } from '../../../../base/time/slices.ts';
import type { MessageFields } from '../../../../io/mqtt/machine/message.ts';
import { codes } from '../../../../io/mqtt/machine/reason-codes.ts';
import { decode, encode } from './layout.ts';
import { keyPrefixes, recordLayouts, type Serial } from './records.ts';
import { type Charge, findCharge, RetainedCharges } from './retained-charges.ts';
import type { SlotJournal } from './slot-journal.ts';
import { recordSteps } from './slot-records.ts';
import { bytesToMessage } from './stored-message.ts';

/** Topic prefix of envelopes. It contains a wildcard, so no client or program can publish on such a topic. */
const envelopePrefix = '$SYS/delayed#/';

/** Key prefix of the records of delayed messages. */
export const delayedKeyPrefix: string = keyPrefixes.retained + envelopePrefix;

/**
 * Wraps a delayed message in a retained message, the envelope. A slot stores and replicates it like any other.
 *
 * The envelope's topic contains the wall time `dueAt` and then `id`, both padded, so that topics sort in the order of
 * publication. For that, each id from one broker MUST be longer or greater than the previous one. `account` is the
 * verified user, whose revocation drops the message.
 */
export function toEnvelope(message: Uint8Array, dueAt: number, id: string, account?: string): MessageFields {
  const topic = `${envelopePrefix}${String(Math.ceil(dueAt)).padStart(timeDigits, '0')}/${id.padStart(32, '-')}`;
  return { topic, payload: message, qos: 1, retain: true, retainer: account };
}

/** The result of `toEnvelope`, with its bytes. */
export interface Envelope extends Pick<MessageFields, 'topic' | 'payload' | 'retainer'> {
  readonly bytes: Uint8Array;
}

/** Decodes a message, and returns it only if it is an envelope. */
export function findEnvelope(bytes: Uint8Array): Envelope | undefined {
  const message = bytesToMessage(bytes, 0);
  return message?.topic.startsWith(envelopePrefix) === true
    ? { topic: message.topic, payload: message.payload, retainer: message.retainer, bytes }
    : undefined;
}

interface DelayedRecord {
  readonly key: string;
  readonly value: Uint8Array;
  readonly account: string | undefined;
  /** Wall time at which the slot accepted the message. */
  readonly at: number;
}

/**
 * Stores the messages that clients have published on `$delayed/{seconds}/{topic}` until they are due. It runs in a
 * _slot_, a replicated partition of the broker's data, and keeps each message as a retained record with a reserved
 * topic (its _envelope_). When one is due, it becomes a _job_ in the same write that removes it. A job is stored work
 * that the slot's next owner repeats, so a failover loses no message.
 */
export class SlotDelayed {
  readonly #journal: SlotJournal;
  /** The account to which the heap memory of the delayed messages is charged. */
  readonly #holding: Holding | undefined;
  readonly #charges: RetainedCharges;
  /** Sorted by key, so the first one is due first. */
  #records = new SortedRecords<DelayedRecord>();
  /** Records that `load` has counted but not sorted yet. `unload` must uncount them too. */
  #loading: DelayedRecord[] = [];

  constructor(journal: SlotJournal) {
    this.#journal = journal;
    this.#holding = journal.host.quotaAccounting?.usage.open(delayedPayer, 'stored');
    this.#charges = new RetainedCharges(journal.host.quotaAccounting);
  }

  *load(records: readonly (readonly [string, Uint8Array])[], isSliceUsedUp: IsFull): Sliced<void> {
    for (const [key, value] of records) {
      const record = decode(recordLayouts.retained, value);
      const envelope = record && findEnvelope(record.message);
      this.#loading.push({ key, value, account: envelope?.retainer, at: record?.at ?? 0 });
      this.#adjustCounts(value, 1);
      this.#charges.set(key, findDelayedCharge(envelope?.payload));
      if (isSliceUsedUp(2 * recordSteps)) yield;
    }
    this.#records = new SortedRecords(yield* sortInSlices(this.#loading, compareKeys, isSliceUsedUp));
    this.#loading = [];
  }

  unload(): void {
    for (const { value } of [...this.#loading, ...this.#records.from('')]) this.#adjustCounts(value, -1);
    this.#holding?.close();
    this.#charges.clear();
  }

  /**
   * Stores the envelope of a command that may be a resent duplicate. Returns a reason code.
   *
   * If a duplicate's message is already due, the first attempt may have been stored, published and removed, and storing
   * it again would publish it twice. But the first attempt may also have been refused. To tell these apart, the slot
   * records the number of the last refused command of each sender (`source`). A duplicate up to that number is tried
   * again, because publishing twice is better than losing the message.
   */
  addOnce(envelope: Envelope, { source, number }: Serial, isDuplicate: boolean): number {
    const journal = this.#journal;
    const refusal = { source: `${source} refused`, number };
    const isDue = keyToTime(keyPrefixes.retained + envelope.topic) <= journal.now;
    if (isDuplicate && isDue && !journal.hasSeen(refusal)) return codes.success;
    const code = this.add(envelope);
    if (code !== codes.success) journal.markSeen(refusal);
    return code;
  }

  /** Stores an envelope, unless it is already stored. Returns a reason code. */
  add({ topic, payload, retainer, bytes }: Envelope): number {
    const { host, now } = this.#journal;
    const key = keyPrefixes.retained + topic;
    if (this.#records.get(key) !== undefined) return codes.success;
    const value = encode(recordLayouts.retained, { at: now, message: bytes });
    const { counters, limits } = host;
    const isFull =
      counters.delayed >= limits.delayedMax || counters.delayedBytes + value.length > limits.delayedBytesMax;
    if (isFull || this.#holding?.findRefusal('retained') !== undefined) return codes.quota;
    const charge = findDelayedCharge(payload);
    if (!this.#charges.allows(key, charge)) return codes.quota;
    this.#charges.set(key, charge);
    this.#records.set({ key, value, account: retainer, at: now });
    this.#adjustCounts(value, 1);
    this.#journal.write(key, value);
    return codes.success;
  }

  /** Wall time at which the next message is due. */
  get dueAt(): number {
    const first = this.#records.findFirst('');
    return first === undefined ? Number.POSITIVE_INFINITY : keyToTime(first.key);
  }

  /** Publishes up to `messagesPerTickMax` due messages. The rest follows on the next call. */
  tick(): void {
    const journal = this.#journal;
    for (let count = 0; count < messagesPerTickMax && !journal.isBusy; count += 1) {
      const first = this.#records.findFirst('');
      if (first === undefined || keyToTime(first.key) > journal.now) return;
      // `dueNowMs` holds messages back while this node's clock is far ahead of the others.
      if (keyToTime(first.key) > (journal.host.dueNowMs?.() ?? journal.now)) return;
      const { key, value } = first;
      this.#remove(key, value);
      const message = valueToMessage(value);
      if (message === undefined) journal.host.onUnreadable(`a delayed message of slot ${journal.slot}`, '');
      else journal.addJob({ kind: 'publish', message, willId: undefined });
    }
  }

  /**
   * Drops and reports the messages that were accepted before their user was revoked. `findRevokedAt` returns the wall
   * time of that revocation, or 0 if there is none.
   */
  revoke(findRevokedAt: (account: string) => number): void {
    const all = [...this.#records.from('')];
    for (const { key, value, account, at } of all) {
      if (account === undefined || at >= findRevokedAt(account)) continue;
      this.#remove(key, value);
      const bytes = valueToMessage(value);
      const message = bytes && bytesToMessage(bytes, 0);
      this.#journal.host.onDropped('revoked', message?.publisher ?? '', message?.topic);
    }
  }

  /** Removes the record with this key, if there is one. */
  delete(key: string): void {
    const record = this.#records.get(key);
    if (record !== undefined) this.#remove(key, record.value);
  }

  #remove(key: string, value: Uint8Array): void {
    this.#records.delete(key);
    this.#adjustCounts(value, -1);
    this.#journal.write(key, undefined);
    this.#charges.set(key, undefined);
  }

  #adjustCounts({ length }: Uint8Array, sign: 1 | -1): void {
    const { counters } = this.#journal.host;
    counters.delayed += sign;
    counters.delayedBytes += sign * length;
    this.#holding?.add('retained', 0, sign * heapCosts.message);
  }
}

/** The topic of the message in a stored envelope. */
export function findDelayedTopic(value: Uint8Array): string | undefined {
  const bytes = valueToMessage(value);
  return bytes && bytesToMessage(bytes, 0)?.topic;
}

/** The bytes of the message in a stored envelope. */
function valueToMessage(value: Uint8Array): Uint8Array | undefined {
  const record = decode(recordLayouts.retained, value);
  return record && findEnvelope(record.message)?.payload;
}

function findDelayedCharge(message: Uint8Array | undefined): Charge | undefined {
  const charge = findCharge(message && bytesToMessage(message, 0));
  return charge && { ...charge, bytes: Math.max(charge.bytes, chargeBytesMin) };
}

function keyToTime(key: string): number {
  return Number(key.slice(delayedKeyPrefix.length, delayedKeyPrefix.length + timeDigits));
}

/**
 * Minimum charge per message. Without it, small messages of one user could fill `delayedMax` while far below the user's
 * quota.
 */
const chargeBytesMin = 1024;
const timeDigits = 15;
const messagesPerTickMax = 500;
/**
 * The node limits the heap memory of each user. Most delayed messages do not record their user, so all of them are
 * charged to this pseudo user.
 */
const delayedPayer = { owner: 'publishers of delayed messages', quotas: noQuotas };
