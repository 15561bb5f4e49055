import { ByteReader, ByteWriter } from '../../base/bytes.js';
import type { RecordSide } from '../../state/placement/api.js';
import { valueBytesMax } from './shared-wire.js';

const format = 1;
const writer = new ByteWriter();

/** One entry of a collection; see docs/reference/formats.md. */
export interface SharedRecord {
  /** Microseconds since 1970. It grows with each write of a collection, also if the clock goes back. */
  readonly writtenAtUs: number;
  readonly expiresAtMs: number;
  readonly value: string;
}

/** The stored form. */
export function recordToBytes({ writtenAtUs, expiresAtMs, value }: SharedRecord): Uint8Array {
  writer.reset();
  writer.u8(format);
  writer.varint(writtenAtUs);
  writer.varint(expiresAtMs);
  writer.text(value);
  return writer.view().slice();
}

/** `undefined` if the bytes are no record in a known format. */
export function findRecord(bytes: Uint8Array): SharedRecord | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== format) return undefined;
  const record = { writtenAtUs: reader.varint(), expiresAtMs: reader.varint(), value: reader.text(valueBytesMax) };
  return reader.ok ? record : undefined;
}

/** Keeps the whole side that was written last. The order of the sides tells only whose owner began last. */
export function mergeRecords(sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined {
  const whole = sides.filter(({ isPartial }) => isPartial !== true);
  const [kept] = whole.toSorted((left, right) => writtenAtOf(right) - writtenAtOf(left));
  if (kept === undefined) return undefined;
  const value = findRecord(kept.value)?.value;
  if (sides.some((side) => findRecord(side.value)?.value !== value)) dropped?.();
  return kept.value;
}

function writtenAtOf({ value }: RecordSide): number {
  return findRecord(value)?.writtenAtUs ?? Number.MAX_SAFE_INTEGER;
}
