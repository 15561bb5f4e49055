import { bytesToText, textToBytes } from '../../../../base/text.ts';

/** The four tables of a Modbus device. */
export type ModbusArea = 'coil' | 'discrete' | 'holding' | 'input';

/** How registers are read as a number. */
export type ModbusType = 'uint16' | 'int16' | 'uint32' | 'int32' | 'uint64' | 'int64' | 'float32' | 'float64';

/** How many registers each type takes. */
export const wordCounts: Readonly<Record<ModbusType, number>> = {
  uint16: 1,
  int16: 1,
  uint32: 2,
  int32: 2,
  uint64: 4,
  int64: 4,
  float32: 2,
  float64: 4,
};

/**
 * A validated row of the option `registers`: where one property is in a Modbus device, and how it is encoded. It spans
 * `count` registers from `address`.
 */
export interface Register {
  readonly name: string;
  readonly area: ModbusArea;
  readonly address: number;
  readonly count: number;
  readonly type: ModbusType | 'text';
  readonly order: string;
  readonly scale: number;
  readonly offset: number;
  readonly bit: number | undefined;
  /** Raw values that are read as `null`. */
  readonly notAvailable: readonly (number | bigint)[];
  readonly write: boolean;
  /** The function code for writes. */
  readonly writeCode: 5 | 6 | 15 | 16;
}

/** Whether a table holds bits rather than 16-bit registers. */
export function hasBits(area: ModbusArea): boolean {
  return area === 'coil' || area === 'discrete';
}

/**
 * Decodes the value of a register from data that begins at the address `startAddress`. NaN and the `notAvailable`
 * values become `null`.
 */
export function readValue(
  register: Register,
  data: Uint8Array,
  startAddress: number,
): number | string | boolean | null {
  const { area, address, count, type, order, scale, offset, bit } = register;
  const at = address - startAddress;
  if (hasBits(area)) return (((data[at >> 3] ?? 0) >> (at & 7)) & 1) === 1;
  const bytes = reorder(Buffer.from(data.subarray(2 * at, 2 * (at + count))), order);
  if (type === 'text') return readText(bytes);
  const exact = readers[type](bytes);
  const raw = Number(exact);
  if (bit !== undefined) return ((raw >> bit) & 1) === 1;
  const isNotAvailable = register.notAvailable.includes(type === 'float32' ? Math.fround(raw) : exact);
  if (isNotAvailable || !Number.isFinite(raw)) return null;
  if (scale === 1 && offset === 0) return typeof exact === 'bigint' && !Number.isSafeInteger(raw) ? String(exact) : raw;
  // Round to 14 significant digits. Otherwise 2301 * 0.1 would be 230.10000000000002.
  const digits = 13 - Math.floor(Math.log10(Math.max(Math.abs(raw * scale), Math.abs(offset))));
  return Number((raw * scale + offset).toFixed(Math.max(0, Math.min(100, digits))));
}

/** Returns the request that writes a value, or the reason why it cannot be written. */
export function valueToRequest(register: Register, value: unknown): Uint8Array | string {
  const { name, area, address, count, order, writeCode } = register;
  const head = [writeCode, address >> 8, address & 0xff];
  if (area === 'coil') {
    if (typeof value !== 'boolean') return `${name} must be true or false`;
    // Code 5 writes one coil as 0xff00 or 0. Code 15 has a count, a byte count and the bits.
    return Uint8Array.of(...head, ...(writeCode === 5 ? [value ? 0xff : 0, 0] : [0, 1, 1, Number(value)]));
  }
  const bytes = valueToBytes(register, value);
  if (typeof bytes === 'string') return bytes;
  // Code 6 writes one register. Code 16 has a register count and a byte count before the data.
  return Uint8Array.of(...head, ...(writeCode === 6 ? [] : [0, count, 2 * count]), ...reorder(bytes, order));
}

function valueToBytes({ name, count, type, scale, offset }: Register, value: unknown): Buffer | string {
  if (type === 'text') {
    const text = typeof value === 'string' ? textToBytes(value) : undefined;
    const fits = text !== undefined && text.length <= 2 * count;
    return fits ? Buffer.concat([text], 2 * count) : `${name} must be a string of at most ${2 * count} bytes`;
  }
  // A large 64-bit integer is read as a string, so accept a string for writing too.
  const isLong = type.endsWith('int64') && scale === 1 && offset === 0;
  const isDigits = isLong && typeof value === 'string' && /^-?\d{1,20}$/.test(value);
  if (typeof value !== 'number' && !isDigits) return `${name} must be a number`;
  const bytes = numberToBytes(typeof value === 'number' ? (value - offset) / scale : BigInt(value), type);
  return bytes ?? `${name} is ${value}, which does not fit into ${type}`;
}

/** Decodes a string without its padding. Devices pad with zeros or spaces, and unwritten memory is 0xff. */
function readText(bytes: Buffer): string {
  const end = bytes.findIndex((byte) => byte === 0 || byte === 0xff);
  return bytesToText(end < 0 ? bytes : bytes.subarray(0, end)).trimEnd();
}

/** Encodes a number big-endian. Returns `undefined` if it does not fit into the type. */
function numberToBytes(exact: number | bigint, type: ModbusType): Buffer | undefined {
  const raw = Number(exact);
  const size = 2 * wordCounts[type];
  const bytes = Buffer.alloc(8);
  if (!Number.isFinite(type === 'float64' ? raw : Math.fround(raw))) return undefined;
  if (type === 'float32') bytes.writeFloatBE(raw, 4);
  else if (type === 'float64') bytes.writeDoubleBE(raw);
  else {
    const integer = typeof exact === 'bigint' ? exact : BigInt(Math.round(raw));
    if (integer !== (type.startsWith('u') ? BigInt.asUintN(8 * size, integer) : BigInt.asIntN(8 * size, integer))) {
      return undefined;
    }
    bytes.writeBigUInt64BE(BigInt.asUintN(64, integer));
  }
  return bytes.subarray(8 - size);
}

/** Converts between the device's byte order and big-endian, in place. Each conversion is its own inverse. */
function reorder(bytes: Buffer, order: string): Buffer {
  if (order === 'CDAB' || order === 'DCBA') bytes.reverse();
  return order === 'CDAB' || order === 'BADC' ? bytes.swap16() : bytes;
}

const readers: Readonly<Record<ModbusType, (bytes: Buffer) => number | bigint>> = {
  uint16: (bytes) => bytes.readUInt16BE(),
  int16: (bytes) => bytes.readInt16BE(),
  uint32: (bytes) => bytes.readUInt32BE(),
  int32: (bytes) => bytes.readInt32BE(),
  uint64: (bytes) => bytes.readBigUInt64BE(),
  int64: (bytes) => bytes.readBigInt64BE(),
  float32: (bytes) => shorten(bytes.readFloatBE()),
  float64: (bytes) => bytes.readDoubleBE(),
};

/** Rounds away the noise of a float32: 230.1 instead of 230.10000610351562, if both are the same float. */
function shorten(float: number): number {
  const short = Number(float.toPrecision(7));
  return Math.fround(short) === float ? short : Number(float.toPrecision(9));
}
