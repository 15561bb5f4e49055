/**
 * Converts the values of Sparkplug B metrics between Protocol Buffers and plain JavaScript values. A metric is one
 * named value of a device. A template is a metric with members, like a struct, and a data set is a table. A birth is
 * the message in which a device declares its metrics and their types.
 */
import { isBytes } from '../../../../base/data.ts';
import { ClusterError } from '../../../../base/errors.ts';
import { bytesToText, textToBytes } from '../../../../base/text.ts';
import type { ValueQuality } from '../../api/device.ts';
import {
  malformedError,
  fieldsMax,
  tooManyError,
  type WireInteger,
  type WireMessage,
  wireTypes,
  writeField,
  writeFloat,
} from './protobuf.ts';

/** Field numbers of a payload (Sparkplug 3.0, 6.4.1). */
export const payloadFields = { timestamp: 1, metrics: 2, seq: 3, uuid: 4, body: 5 } as const;

/** Field numbers of a metric. */
export const metricFields = {
  name: 1,
  alias: 2,
  timestamp: 3,
  type: 4,
  isHistorical: 5,
  isNull: 7,
  properties: 9,
  scalar: 10,
  bytes: 16,
  dataSet: 17,
  template: 18,
} as const;

/**
 * Data types. 1 to 4 are signed integers of 8 to 64 bits, 5 to 8 unsigned ones. From 22 on they are arrays of the types
 * from 1 on.
 */
export const dataTypes = {
  uint32: 7,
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

/** Offsets of the scalar fields from the first one. The order is the same in metrics and in the cells of data sets. */
const offsets = { int: 0, long: 1, float: 2, double: 3, boolean: 4, string: 5 } as const;

/**
 * The data type of a metric, and the types of its members if it is a template. Only birth messages must include types.
 */
export interface MetricShape {
  readonly type: number;
  readonly members?: ReadonlyMap<string, MetricShape> | undefined;
}

const templateFields = { members: 2, isDefinition: 5 } as const;
const depthMax = 16;
/** Max size of an array, data set or template, each of which is decoded without yielding. */
const compoundBytesMax = 262_144;

export function findMetricName(metric: WireMessage): string | undefined {
  const name = metric.string(metricFields.name);
  return name === '' ? undefined : name;
}

/** Returns the data type that a metric declares, or 0. */
export function readType(metric: WireMessage): number {
  return Number(metric.integer(metricFields.type) ?? 0);
}

/** Returns the shapes of the members, if the metric is a template. `onMember` is called with each name. */
export function findMembers(metric: WireMessage, onMember: (name: string) => void, depth = 0): MetricShape['members'] {
  const template = metric.message(metricFields.template);
  if (template === undefined) return undefined;
  checkCompound(metric, depth);
  const members = new Map<string, MetricShape>();
  for (const member of template.messages(templateFields.members)) {
    const name = findMetricName(member) ?? '';
    onMember(name);
    members.set(name, { type: readType(member), members: findMembers(member, onMember, depth + 1) });
  }
  return members;
}

/**
 * Decodes the value of a metric. A template becomes an object, a template definition `undefined`, and a data set a list
 * of objects. Throws for corrupt bytes.
 */
export function readMetricValue(metric: WireMessage, { type, members }: MetricShape, depth = 0): unknown {
  if (metric.integer(metricFields.isNull) === 1) return null;
  const scalar = readScalar(metric, metricFields.scalar, type);
  if (scalar !== null) return scalar;
  const bytes = metric.bytes(metricFields.bytes);
  if (bytes !== undefined && type < dataTypes.firstArray) return new Uint8Array(bytes);
  checkCompound(metric, depth);
  if (bytes !== undefined) return readArray(bytes, type - dataTypes.firstArray + 1);
  const dataSet = metric.message(metricFields.dataSet);
  if (dataSet !== undefined) return readDataSet(dataSet);
  const template = metric.message(metricFields.template);
  if (template === undefined) return null;
  if (depth === 0 && template.integer(templateFields.isDefinition) === 1) return undefined;
  const values = Array.from(template.messages(templateFields.members), (member) => {
    const name = findMetricName(member) ?? '';
    return [name, readMetricValue(member, members?.get(name) ?? { type: readType(member) }, depth + 1)];
  });
  return Object.fromEntries(values);
}

const propertyFields = { keys: 1, values: 2, int: 3, long: 4 } as const;

/**
 * Adds to `qualities` the path of a metric, and of each template member, whose property `Quality` is not good. Call it
 * after `readMetricValue`.
 */
export function addQuality(metric: WireMessage, path: string, qualities: Map<string, ValueQuality>): void {
  const code = findQualityCode(metric.message(metricFields.properties)) ?? 192;
  // Sparkplug defines 0 (bad), 192 (good) and 500 (stale). Edge nodes also forward OPC codes, of which 192 to 255 are
  // good.
  if (code < 192 || code > 255) qualities.set(path, code === 500 ? 'stale' : 'bad');
  const template = metric.message(metricFields.template);
  if (template === undefined || path.length > pathLengthMax) return;
  for (const member of template.messages(templateFields.members)) {
    addQuality(member, `${path}.${findMetricName(member) ?? ''}`, qualities);
  }
}

function findQualityCode(properties: WireMessage | undefined): number | undefined {
  if (properties === undefined) return undefined;
  const at = [...properties.strings(propertyFields.keys)].indexOf('Quality');
  const value = at < 0 ? undefined : [...properties.messages(propertyFields.values)][at];
  const code = value?.integer(propertyFields.int) ?? value?.integer(propertyFields.long);
  return code === undefined ? undefined : Number(code);
}

/**
 * Max length of a quality path. It also bounds the recursion when a metric has both a template and another value, so
 * that `readMetricValue` has not checked the template.
 */
const pathLengthMax = 1024;

function checkCompound(metric: WireMessage, depth: number): void {
  if (depth > depthMax) throw malformedError();
  if (metric.size > compoundBytesMax) {
    throw new ClusterError('too-large', 'an array, data set or template has more than 256 KiB');
  }
}

/** Reads whichever scalar field is set, or returns `null`. `firstField` is the number of the first scalar field. */
function readScalar(message: WireMessage, firstField: number, type: number): unknown {
  const integer = message.integer(firstField + offsets.int) ?? message.integer(firstField + offsets.long);
  if (integer !== undefined) return toInteger(integer, type);
  const float =
    message.bytes(firstField + offsets.float, wireTypes.float) ??
    message.bytes(firstField + offsets.double, wireTypes.double);
  if (float !== undefined) return toFloat(float);
  const flag = message.integer(firstField + offsets.boolean);
  if (flag !== undefined) return flag !== 0;
  return message.string(firstField + offsets.string) ?? null;
}

function bitsOf(type: number): number {
  if (type === dataTypes.float) return 32;
  return type >= 1 && type <= 8 ? 8 << ((type - 1) % 4) : 64;
}

/** Truncates an integer to the width and signedness of its type. */
function truncateToType(raw: bigint, type: number): bigint {
  return type <= 4 ? BigInt.asIntN(bitsOf(type), raw) : BigInt.asUintN(bitsOf(type), raw);
}

/** An integer that a `number` cannot hold exactly becomes a decimal string. */
function toInteger(raw: WireInteger, type: number): number | string {
  if (typeof raw === 'number' && raw < 2 ** (bitsOf(type) - 1)) return raw;
  const value = truncateToType(BigInt(raw), type);
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

/**
 * Decodes a float. A 32-bit one becomes the shortest decimal with the same bits: 21.1, not 21.100000381469727. NaN and
 * infinity become `null`.
 */
function toFloat(bytes: Uint8Array): number | null {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const exact = bytes.length === 8 ? view.getFloat64(0, true) : view.getFloat32(0, true);
  if (!Number.isFinite(exact)) return null;
  if (bytes.length === 8) return exact;
  for (let digits = 6; digits <= 8; digits += 1) {
    const short = Number(exact.toPrecision(digits));
    if (Math.fround(short) === exact) return short;
  }
  return exact;
}

function readLittleEndian(bytes: Uint8Array): bigint {
  return bytes.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
}

/**
 * Decodes a packed array. Strings are NUL-terminated, booleans are bits after a 4-byte count, and numbers are
 * little-endian.
 */
function readArray(bytes: Uint8Array, type: number): readonly unknown[] {
  if (type === dataTypes.string) return bytesToText(bytes).split('\0').slice(0, -1);
  if (type === dataTypes.boolean) {
    const length = Number(readLittleEndian(bytes.subarray(0, 4)));
    if (length > (bytes.length - 4) * 8) throw malformedError();
    if (length > fieldsMax) throw tooManyError();
    return Array.from({ length }, (_, index) => ((bytes[4 + (index >> 3)] ?? 0) & (0x80 >> (index & 7))) !== 0);
  }
  const size = bitsOf(type) / 8;
  if (bytes.length % size !== 0) throw malformedError();
  if (bytes.length / size > fieldsMax) throw tooManyError();
  return Array.from({ length: bytes.length / size }, (_, index) => {
    const item = bytes.subarray(index * size, (index + 1) * size);
    return type === dataTypes.float || type === dataTypes.double
      ? toFloat(item)
      : toInteger(readLittleEndian(item), type);
  });
}

/**
 * Decodes a data set into one object per row. Its fields are the column names (2), their types (3) and the rows (4).
 * Field 1 of a row has the cells.
 */
function readDataSet(dataSet: WireMessage): readonly unknown[] {
  // Truncate the column names. Each row repeats them, so long ones would multiply the size of the result.
  const columns = Array.from(dataSet.strings(2), (name) => name.slice(0, 128));
  const types = dataSet.smallNumbers(3);
  return Array.from(dataSet.messages(4), (row) =>
    Object.fromEntries(
      Array.from(row.messages(1), (cell, index) => [columns[index] ?? index, readScalar(cell, 1, types[index] ?? 0)]),
    ),
  );
}

const textTypes: ReadonlySet<number> = new Set([dataTypes.string, dataTypes.text, dataTypes.uuid]);

/**
 * Encodes the value field of a metric. Returns `undefined` if the value does not fit the type, or the type is not a
 * scalar.
 */
export function writeMetricValue(value: unknown, type: number): number[] | undefined {
  const { scalar } = metricFields;
  if (value === null) return writeField(metricFields.isNull, 1n);
  if (type <= 8 || type === dataTypes.dateTime) return writeIntegerValue(value, type);
  if (typeof value === 'boolean' && type === dataTypes.boolean) {
    return writeField(scalar + offsets.boolean, BigInt(value));
  }
  if (typeof value === 'number') return writeFloatValue(value, type);
  if (typeof value === 'string' && textTypes.has(type)) return writeField(scalar + offsets.string, textToBytes(value));
  return isBytes(value) && type === dataTypes.bytes ? writeField(metricFields.bytes, value) : undefined;
}

function writeFloatValue(value: number, type: number): number[] | undefined {
  if (type === dataTypes.double) return writeFloat(metricFields.scalar + offsets.double, value, 8);
  const fits = type === dataTypes.float && Number.isFinite(Math.fround(value));
  return fits ? writeFloat(metricFields.scalar + offsets.float, value, 4) : undefined;
}

function writeIntegerValue(value: unknown, type: number): number[] | undefined {
  if (typeof value !== 'number' && typeof value !== 'string' && typeof value !== 'bigint') return undefined;
  if (!/^-?\d{1,20}$/.test(String(value)) || truncateToType(BigInt(value), type) !== BigInt(value)) return undefined;
  const isLong = bitsOf(type) === 64;
  const bits = BigInt.asUintN(isLong ? 64 : 32, BigInt(value));
  const field = writeField(metricFields.scalar + (isLong ? offsets.long : offsets.int), bits);
  // Write a UInt32 to both fields. Tahu for JavaScript reads it from the long field. Other readers keep the last field,
  // which is the one that the standard specifies.
  return type === dataTypes.uint32 ? [...writeField(metricFields.scalar + offsets.long, bits), ...field] : field;
}
