/**
 * Compact encoding of integer lists: division by the greatest common divisor, up to two rounds of delta encoding,
 * zigzag encoding, and bit packing in groups.
 */
import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';

/**
 * Maximum magnitude of an integer in a list. Up to it, second-order differences are still exact, even after zigzag
 * encoding.
 */
export const integerMax: number = 2 ** 49;

/**
 * Number of integers that share one bit width. An outlier, such as a pause of the device, widens only its own group.
 */
export const groupLength = 16;

/** Wider integers are written in parts of this many bits, so that all shifts stay within 31 bits. */
const partBits = 23;
const partSize = 2 ** partBits;
const widthMax = 53;

/** Template for `createDoubles`. It holds fractions so that the engine represents it as an array of doubles. */
const doubles: readonly number[] = Array.from({ length: 16_384 }, () => 0.5);

/**
 * Writes the first `count` of `integers` (at least one), and overwrites them in the process. Chooses between the plain
 * values, their differences, and second-order differences, in which regular timestamps and steady meters become zeros.
 */
export function writeIntegers(writer: ByteWriter, integers: Float64Array, count: number): void {
  const divisor = divideByGcd(integers, count);
  const order = chooseOrder(integers, count);
  for (let round = 0; round < order; round += 1) {
    for (let at = count - 1; at > round; at -= 1) {
      integers[at] = (integers[at] ?? 0) - (integers[at - 1] ?? 0);
    }
  }
  for (let at = 0; at < count; at += 1) {
    const integer = integers[at] ?? 0;
    integers[at] = integer < 0 ? -2 * integer - 1 : 2 * integer;
  }
  // The header packs the divisor with the order, the number of delta rounds. The first `order` integers are not
  // differences of that order and may be large, so they are written outside the groups.
  writer.varint(divisor * 4 + order);
  for (let at = 0; at < order; at += 1) writer.varint(integers[at] ?? 0);
  for (let at = order; at < count; at += groupLength) {
    writeGroup(writer, integers, at, Math.min(at + groupLength, count));
  }
}

/** Reads `count` integers, and divides each by `scale`. Malformed input marks the reader as failed. */
export function readIntegers(reader: ByteReader, count: number, scale: number): number[] {
  const head = reader.varint();
  const order = head % 4;
  const divisor = (head - order) / 4;
  // Each group takes at least one byte, which bounds a plausible `count`.
  if (order > Math.min(2, count) || divisor === 0 || count > reader.remaining * groupLength) reader.fail();
  if (!reader.ok) return [];
  const integers = createDoubles(count);
  for (let at = 0; at < order; at += 1) integers[at] = reader.varint();
  for (let at = order; at < count; at += groupLength) {
    readGroup(reader, integers, at, Math.min(at + groupLength, count));
  }
  let delta = 0;
  let integer = 0;
  for (let at = 0; at < count; at += 1) {
    const zigzag = integers[at] ?? 0;
    // Branch-free zigzag decoding. The signs of noise are random, so a branch would be mispredicted half of the time.
    const odd = zigzag & 1;
    const decoded = (zigzag + odd) * (0.5 - odd);
    delta = order === 2 && at > 1 ? delta + decoded : decoded;
    integer = order === 0 ? delta : integer + delta;
    integers[at] = (integer * divisor) / scale;
  }
  return integers;
}

/**
 * Allocates an array of doubles at its final length by copying a template. A growing array would leave twice its size
 * as garbage.
 */
function createDoubles(count: number): number[] {
  return count <= doubles.length ? doubles.slice(0, count) : Array.from({ length: count }, () => 0.5);
}

/**
 * Divides the integers by their greatest common divisor, and returns it. Many devices count time in seconds, or measure
 * in steps of 0.25.
 */
function divideByGcd(integers: Float64Array, count: number): number {
  let divisor = 0;
  for (let at = 0; at < count && divisor !== 1; at += 1) {
    let rest = Math.abs(integers[at] ?? 0);
    while (divisor !== 0) {
      const next = rest % divisor;
      rest = divisor;
      divisor = next;
    }
    divisor = rest;
  }
  if (divisor <= 1) return 1;
  for (let at = 0; at < count; at += 1) integers[at] = (integers[at] ?? 0) / divisor;
  return divisor;
}

/** Returns the number of delta rounds (0, 1 or 2) that needs the fewest bits for a sample of the integers. */
function chooseOrder(integers: Float64Array, count: number): number {
  if (count < 3) return 1;
  let plainBits = 0;
  let firstOrderBits = 0;
  let secondOrderBits = 0;
  const stride = 1 + (count >>> 5);
  for (let at = 2; at < count; at += stride) {
    const integer = integers[at] ?? 0;
    const before = integers[at - 1] ?? 0;
    plainBits += widthOf(Math.abs(integer));
    firstOrderBits += widthOf(Math.abs(integer - before));
    secondOrderBits += widthOf(Math.abs(integer - 2 * before + (integers[at - 2] ?? 0)));
  }
  if (plainBits <= firstOrderBits && plainBits <= secondOrderBits) return 0;
  return firstOrderBits <= secondOrderBits ? 1 : 2;
}

function widthOf(integer: number): number {
  return integer < 2 ** 32 ? 32 - Math.clz32(integer) : 64 - Math.clz32(integer / 2 ** 32);
}

/** Writes one byte with the bit width of the group, and then each integer in that many bits, lowest bit first. */
function writeGroup(writer: ByteWriter, integers: Float64Array, start: number, end: number): void {
  let largest = 0;
  for (let index = start; index < end; index += 1) largest = Math.max(largest, integers[index] ?? 0);
  const width = widthOf(largest);
  let at = writer.open(1 + groupLength * 8);
  const bytes = writer.buffer;
  bytes[at++] = width;
  let bits = 0;
  let bufferedBits = 0;
  for (let index = start; index < end; index += 1) {
    let unwritten = integers[index] ?? 0;
    for (let bitsLeft = width; bitsLeft > 0; bitsLeft -= partBits) {
      bits |= (unwritten & (partSize - 1)) << bufferedBits;
      bufferedBits += Math.min(bitsLeft, partBits);
      if (bitsLeft > partBits) unwritten = Math.floor(unwritten / partSize);
      for (; bufferedBits >= 8; bufferedBits -= 8) {
        bytes[at++] = bits;
        bits >>>= 8;
      }
    }
  }
  if (bufferedBits > 0) bytes[at++] = bits;
  writer.close(at);
}

function readGroup(reader: ByteReader, integers: number[], start: number, end: number): void {
  const width = reader.u8();
  if (width > widthMax) {
    reader.fail();
    return;
  }
  let bits = 0;
  let bufferedBits = 0;
  if (width <= partBits) {
    for (let at = start; at < end; at += 1) {
      for (; bufferedBits < width; bufferedBits += 8) bits |= reader.u8() << bufferedBits;
      integers[at] = bits & ((1 << width) - 1);
      bits >>= width;
      bufferedBits -= width;
    }
    return;
  }
  for (let at = start; at < end; at += 1) {
    let integer = 0;
    for (let bitsLeft = width, scale = 1; bitsLeft > 0; bitsLeft -= partBits, scale *= partSize) {
      const partWidth = Math.min(bitsLeft, partBits);
      for (; bufferedBits < partWidth; bufferedBits += 8) bits |= reader.u8() << bufferedBits;
      integer += (bits & ((1 << partWidth) - 1)) * scale;
      bits >>>= partWidth;
      bufferedBits -= partWidth;
    }
    integers[at] = integer;
  }
}
