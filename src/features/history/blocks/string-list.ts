import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { isWellFormed } from '../../../base/text.ts';
import { readNumbers, writeNumbers } from './number-list.ts';

/**
 * Writes a string losslessly. UTF-8 cannot represent a lone surrogate, so a string that has one, or that starts with
 * NUL, is written as NUL followed by four hex digits per code unit.
 */
export function writeString(writer: ByteWriter, text: string): void {
  if (isWellFormed(text) && !text.startsWith('\0')) writer.text(text);
  else writer.text(`\0${text.replaceAll(/[^]/g, (unit) => unit.charCodeAt(0).toString(16).padStart(4, '0'))}`);
}

/** Reads a string that `writeString` wrote. */
export function readString(reader: ByteReader): string {
  const text = reader.text(reader.remaining);
  if (!text.startsWith('\0')) return text;
  return text.slice(1).replaceAll(/[\da-f]{4}/g, (digits) => String.fromCharCode(Number.parseInt(digits, 16)));
}

/**
 * Writes strings with dictionary encoding: each distinct string once, and then the dictionary index of every string.
 */
export function writeStrings(writer: ByteWriter, strings: readonly string[]): void {
  if (strings.length === 0) return;
  const dictionary = new Map<string, number>();
  const indexes = strings.map((text) => {
    const index = dictionary.get(text) ?? dictionary.size;
    if (index === dictionary.size) dictionary.set(text, index);
    return index;
  });
  writer.varint(dictionary.size);
  for (const text of dictionary.keys()) writeString(writer, text);
  writeNumbers(writer, indexes);
}

/** Reads `count` strings that `writeStrings` wrote. Malformed input marks the reader as failed. */
export function readStrings(reader: ByteReader, count: number): string[] {
  if (count === 0) return [];
  const dictionary: string[] = [];
  for (let left = reader.varint(); left > 0 && reader.ok; left -= 1) dictionary.push(readString(reader));
  return readNumbers(reader, count).map((index) => {
    const text = dictionary[index];
    if (text === undefined) reader.fail();
    return text ?? '';
  });
}
