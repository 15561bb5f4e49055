import type { ByteReader, ByteWriter } from '../../../base/bytes.js';
import { isWellFormed } from '../../../base/text.js';
import { readNumbers, writeNumbers } from './number-list.js';

/**
 * Writes a string losslessly. UTF-8 cannot represent a lone surrogate, so a string that has one, or that starts with
 * NUL, is written as NUL followed by four hex digits per code unit.
 */
export function writeText(writer: ByteWriter, text: string): void {
  if (isWellFormed(text) && !text.startsWith('\0')) writer.text(text);
  else writer.text(`\0${text.replaceAll(/[^]/g, (unit) => unit.charCodeAt(0).toString(16).padStart(4, '0'))}`);
}

/** Reads a string that `writeText` wrote. */
export function readText(reader: ByteReader): string {
  const text = reader.text(reader.remaining);
  if (!text.startsWith('\0')) return text;
  return text.slice(1).replaceAll(/[\da-f]{4}/g, (digits) => String.fromCharCode(Number.parseInt(digits, 16)));
}

/**
 * Writes strings with dictionary encoding: each distinct string once, and then the dictionary index of every string.
 */
export function writeTexts(writer: ByteWriter, texts: readonly string[]): void {
  if (texts.length === 0) return;
  const known = new Map<string, number>();
  const places = texts.map((text) => {
    const place = known.get(text) ?? known.size;
    if (place === known.size) known.set(text, place);
    return place;
  });
  writer.varint(known.size);
  for (const text of known.keys()) writeText(writer, text);
  writeNumbers(writer, places);
}

/** Reads `count` strings that `writeTexts` wrote. Malformed input marks the reader as failed. */
export function readTexts(reader: ByteReader, count: number): string[] {
  if (count === 0) return [];
  const known: string[] = [];
  for (let left = reader.varint(); left > 0 && reader.ok; left -= 1) known.push(readText(reader));
  return readNumbers(reader, count).map((place) => {
    const text = known[place];
    if (text === undefined) reader.fail();
    return text ?? '';
  });
}
