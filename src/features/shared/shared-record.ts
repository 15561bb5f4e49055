import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { RecordSide } from '../../state/placement/api.ts';
import { valueBytesMax } from './shared-wire.ts';

const format = 1;
const writer = new ByteWriter();

/** The stored form of one entry of a shared map, counter, set or queue. See docs/reference/formats.md. */
export interface SharedRecord {
  /** Microseconds since 1970. It increases with each write to a collection, even if the clock goes back. */
  readonly writtenAtUs: number;
  /** Expiry time, or 0 for never. */
  readonly expiresAtMs: number;
  readonly value: string;
}

/** Encodes a record in its stored format. */
export function recordToBytes({ writtenAtUs, expiresAtMs, value }: SharedRecord): Uint8Array {
  writer.reset();
  writer.u8(format);
  writer.varint(writtenAtUs);
  writer.varint(expiresAtMs);
  writer.text(value);
  return writer.view().slice();
}

/** Decodes a record. Returns `undefined` if the bytes are not a record in a known format. */
export function findRecord(bytes: Uint8Array): SharedRecord | undefined {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== format) return undefined;
  const record = { writtenAtUs: reader.varint(), expiresAtMs: reader.varint(), value: reader.text(valueBytesMax) };
  return reader.ok ? record : undefined;
}

/**
 * Resolves a conflict after a network partition, in which each side had its own owner of a collection. `sides` has each
 * side's record of one key. Calls `onDiscarded` if a different value than the winner's is discarded.
 *
 * The record that was written last wins. The order of `sides` is ignored, because it shows which owner started last,
 * and not which wrote last.
 *
 * A side is *partial* if its owner started without the existing records. Its record cannot win, because it was written
 * without knowing the earlier value. If all sides are partial, the result is `undefined`.
 */
export function mergeRecords(sides: readonly RecordSide[], onDiscarded?: () => void): Uint8Array | undefined {
  const complete = sides.filter(({ isPartial }) => isPartial !== true);
  const [winner] = complete.toSorted((left, right) => writtenAtOf(right) - writtenAtOf(left));
  if (winner === undefined) return undefined;
  const value = findRecord(winner.value)?.value;
  if (sides.some((side) => findRecord(side.value)?.value !== value)) onDiscarded?.();
  return winner.value;
}

/** Returns the write time. A record in an unknown format counts as the newest, so that it is not discarded. */
function writtenAtOf({ value }: RecordSide): number {
  return findRecord(value)?.writtenAtUs ?? Number.MAX_SAFE_INTEGER;
}
