/**
 * The binary format of a record, which is the stored and replicated state of one key of a rule, such as one device. It
 * has a header, the times and the numbers of the open windows as varints, and then, only if needed, all other values
 * encoded by the codec. Stored records can end before any of the `ExtraFields`, and only this file knows that.
 */
import { ByteReader, type ByteWriter } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { KeyState, OpenWindow } from './key-state.ts';

/** Format version, which is the first byte of every record of a rule. */
export const recordVersion = 1;

/** The header of a record. It identifies the version of the rule and the node that wrote it. */
export interface RecordHead {
  /**
   * The hash of the rule fields that determine what the state means, in the version that wrote the record. State with
   * another hash is discarded.
   */
  readonly shape: number;
  /** Hash of the name of the node whose clock the times in the record refer to. */
  readonly clock: number;
}

const headBytes = 9;

/** Encodes the state of a key. Throws `invalid-value` if the state contains a value that is not plain data. */
export function writeKeyRecord(writer: ByteWriter, head: RecordHead, state: KeyState, codec: Codec): void {
  const { usedMs, windows } = state;
  writer.u8(recordVersion);
  writer.u32(head.shape);
  writer.u32(head.clock);
  // `usedMs` is the arrival time of the key's last event. The other times are written as offsets from it, which keeps
  // them short. `KeyState` documents each field.
  writeNumber(writer, usedMs, 0);
  writeNumber(writer, state.wakeMs, usedMs);
  writeNumber(writer, state.closedMs, usedMs);
  writeNumber(writer, state.eventMs, usedMs);
  writeNumber(writer, state.holdsMs, usedMs);
  writeNumber(writer, state.heardMs, usedMs);
  writeNumber(writer, state.toldMs, usedMs);
  writeNumber(writer, state.skewMs, 0);
  writeNumber(writer, state.serial, 0);
  writer.u8(windows.length);
  let hasValues = state.hasValues || state.hasEventOrder;
  for (const { startMs, endMs, count, numbers, values } of windows) {
    writeNumber(writer, startMs, usedMs);
    writeNumber(writer, endMs, usedMs);
    writeNumber(writer, count, 0);
    writer.u8(numbers.length);
    for (const number of numbers) writeNumber(writer, number, 0);
    hasValues ||= values !== undefined;
  }
  if (hasValues) writer.bytes(codec.encode(stateToValues(state)));
}

export function readRecordHead(bytes: Uint8Array): RecordHead {
  const reader = new ByteReader(bytes, 1);
  return { shape: reader.u32(), clock: reader.u32() };
}

/** Reads only the times that decide whether a key can be evicted, without decoding any value. */
export function readRecordTimes(bytes: Uint8Array): Pick<KeyState, 'usedMs' | 'wakeMs'> {
  const reader = new ByteReader(bytes, headBytes);
  const usedMs = readNumber(reader, 0) ?? 0;
  return { usedMs, wakeMs: readNumber(reader, usedMs) };
}

/** Decodes the state of a key. Throws `invalid-value` if the record is corrupt or has an unknown version. */
export function readKeyRecord(key: string, bytes: Uint8Array, codec: Codec): KeyState {
  const reader = new ByteReader(bytes);
  reader.skip(headBytes);
  const state = new KeyState(key);
  const usedMs = readNumber(reader, 0) ?? 0;
  state.isStored = true;
  state.usedMs = usedMs;
  state.wakeMs = readNumber(reader, usedMs);
  state.closedMs = readNumber(reader, usedMs);
  state.eventMs = readNumber(reader, usedMs);
  state.holdsMs = readNumber(reader, usedMs);
  state.heardMs = readNumber(reader, usedMs);
  state.toldMs = readNumber(reader, usedMs);
  state.skewMs = readNumber(reader, 0);
  state.serial = readNumber(reader, 0);
  for (let left = reader.u8(); left > 0; left -= 1) state.windows.push(readWindow(reader, usedMs));
  if (!reader.ok || bytes[0] !== recordVersion) throw corruptRecordError(key);
  if (reader.remaining === 0) return state;
  const values = codec.decode(reader.rest());
  if (!isValues(values)) throw corruptRecordError(key);
  [, state.readings, state.hits, state.previous, state.published, state.event, state.cause, state.alarm, state.ended] =
    values;
  const [lists] = values;
  for (const [index, window] of state.windows.entries()) window.values = lists[index];
  const extraFields = lists[state.windows.length];
  if (extraFields === undefined) return state;
  if (!isExtraFields(extraFields)) throw corruptRecordError(key);
  [state.held, state.lateRun, state.isQuiet, state.unseenMs, state.reading, state.waitMs, state.trend] = extraFields;
  state.superseded = extraFields[7];
  for (const [, heldBytes] of state.held ?? []) state.heldBytes += heldBytes;
  return state;
}

/** Fields that most keys do not need. They are stored as one more list after those of the windows. */
type ExtraFields = [
  KeyState['held'],
  KeyState['lateRun'],
  KeyState['isQuiet'],
  KeyState['unseenMs']?,
  KeyState['reading']?,
  KeyState['waitMs']?,
  KeyState['trend']?,
  KeyState['superseded']?,
];

function stateToValues(state: KeyState) {
  const { windows, readings, hits, previous, published, event, cause, alarm, ended } = state;
  const lists = windows.map(({ values }) => values);
  if (state.hasEventOrder) lists.push(stateToExtraFields(state));
  return [lists, readings, hits, previous, published, event, cause, alarm, ended] as const;
}

function stateToExtraFields(state: KeyState): ExtraFields {
  const { held, lateRun, isQuiet, unseenMs, reading, waitMs, trend, superseded } = state;
  if (superseded !== undefined) return [held, lateRun, isQuiet, unseenMs, reading, waitMs, trend, superseded];
  if (trend !== undefined) return [held, lateRun, isQuiet, unseenMs, reading, waitMs, trend];
  if ((reading ?? waitMs) !== undefined) return [held, lateRun, isQuiet, unseenMs, reading, waitMs];
  return unseenMs === undefined ? [held, lateRun, isQuiet] : [held, lateRun, isQuiet, unseenMs];
}

function isValues(value: unknown): value is ReturnType<typeof stateToValues> {
  return Array.isArray(value) && value.length === 9 && Array.isArray(value[0]);
}

function isExtraFields(value: unknown): value is ExtraFields {
  return Array.isArray(value) && value.length >= 3 && (value[0] === undefined || Array.isArray(value[0]));
}

function corruptRecordError(key: string): ClusterError {
  return new ClusterError('invalid-value', `the state of the key ${key} is damaged, or a later release wrote it`);
}

function readWindow(reader: ByteReader, usedMs: number): OpenWindow {
  const startMs = readNumber(reader, usedMs) ?? 0;
  const endMs = readNumber(reader, usedMs) ?? 0;
  const count = readNumber(reader, 0) ?? 0;
  const window = new OpenWindow(startMs, endMs, reader.u8());
  const { numbers } = window;
  window.count = count;
  for (let index = 0; index < numbers.length; index += 1) numbers[index] = readNumber(reader, 0) ?? 0;
  return window;
}

const double = new DataView(new ArrayBuffer(8));

/**
 * Writes a varint: 0 for `undefined`, 1 followed by a double, or 2 plus the zigzag encoding of a small integer offset
 * from `base`.
 */
function writeNumber(writer: ByteWriter, value: number | undefined, base: number): void {
  if (value === undefined) return writer.u8(0);
  const distance = value - base;
  // The shifts test whether the offset is an integer that fits into 29 bits.
  if ((distance << 3) >> 3 === distance) return writer.varint(((distance << 1) ^ (distance >> 31)) + 2);
  double.setFloat64(0, value);
  writer.u8(1);
  writer.u32(double.getUint32(0));
  return writer.u32(double.getUint32(4));
}

function readNumber(reader: ByteReader, base: number): number | undefined {
  const code = reader.varint();
  if (code === 0) return undefined;
  if (code > 1) return base + (((code - 2) >>> 1) ^ -(code & 1));
  double.setUint32(0, reader.u32());
  double.setUint32(4, reader.u32());
  return double.getFloat64(0);
}
