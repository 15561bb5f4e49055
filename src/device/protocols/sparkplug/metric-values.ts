import { isBytes } from '../../../core/data.js';
import { bytesToText, textToBytes } from '../../../core/text.js';
import { damaged, WireMessage, writeField, writeFloat } from './protobuf.js';

/** Field numbers of a payload (Sparkplug 3.0, 6.4.1). */
export const payloadFields = { timestamp: 1, metrics: 2, seq: 3, uuid: 4 } as const;

/** Field numbers of a metric. */
export const metricFields = {
  name: 1,
  alias: 2,
  timestamp: 3,
  type: 4,
  isHistorical: 5,
  isNull: 7,
  scalar: 10,
  bytes: 16,
  dataSet: 17,
  template: 18,
} as const;

/** Data types. 1 to 4 are signed integers of 8 to 64 bits, 5 to 8 unsigned ones. From 22 on they are arrays of the types from 1 on. */
export const dataTypes = {
  float: 9,
  double: 10,
  boolean: 11,
  string: 12,
  dateTime: 13,
  text: 14,
  uuid: 15,
  bytes: 17,
  firstArray: 22,
} as const;

/** Metrics and the cells of data sets have their scalar fields in this order. */
const offsets = { int: 0, long: 1, float: 2, double: 3, boolean: 4, string: 5 } as const;

/** The name of a metric, if it has one. */
export function findMetricName(metric: WireMessage): string | undefined {
  const name = metric.bytes(metricFields.name);
  return name === undefined || name.length === 0 ? undefined : bytesToText(name);
}

/** The value of a metric. A template is an object, and a data set is a list of objects. Throws for damaged bytes. */
export function readMetricValue(metric: WireMessage, type: number, depth = 0): unknown {
  if (depth > 16) throw damaged();
  if (metric.integer(metricFields.isNull) === 1n) return null;
  const bytes = metric.bytes(metricFields.bytes);
  if (bytes !== undefined) {
    return type < dataTypes.firstArray ? Uint8Array.from(bytes) : readArray(bytes, type - dataTypes.firstArray + 1);
  }
  const dataSet = metric.bytes(metricFields.dataSet);
  if (dataSet !== undefined) return readDataSet(new WireMessage(dataSet));
  const template = metric.bytes(metricFields.template);
  if (template === undefined) return readScalar(metric, metricFields.scalar, type);
  const members = new WireMessage(template)
    .messages(2)
    .map((member) => [
      findMetricName(member) ?? '',
      readMetricValue(member, Number(member.integer(metricFields.type) ?? 0), depth + 1),
    ]);
  return Object.fromEntries(members);
}

/** Whether a metric defines a template, and so has no value. */
export function isDefinition(metric: WireMessage): boolean {
  return metric.messages(metricFields.template)[0]?.integer(5) === 1n;
}

function readScalar(message: WireMessage, first: number, type: number): unknown {
  const integer = message.integer(first + offsets.int) ?? message.integer(first + offsets.long);
  if (integer !== undefined) return toInteger(integer, type);
  const float = message.bytes(first + offsets.float) ?? message.bytes(first + offsets.double);
  if (float !== undefined) return toFloat(float);
  const flag = message.integer(first + offsets.boolean);
  if (flag !== undefined) return flag !== 0n;
  const text = message.bytes(first + offsets.string);
  return text === undefined ? null : bytesToText(text);
}

function bitsOf(type: number): number {
  if (type === dataTypes.float) return 32;
  return type >= 1 && type <= 8 ? 8 << ((type - 1) % 4) : 64;
}

function wrap(raw: bigint, type: number): bigint {
  return type <= 4 ? BigInt.asIntN(bitsOf(type), raw) : BigInt.asUintN(bitsOf(type), raw);
}

/** An integer that a number cannot hold exactly becomes decimal text. */
function toInteger(raw: bigint, type: number): number | string {
  const value = wrap(raw, type);
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

/** The shortest decimal that gives the same 32 bits: 21.1, not 21.100000381469727. */
function toFloat(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (bytes.length === 8) return view.getFloat64(0, true);
  if (bytes.length !== 4) throw damaged();
  const exact = view.getFloat32(0, true);
  for (let digits = 6; digits <= 8; digits += 1) {
    const short = Number(exact.toPrecision(digits));
    if (Math.fround(short) === exact) return short;
  }
  return exact;
}

function readLittleEndian(bytes: Uint8Array): bigint {
  return bytes.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
}

function readArray(bytes: Uint8Array, type: number): readonly unknown[] {
  if (type === dataTypes.string) return bytesToText(bytes).split('\0').slice(0, -1);
  if (type === dataTypes.boolean) {
    const length = Number(readLittleEndian(bytes.subarray(0, 4)));
    if (length > (bytes.length - 4) * 8) throw damaged();
    return Array.from({ length }, (_, index) => ((bytes[4 + (index >> 3)] ?? 0) & (0x80 >> (index & 7))) !== 0);
  }
  const size = bitsOf(type) / 8;
  if (bytes.length % size !== 0) throw damaged();
  return Array.from({ length: bytes.length / size }, (_, index) => {
    const item = bytes.subarray(index * size, (index + 1) * size);
    return type === dataTypes.float || type === dataTypes.double
      ? toFloat(item)
      : toInteger(readLittleEndian(item), type);
  });
}

function readDataSet(dataSet: WireMessage): readonly unknown[] {
  // Each row repeats the names, so long ones would multiply the payload.
  const columns = dataSet.all(2).map((name) => (typeof name === 'bigint' ? '' : bytesToText(name).slice(0, 128)));
  // Packed types take one byte each.
  const types = dataSet.all(3).flatMap((type) => (typeof type === 'bigint' ? Number(type) : Array.from(type)));
  return dataSet
    .messages(4)
    .map((row) =>
      Object.fromEntries(
        row.messages(1).map((cell, index) => [columns[index] ?? index, readScalar(cell, 1, types[index] ?? 0)]),
      ),
    );
}

const textTypes: ReadonlySet<number> = new Set([dataTypes.string, dataTypes.text, dataTypes.uuid]);

/** The value field of a metric. `undefined` if the value does not fit the type, or the type is no scalar. */
export function writeMetricValue(value: unknown, type: number): number[] | undefined {
  const { scalar } = metricFields;
  if (value === null) return writeField(metricFields.isNull, 1n);
  if (type <= 8 || type === dataTypes.dateTime) return writeIntegerValue(value, type);
  if (typeof value === 'boolean' && type === dataTypes.boolean) {
    return writeField(scalar + offsets.boolean, BigInt(value));
  }
  if (typeof value === 'number' && type === dataTypes.float) return writeFloat(scalar + offsets.float, value, 4);
  if (typeof value === 'number' && type === dataTypes.double) return writeFloat(scalar + offsets.double, value, 8);
  if (typeof value === 'string' && textTypes.has(type)) return writeField(scalar + offsets.string, textToBytes(value));
  return isBytes(value) && type === dataTypes.bytes ? writeField(metricFields.bytes, value) : undefined;
}

function writeIntegerValue(value: unknown, type: number): number[] | undefined {
  if (typeof value !== 'number' && typeof value !== 'string' && typeof value !== 'bigint') return undefined;
  if (!/^-?\d{1,20}$/.test(String(value)) || wrap(BigInt(value), type) !== BigInt(value)) return undefined;
  const isLong = bitsOf(type) === 64;
  return writeField(
    metricFields.scalar + (isLong ? offsets.long : offsets.int),
    BigInt.asUintN(isLong ? 64 : 32, BigInt(value)),
  );
}
