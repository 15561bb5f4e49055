import type { ByteReader, ByteWriter } from '../../../base/bytes.js';

const float = new DataView(new ArrayBuffer(8));
const before = new Uint8Array(8);

/** Writes any numbers exactly: for each one the bytes in which it differs from the one before, by XOR. */
export function writeFloats(writer: ByteWriter, numbers: readonly number[]): void {
  before.fill(0);
  for (const number of numbers) {
    float.setFloat64(0, number);
    let start = 0;
    let end = 8;
    while (start < end && float.getUint8(start) === before[start]) start += 1;
    while (start < end && float.getUint8(end - 1) === before[end - 1]) end -= 1;
    writer.u8(start * 16 + end);
    for (let at = start; at < end; at += 1) {
      writer.u8(float.getUint8(at) ^ (before[at] ?? 0));
      before[at] = float.getUint8(at);
    }
  }
}

/** Reads `count` numbers. The reader says whether they were well-formed. */
export function readFloats(reader: ByteReader, count: number): number[] {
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
