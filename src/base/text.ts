/**
 * Conversion from and to UTF-8. Every JavaScript runtime has these two classes, so they are declared here and not
 * imported.
 */
declare class TextEncoder {
  encode(text: string): Uint8Array;
  encodeInto(text: string, target: Uint8Array): { read: number; written: number };
}
declare class TextDecoder {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  decode(bytes: Uint8Array): string;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Returns the UTF-8 bytes of a string. */
export function textToBytes(text: string): Uint8Array {
  return encoder.encode(text);
}

/** Writes the text into `target`, up to the last character that fits. Returns the number of bytes. */
export function textInto(text: string, target: Uint8Array): number {
  return encoder.encodeInto(text, target).written;
}

/** The number of bytes of a text in UTF-8, without encoding it. */
export function utf8Length(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    bytes += 1;
    // Each half of a surrogate pair counts for two bytes. A half without its other half becomes U+FFFD, which has
    // three.
    if (unit >= 0x800 && !isPairHalf(text, index, unit)) bytes += 1;
  }
  return bytes;
}

function isPairHalf(text: string, index: number, unit: number): boolean {
  if (unit >= 0xd800 && unit < 0xdc00) return (text.charCodeAt(index + 1) & 0xfc00) === 0xdc00;
  return unit >= 0xdc00 && unit < 0xe000 && (text.charCodeAt(index - 1) & 0xfc00) === 0xd800;
}

/**
 * False if the string has a lone surrogate. UTF-8 encoding replaces each with U+FFFD, so different strings could become
 * equal.
 */
export function isWellFormed(text: string): boolean {
  // For a short string such as a key, a loop is several times faster than the regular expression.
  let index = 0;
  while (index < text.length && index < 64 && text.charCodeAt(index) < 0xd800) index += 1;
  return index === text.length || !/\p{Surrogate}/u.test(text);
}

/**
 * Copies a string. A substring keeps its whole parent string alive in the engine, while the copy holds only its own
 * characters.
 */
export function copyText(text: string): string {
  return ` ${text}`.slice(1);
}

/** Creates a strict decoder for text files, which throws on bytes that are invalid in the encoding. */
export function createTextDecoder(encoding: 'utf-8' | 'utf-16le' | 'utf-16be'): { decode(bytes: Uint8Array): string } {
  return new TextDecoder(encoding, { fatal: true, ignoreBOM: true });
}

/** Decodes UTF-8 bytes. Never throws: invalid sequences become U+FFFD. */
export function bytesToText(bytes: Uint8Array): string {
  return decoder.decode(bytes);
}

/** Decodes a range of UTF-8 bytes. Fast for short ASCII names. */
export function sliceToText(bytes: Uint8Array, start: number, end: number): string {
  if (end - start > 24) return decoder.decode(bytes.subarray(start, end));
  let text = '';
  for (let index = start; index < end; index += 1) {
    const code = bytes[index] ?? 0;
    if (code > 0x7f) return decoder.decode(bytes.subarray(start, end));
    text += String.fromCharCode(code);
  }
  return text;
}
