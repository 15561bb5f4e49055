import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { SequenceRange } from '../machine/recovery.ts';

/**
 * The stored record of corruption in a state store. It is needed because truncating or compacting the log removes the
 * evidence.
 */
export interface CorruptionRecord {
  /** A positive number that changes with each new finding of corruption. The store exposes it as `damageId`. */
  readonly id: number;
  /**
   * Ranges that are known to be unreadable. They stay in the log until it is compacted, and must not be reported as new
   * corruption.
   */
  readonly gaps: readonly SequenceRange[];
}

/** The store's internal table, which holds the corruption record. */
export const internalTable = '$store';

/** The key of the corruption record. */
export const corruptionKey = 'damage';

export function encodeCorruptionRecord({ id, gaps }: CorruptionRecord): Uint8Array {
  const writer = new ByteWriter(32);
  writer.varint(id);
  writer.varint(gaps.length);
  for (const { first, next } of gaps) {
    writer.varint(first);
    writer.varint(next);
  }
  return writer.view();
}

/** Decodes the corruption record. A store that was never corrupt has none. */
export function readCorruptionRecord(bytes: Uint8Array | undefined): CorruptionRecord | undefined {
  if (bytes === undefined) return undefined;
  const reader = new ByteReader(bytes);
  const id = reader.varint();
  const gaps = Array.from({ length: reader.varint() }, () => ({ first: reader.varint(), next: reader.varint() }));
  return { id, gaps };
}

/** Whether a gap is covered by the recorded corruption. */
export function isKnownGap(record: CorruptionRecord | undefined, gap: SequenceRange): boolean {
  return record?.gaps.some(({ first, next }) => first <= gap.first && gap.next <= next) === true;
}
