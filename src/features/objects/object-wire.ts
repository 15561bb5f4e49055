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
 * A reminder can have `meta`, the metadata of the request that has set it, for which this layout has no field. So the
 * `meta` of all reminders is stored as the input of one extra reminder, which has no method and is never due.
 */
import { BytePool } from '../../base/byte-pool.ts';
import { ByteReader, type ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { metaHeader, type StringMap, toStringMap } from '../../cluster/rpc/context-meta.ts';
import { ClusterError } from '../../base/errors.ts';
import { RepeatedStringReader } from '../../base/repeated-string-reader.ts';
import type { Codec } from '../../io/codec/api.ts';
import { methodLengthMax } from './define-object.ts';

/** The kinds of calls. `reminder` and `timer` run the object's earliest reminder or timer, if it is due. */
export const callKinds = { method: 0, reminder: 1, timer: 2 } as const;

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

/** The stored data of an object. */
export interface ObjectRecord {
  readonly state: unknown;
  /** Sorted by time, earliest first. */
  readonly reminders: readonly ScheduledCall[];
}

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
  writeRecord({ state, reminders: programReminders }: ObjectRecord): Uint8Array {
    const reminders = programReminders.some(hasMeta)
      ? [...programReminders, this.#toMetaReminder(programReminders)]
      : programReminders;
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
    const count = reader.varint();
    const reminders: ScheduledCall[] = [];
    while (reminders.length < count && reader.ok) reminders.push(readReminder(reader));
    return { reminders: count === 0 ? noScheduledCalls : this.#withMeta(reminders), state: this.#readValue(reader) };
  }

  #toMetaReminder(reminders: readonly ScheduledCall[]): ScheduledCall {
    const input = this.writeValue(reminders.filter(hasMeta).map(({ name, atMs, meta }) => [name, atMs, meta]));
    return { name: metaHeader, method: '', atMs: neverMs, everyMs: 0, failures: 0, input };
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

/** The wall-clock time of the earliest reminder in a record. It does not decode the state. */
export function findReminderTime(record: Uint8Array): number | undefined {
  // The second byte is the number of reminders.
  if (record[0] !== recordFormat || record[1] === 0) return undefined;
  const reader = new ByteReader(record, 1);
  reader.varint();
  return readReminder(reader).atMs;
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
const recordFormat = 1;
/** The start of the year 9999, which is later than any reminder of a program. */
const neverMs = 253_370_764_800_000;
const recordBytesMax = 4 * 1024 * 1024;
const codecTag = 0;
const varintTag = 1;
const nameBytesMax = methodLengthMax * 3;
/** Bytes reserved for the fields that typically precede a value. */
const spareBytes = 128;
