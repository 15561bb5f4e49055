/**
 * Compact, lossless encoding of the lists of numbers in the embedded history, such as timestamps and sensor values.
 *
 * Most sensor values have few decimals, so a list is scaled to integers, which compress well: 21.3 and 21.45 become
 * 2130 and 2145. A number that does not survive the scaling is an *exception*, and is stored separately as a float,
 * with its index. If scaling does not pay, the whole list is stored as floats.
 */
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { integerMax, readIntegers, writeIntegers } from './integer-list.ts';

const scales: readonly number[] = [1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12];

/**
 * The first byte of a list is either `onlyFloatsHeader`, if all numbers are stored as floats, or the number of decimals
 * plus these flags:
 * - `float32Flag`: the numbers were 32-bit floats, so the reader must round them to 32 bits after unscaling.
 * - `exceptionsFlag`: exceptions follow the integers.
 */
const float32Flag = 0x20;
const exceptionsFlag = 0x40;
const onlyFloatsHeader = 0x80;

/** Estimated costs in bits, for choosing the encoding. */
const bitsOfDecimal = 3.3;
const bitsOfFloat32 = 28;
const bitsOfDouble = 56;
const bitsOfException = 72;

/** Scratch buffers, used by one list at a time. */
const sharedList = new Float64Array(4096);
const sharedCounts = new Uint32Array(scales.length + 1);

/** Writes numbers losslessly. The count is not written, so the caller must store it. */
export function writeNumbers(writer: ByteWriter, numbers: readonly number[]): void {
  const count = numbers.length;
  if (count === 0) return;
  // Copy into a typed array. The engine has several array representations, and loops that see only one are several
  // times faster.
  const list = count <= sharedList.length ? sharedList : new Float64Array(count);
  list.set(numbers);
  const { decimals, isSingle } = chooseEncoding(list, count);
  const scale = scales[decimals];
  if (scale === undefined) {
    writer.u8(onlyFloatsHeader);
    writeFloats(writer, numbers);
    return;
  }
  const exceptionIndexes = scaleNumbers(list, count, scale, isSingle);
  writer.u8(decimals + (isSingle ? float32Flag : 0) + (exceptionIndexes.length === 0 ? 0 : exceptionsFlag));
  writeIntegers(writer, list, count);
  if (exceptionIndexes.length === 0) return;
  writer.varint(exceptionIndexes.length);
  writeFloats(
    writer,
    exceptionIndexes.map((at) => numbers[at] ?? 0),
  );
  list.set(exceptionIndexes);
  writeIntegers(writer, list, exceptionIndexes.length);
}

/** Scales the numbers to integers in place, and returns the indexes of the exceptions. */
function scaleNumbers(list: Float64Array, count: number, scale: number, isSingle: boolean): readonly number[] {
  const exceptionIndexes: number[] = [];
  let integer = 0;
  for (let at = 0; at < count; at += 1) {
    const number = list[at] ?? 0;
    // The slot of an exception is filled with the previous integer, because a repeated value compresses best.
    if (fits(number, scale, isSingle)) integer = Math.round(number * scale);
    else exceptionIndexes.push(at);
    list[at] = integer;
  }
  return exceptionIndexes;
}

/** Reads `count` numbers. Malformed input marks the reader as failed. */
export function readNumbers(reader: ByteReader, count: number): number[] {
  if (count === 0) return [];
  const header = reader.u8();
  if (header === onlyFloatsHeader) return readFloats(reader, count);
  const scale = scales[header & ~(float32Flag | exceptionsFlag)];
  if (scale === undefined) reader.fail();
  const decimal = readIntegers(reader, count, scale ?? 1);
  const numbers = (header & float32Flag) === 0 ? decimal : decimal.map(Math.fround);
  if ((header & exceptionsFlag) === 0) return numbers;
  const exceptions = readFloats(reader, reader.varint());
  for (const [index, at] of readIntegers(reader, exceptions.length, 1).entries()) {
    if (numbers[at] === undefined) reader.fail();
    else numbers[at] = exceptions[index] ?? 0;
  }
  return numbers;
}

/**
 * Returns the smallest power of ten that turns every number among `values` into an integer, or `undefined` if there is
 * none.
 */
export function findScale(values: readonly unknown[]): number | undefined {
  let decimals = 0;
  for (const value of values) {
    if (typeof value !== 'number') continue;
    decimals = countDecimals(value, decimals, false);
  }
  return scales[decimals];
}

/** Whether a number survives scaling to an integer and back. -0 does not, because it would lose its sign. */
function fits(number: number, scale: number, isSingle: boolean): boolean {
  const integer = Math.round(number * scale);
  const restored = isSingle ? Math.fround(integer / scale) : integer / scale;
  return restored === number && Math.abs(integer) <= integerMax && (number !== 0 || 1 / number > 0);
}

/**
 * Returns the fewest decimals, starting at `decimalsMin`, that represent `number` exactly, or `scales.length` if it
 * needs too many.
 */
function countDecimals(number: number, decimalsMin: number, isSingle: boolean): number {
  let decimals = decimalsMin;
  while (decimals < scales.length && !fits(number, scales[decimals] ?? 1, isSingle)) decimals += 1;
  return decimals;
}

/** An encoding of a list and its estimated size. `decimals` is `scales.length` if all numbers are written as floats. */
interface Encoding {
  readonly decimals: number;
  readonly isSingle: boolean;
  readonly bits: number;
}

/**
 * Chooses the cheapest encoding. Field buses carry 32-bit floats, in which 21.3 is 21.299999237060547, so this also
 * tries to treat the numbers as decimals that were rounded to 32 bits.
 */
function chooseEncoding(numbers: Float64Array, count: number): Encoding {
  const double = chooseDecimals(numbers, count, false);
  // All numbers are integers, so no encoding is cheaper.
  if (double.bits === 0) return double;
  for (let at = 0; at < count; at += 1) if (!Object.is(Math.fround(numbers[at] ?? 0), numbers[at])) return double;
  const single = chooseDecimals(numbers, count, true);
  return single.bits < double.bits ? single : double;
}

/**
 * Chooses the number of decimals. Each one costs bits for every number, so a few numbers with many decimals are cheaper
 * as exceptions.
 */
function chooseDecimals(numbers: Float64Array, count: number, isSingle: boolean): Encoding {
  const counts = sharedCounts.fill(0);
  for (let at = 0; at < count; at += 1) {
    const decimals = countDecimals(numbers[at] ?? 0, 0, isSingle);
    counts[decimals] = (counts[decimals] ?? 0) + 1;
  }
  let best = scales.length;
  let bestBits = count * (isSingle ? bitsOfFloat32 : bitsOfDouble);
  let exceptions = count;
  for (let decimals = 0; decimals < scales.length && exceptions > 0; decimals += 1) {
    exceptions -= counts[decimals] ?? 0;
    const bits = count * decimals * bitsOfDecimal + exceptions * bitsOfException;
    if (bits >= bestBits) continue;
    best = decimals;
    bestBits = bits;
  }
  return { decimals: best, isSingle, bits: bestBits };
}

const float = new DataView(new ArrayBuffer(8));
const previousFloat = new Uint8Array(8);

/** Writes numbers losslessly, each as the XOR with its predecessor, without the leading and trailing zero bytes. */
function writeFloats(writer: ByteWriter, numbers: readonly number[]): void {
  previousFloat.fill(0);
  for (const number of numbers) {
    float.setFloat64(0, number);
    let start = 0;
    let end = 8;
    while (start < end && float.getUint8(start) === previousFloat[start]) start += 1;
    while (start < end && float.getUint8(end - 1) === previousFloat[end - 1]) end -= 1;
    // One byte gives the range of the bytes that differ: the start in its high half, and the end in its low half.
    writer.u8(start * 16 + end);
    for (let at = start; at < end; at += 1) {
      writer.u8(float.getUint8(at) ^ (previousFloat[at] ?? 0));
      previousFloat[at] = float.getUint8(at);
    }
  }
}

/** Reads `count` numbers that `writeFloats` wrote. Malformed input marks the reader as failed. */
function readFloats(reader: ByteReader, count: number): number[] {
  const numbers: number[] = [];
  float.setFloat64(0, 0);
  while (numbers.length < count && reader.ok) {
    const head = reader.u8();
    const start = head >>> 4;
    const end = head & 15;
    if (start > end || end > 8) reader.fail();
    else for (let at = start; at < end; at += 1) float.setUint8(at, float.getUint8(at) ^ reader.u8());
    numbers.push(float.getFloat64(0));
  }
  return numbers;
}
