import { ByteReader, ByteWriter } from '../../../base/bytes.js';
import type { SequenceRange } from '../machine/recovery.js';

/** What a state store remembers of its damage, because the evidence goes when the log is cut or cleaned. */
export interface DamageNote {
  /** See `StateStore.damageId`. */
  readonly id: number;
  /** Records that are known to be unreadable. They stay in the log until it is cleaned, and must not count as new damage. */
  readonly gaps: readonly SequenceRange[];
}

/** The table of the note. It belongs to the store itself. */
export const noteTable = '$store';

/** The key of the note. */
export const noteKey = 'damage';

/** Returns the stored form of a note. */
export function encodeDamageNote({ id, gaps }: DamageNote): Uint8Array {
  const writer = new ByteWriter(32);
  writer.varint(id);
  writer.varint(gaps.length);
  for (const { first, next } of gaps) {
    writer.varint(first);
    writer.varint(next);
  }
  return writer.view();
}

/** Reads a note. A store that was never damaged has none. */
export function readDamageNote(bytes: Uint8Array | undefined): DamageNote | undefined {
  if (bytes === undefined) return undefined;
  const reader = new ByteReader(bytes);
  const id = reader.varint();
  const gaps = Array.from({ length: reader.varint() }, () => ({ first: reader.varint(), next: reader.varint() }));
  return { id, gaps };
}

/** Whether the note knows that these records are missing. */
export function isNoted(note: DamageNote | undefined, gap: SequenceRange): boolean {
  return note?.gaps.some(({ first, next }) => first <= gap.first && gap.next <= next) === true;
}
