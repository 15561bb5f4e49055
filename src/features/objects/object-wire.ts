/**
 * The binary formats of keyed objects: the calls to them, and their records, which are their stored data. `text` and
 * `block` are a string and bytes with a length prefix. A `value` comes last, and takes all remaining bytes.
 *
 * ```text
 * call         u8 kind, text name, value input
 * with headers u8 3, an empty name, value [headers, bytes of a call]
 * response     value
 * value        no bytes for undefined; u8 1 and a varint for a non-negative integer; else u8 0 and the codec's bytes
 * record       u8 format, varint number of reminders, the reminders, value state
 * reminder     text name, text method, varints atMs, everyMs, failures, block with the input as a value
 * ```
 *
 * What this layout has no field for follows the program's reminders, as extra reminders that are never due:
 * - each item of the outbox, with its id as the name and the method `then`, which no type can have;
 * - a mark with the method `then` and no name, if the object is deleted and the record exists only for its outbox;
 * - one without a method, whose input is the `meta` of all reminders: the metadata of the requests that have set them.
 */
import { BytePool } from '../../base/byte-pool.ts';
import { ByteReader, type ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { metaHeader, type StringMap, toStringMap } from '../../cluster/rpc/context-meta.ts';
import { ClusterError } from '../../base/errors.ts';
import { RepeatedStringReader } from '../../base/repeated-string-reader.ts';
import type { Codec } from '../../io/codec/api.ts';
import { methodLengthMax } from './options.ts';

/**
 * The kinds of calls. `reminder` and `timer` run the object's earliest reminder or timer, if it is due. `outbox` removes
 * the items whose ids are its input from the outbox. Without any, it responds with the items. `merge` brings a record
 * from a node that has owned the object at the same time.
 */
export const callKinds = { method: 0, reminder: 1, timer: 2, outbox: 4, merge: 5 } as const;

/** A call to an object. */
export interface ObjectCall {
  readonly kind: number;
  readonly name: string;
  readonly input: unknown;
  readonly headers?: StringMap;
}

/**
 * A scheduled call of a method: a timer, which exists only in memory, or a reminder, which is stored in the object's
 * record.
 */
export interface ScheduledCall {
  readonly name: string;
  readonly method: string;
  /** When the call is due: wall-clock time for a reminder, monotonic time for a timer. */
  readonly atMs: number;
  /** The interval between calls, or 0 for a single call. */
  readonly everyMs: number;
  readonly failures: number;
  readonly input: Uint8Array;
  /** The caller's metadata (`meta`) at the time when the timer or reminder was set. Omitted if empty. */
  readonly meta?: StringMap;
}

/** An append or a start of a job that is stored with the object until it is delivered. `outbox.ts` encodes it. */
export interface OutboxItem {
  readonly id: string;
  readonly work: Uint8Array;
}

/** The stored data of an object. */
export interface ObjectRecord {
  readonly state: unknown;
  /** Sorted by time, earliest first. */
  readonly reminders: readonly ScheduledCall[];
  /** Oldest first. */
  readonly outbox: readonly OutboxItem[];
  /** True if the object has no state any more, and the record exists only until its outbox is delivered. */
  readonly isDeleted: boolean;
}

/** The shared empty outbox. */
export const emptyOutbox: readonly OutboxItem[] = [];

/** The shared empty list of timers or reminders. */
export const noScheduledCalls: readonly ScheduledCall[] = [];

/** Encodes and decodes calls, responses and records. Its methods throw `invalid-value`. */
export class ObjectWire {
  readonly #codec: Codec;
  readonly #methodNameReader = new RepeatedStringReader();
  readonly #pool = new BytePool();

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  writeCall(kind: number, name: string, input: unknown): Uint8Array {
    const encoded = this.#encode(input);
    const writer = this.#pool.begin(encoded.length + spareBytes);
    writer.u8(kind);
    writer.text(name);
    return this.#finishWithValue(writer, input, encoded);
  }

  /** Wraps a call with headers. */
  addHeaders(call: Uint8Array, headers: StringMap): Uint8Array {
    return this.writeCall(withHeadersKind, '', [headers, call]);
  }

  readCall(bytes: Uint8Array): ObjectCall {
    const call = this.#readCallWithoutHeaders(bytes);
    if (call.kind !== withHeadersKind) return call;
    const [headers, inner]: readonly unknown[] = Array.isArray(call.input) ? call.input : [];
    if (inner instanceof Uint8Array) return { ...this.#readCallWithoutHeaders(inner), headers: toStringMap(headers) };
    throw new ClusterError('invalid-value', 'the headers of the call of an object are malformed');
  }

  #readCallWithoutHeaders(bytes: Uint8Array): ObjectCall {
    const reader = new ByteReader(bytes);
    return {
      kind: reader.u8(),
      name: this.#methodNameReader.read(reader, bytes, nameBytesMax),
      input: this.#readValue(reader),
    };
  }

  writeValue(value: unknown): Uint8Array {
    if (value === undefined) return emptyBytes;
    const encoded = this.#encode(value);
    return this.#finishWithValue(this.#pool.begin(encoded.length + spareBytes), value, encoded);
  }

  readonly readValue = (bytes: Uint8Array): unknown => this.#readValue(new ByteReader(bytes));

  /** Encodes a record. Throws `too-large` as well as `invalid-value`. */
  writeRecord(object: ObjectRecord): Uint8Array {
    const state = object.isDeleted ? undefined : object.state;
    const reminders = this.#withExtraReminders(object);
    const encoded = this.#encode(state);
    const writer = this.#pool.begin(encoded.length + spareBytes);
    writer.u8(recordFormat);
    writer.varint(reminders.length);
    for (const { name, method, atMs, everyMs, failures, input } of reminders) {
      writer.text(name);
      writer.text(method);
      writer.varint(atMs);
      writer.varint(everyMs);
      writer.varint(failures);
      writer.block(input);
    }
    const record = this.#finishWithValue(writer, state, encoded);
    if (record.length <= recordBytesMax) return record;
    throw new ClusterError(
      'too-large',
      `an object has at most ${recordBytesMax} bytes, not ${record.length}: use more keys`,
    );
  }

  readRecord(bytes: Uint8Array): ObjectRecord {
    const reader = new ByteReader(bytes);
    const format = reader.u8();
    if (format !== recordFormat) {
      throw new ClusterError('incompatible', `the object has format ${format}: use a newer release`);
    }
    const reminders = readReminders(reader);
    const state = this.#readValue(reader);
    if (reminders.length === 0) return { state, reminders: noScheduledCalls, outbox: emptyOutbox, isDeleted: false };
    const extras = reminders.filter(isOfOutbox);
    return {
      state,
      reminders: this.#withMeta(reminders.filter((one) => !isOfOutbox(one))),
      outbox: extras.filter(({ name }) => name !== '').map(({ name, input }) => ({ id: name, work: input })),
      isDeleted: extras.some(({ name }) => name === ''),
    };
  }

  #withExtraReminders({ reminders, outbox, isDeleted }: ObjectRecord): readonly ScheduledCall[] {
    if (outbox.length === 0 && !reminders.some(hasMeta)) return reminders;
    const all = [...reminders, ...outbox.map(({ id, work }) => toExtraReminder(id, outboxMethod, work))];
    if (isDeleted) all.push(toExtraReminder('', outboxMethod, emptyBytes));
    const metas = reminders.filter(hasMeta).map(({ name, atMs, meta }) => [name, atMs, meta]);
    if (metas.length > 0) all.push(toExtraReminder(metaHeader, '', this.writeValue(metas)));
    return all;
  }

  /**
   * Removes the extra reminder, and gives each real one its `meta`. In a record that an earlier release stored, an
   * entry may belong to a replaced reminder of the same name, so the time has to match too.
   */
  #withMeta(stored: readonly ScheduledCall[]): readonly ScheduledCall[] {
    const last = stored.at(-1);
    if (last?.method !== '') return stored;
    const entries = this.readValue(last.input);
    const rows: readonly unknown[][] = Array.isArray(entries) ? entries.filter((row) => Array.isArray(row)) : [];
    const byName = new Map(rows.map(([name, atMs, meta]) => [name, { atMs, meta: toStringMap(meta) }]));
    return stored.slice(0, -1).map((reminder) => {
      const entry = byName.get(reminder.name);
      return entry?.atMs === reminder.atMs ? Object.assign({}, reminder, { meta: entry.meta }) : reminder;
    });
  }

  /**
   * Encodes a value with the codec, unless it is `undefined` or a non-negative integer, which need no codec. Must be
   * called before `#pool.begin`, because a getter in the value may make calls that use the pool too.
   */
  #encode(value: unknown): Uint8Array {
    return value === undefined || isVarint(value) ? emptyBytes : this.#codec.encode(value);
  }

  #finishWithValue(writer: ByteWriter, value: unknown, encoded: Uint8Array): Uint8Array {
    if (isVarint(value)) {
      writer.u8(varintTag);
      writer.varint(value);
    } else if (value !== undefined) {
      writer.u8(codecTag);
      writer.bytes(encoded);
    }
    return this.#pool.end();
  }

  #readValue(reader: ByteReader): unknown {
    let value: unknown;
    if (reader.remaining > 0) value = reader.u8() === varintTag ? reader.varint() : this.#codec.decode(reader.rest());
    if (reader.ok) return value;
    throw new ClusterError('invalid-value', 'the bytes of an object or of its call are malformed');
  }
}

/**
 * What an idle object must be woken for: the wall-clock time of its earliest reminder, and its outbox. Returns
 * `undefined` if it has neither. It does not decode the state.
 */
export function findPendingWork(
  record: Uint8Array,
): { readonly reminderAtMs: number | undefined; readonly hasOutbox: boolean } | undefined {
  // The second byte is the number of reminders.
  if (record[0] !== recordFormat || record[1] === 0) return undefined;
  const reader = new ByteReader(record, 1);
  const reminders = readReminders(reader);
  const [first] = reminders;
  return { reminderAtMs: first && !isOfOutbox(first) ? first.atMs : undefined, hasOutbox: reminders.some(isOfOutbox) };
}

function readReminders(reader: ByteReader): readonly ScheduledCall[] {
  const count = reader.varint();
  if (count === 0) return noScheduledCalls;
  const reminders: ScheduledCall[] = [];
  while (reminders.length < count && reader.ok) reminders.push(readReminder(reader));
  return reminders;
}

function toExtraReminder(name: string, method: string, input: Uint8Array): ScheduledCall {
  return { name, method, atMs: neverMs, everyMs: 0, failures: 0, input };
}

function isOfOutbox({ method }: ScheduledCall): boolean {
  return method === outboxMethod;
}

function readReminder(reader: ByteReader): ScheduledCall {
  return {
    name: reader.text(nameBytesMax),
    method: reader.text(nameBytesMax),
    atMs: reader.varint(),
    everyMs: reader.varint(),
    failures: reader.varint(),
    input: new Uint8Array(reader.block(recordBytesMax)),
  };
}

function hasMeta({ meta }: ScheduledCall): boolean {
  return meta !== undefined;
}

function isVarint(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && (value > 0 || Object.is(value, 0));
}

const withHeadersKind = 3;
const outboxMethod = 'then';
const recordFormat = 1;
/** The start of the year 9999, which is later than any reminder of a program. */
const neverMs = 253_370_764_800_000;
const recordBytesMax = 4 * 1024 * 1024;
const codecTag = 0;
const varintTag = 1;
const nameBytesMax = methodLengthMax * 3;
/** Bytes reserved for the fields that typically precede a value. */
const spareBytes = 128;
