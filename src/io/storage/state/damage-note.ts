import { ByteReader, ByteWriter } from '../../../core/bytes.js';
import type { SequenceRange } from '../machine/recovery.js';

/** What a state store remembers of its damage, because the evidence goes when the log is cut or cleaned. */
export interface DamageNote {
  readonly isRepaired: boolean;
  /** Records that are known to be unreadable. They stay in the log until it is cleaned, and must not count as new damage. */
  readonly gaps: readonly SequenceRange[];
}

/** The table of the note. It belongs to the store itself. */
export const noteTable = '$store';

/** The key of the note. */
export const noteKey = 'damage';

/** Returns the stored form of a note. */
export function encodeDamageNote({ isRepaired, gaps }: DamageNote): Uint8Array {
  const writer = new ByteWriter(32);
  writer.varint(isRepaired ? 1 : 0);
  writer.varint(gaps.length);
  for (const { first, next } of gaps) {
    writer.varint(first);
    writer.varint(next);
  }
  return writer.view();
}

/** Reads a note. A store without one has nothing to repair. */
export function readDamageNote(bytes: Uint8Array | undefined): DamageNote {
  if (bytes === undefined) return { isRepaired: true, gaps: [] };
  const reader = new ByteReader(bytes);
  const isRepaired = reader.varint() === 1;
  const gaps = Array.from({ length: reader.varint() }, () => ({ first: reader.varint(), next: reader.varint() }));
  return { isRepaired, gaps };
}

/** Whether the note knows that these records are missing. */
export function isNoted({ gaps }: DamageNote, gap: SequenceRange): boolean {
  return gaps.some(({ first, next }) => first <= gap.first && gap.next <= next);
}
