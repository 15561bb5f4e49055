/**
 * Reads the primitive fields of MQTT packets: strings, binary data and variable-length integers. A malformed field does
 * not throw, but sets `reader.ok` to false. Numbers in parentheses are sections of the MQTT 5 standard.
 */
import { ByteReader, emptyBytes } from '../../../base/bytes.ts';
import { hashBytes } from '../../../base/hash.ts';
import { bytesToText, createTextDecoder } from '../../../base/text.ts';

const decoder = createTextDecoder('utf-8');

/**
 * The most recently opened reader, if it is lenient. One variable suffices: parsing is synchronous, so only the newest
 * reader is in use.
 */
let lenientReader: ByteReader | undefined;

/**
 * Returns a reader positioned after the fixed header. In strict mode, the reader is marked as failed if the length is
 * not minimally encoded (1.5.5).
 *
 * @param lenient - Tolerates harmless mistakes of devices: non-minimal lengths, trailing bytes, properties of other
 * packet types, and ill-formed strings in properties. Topics, filters and names are always read strictly.
 */
export function openBody(bytes: Uint8Array, lenient = false): ByteReader {
  let at = 1;
  while ((bytes[at] ?? 0) >= 0x80) at += 1;
  const reader = new ByteReader(bytes, at + 1);
  lenientReader = lenient ? reader : undefined;
  if (!lenient && at > 1 && bytes[at] === 0) reader.fail();
  return reader;
}

/** Whether the reader was opened as lenient. */
export function isLenient(reader: ByteReader): boolean {
  return reader === lenientReader;
}

/** Whether the packet was read without an error and has no trailing bytes. A lenient reader allows trailing bytes. */
export function isComplete(reader: ByteReader): boolean {
  return reader.ok && (reader.remaining === 0 || isLenient(reader));
}

/**
 * Reads a string with a two-byte length prefix (MQTT 5, 1.5.4). Ill-formed UTF-8 or a NUL character sets `reader.ok`
 * to false.
 */
export function readString(reader: ByteReader): string {
  return decodeString(reader.bytes(reader.u16()), reader);
}

/** Reads the string of a property. For a lenient reader, an ill-formed one is `undefined` and no error. */
export function readPropertyString(reader: ByteReader): string | undefined {
  if (!isLenient(reader)) return readString(reader);
  const text = bytesToText(reader.bytes(reader.u16()));
  return /[\0\ufffd]/.test(text) ? undefined : text;
}

/**
 * Cache of recent ASCII topics, indexed by a hash of their bytes. Reusing the same string object makes later map
 * lookups faster.
 */
const recentTopics: string[] = Array.from({ length: 4096 }, () => '');

/** Like `readString`, but returns the cached string for a recently seen topic. */
export function readTopic(reader: ByteReader): string {
  const bytes = reader.bytes(reader.u16());
  const slot = hashBytes(bytes) & (recentTopics.length - 1);
  const recent = recentTopics[slot] ?? '';
  if (recent.length === bytes.length) {
    let index = 0;
    while (index < bytes.length && recent.charCodeAt(index) === bytes[index]) index += 1;
    if (index === bytes.length) return recent;
  }
  const topic = decodeString(bytes, reader);
  if (topic.length === bytes.length && topic.length <= 128 && !/[\0\ufffd]/.test(topic)) recentTopics[slot] = topic;
  return topic;
}

function decodeString(bytes: Uint8Array, reader: ByteReader): string {
  if (bytes.length > concatenatedBytesMax && bytes.length <= shortStringBytesMax && isPlainAscii(bytes)) {
    return String(Reflect.apply(String.fromCharCode, undefined, bytes));
  }
  if (bytes.length <= concatenatedBytesMax) {
    let text = '';
    let index = 0;
    for (; index < bytes.length; index += 1) {
      const code = bytes[index] ?? 0;
      if (code === 0 || code > 0x7f) break;
      text += String.fromCharCode(code);
    }
    if (index === bytes.length) return text;
  }
  if (bytes.includes(0)) {
    reader.fail();
    return '';
  }
  try {
    return decoder.decode(bytes);
  } catch {
    reader.fail();
    return '';
  }
}

/** ASCII strings up to this length are faster to decode without `TextDecoder`. */
const shortStringBytesMax = 40;
/**
 * Longest string that is built by appending characters. V8 would store a longer one as a rope, at 32 bytes per
 * character.
 */
const concatenatedBytesMax = 12;

function isPlainAscii(bytes: Uint8Array): boolean {
  for (let index = 0; index < bytes.length; index += 1) {
    const code = bytes[index] ?? 0;
    if (code === 0 || code > 0x7f) return false;
  }
  return true;
}

/**
 * Returns `reader.ok`. A function call prevents TypeScript from narrowing the property, which every read can change.
 */
export function isIntact(reader: ByteReader): boolean {
  return reader.ok;
}

/** Whether bytes are well-formed UTF-8. */
export function isUtf8(bytes: Uint8Array): boolean {
  try {
    decoder.decode(bytes);
    return true;
  } catch {
    return false;
  }
}

/** Reads binary data with a two-byte length prefix, and returns a copy. */
export function readBinary(reader: ByteReader): Uint8Array {
  const length = reader.u16();
  return length === 0 ? emptyBytes : reader.bytes(length).slice();
}

/**
 * Reads a Variable Byte Integer (1.5.5) of at most four bytes. Unless the reader is lenient, the encoding must be
 * minimal.
 */
export function readVariableInteger(reader: ByteReader): number {
  let value = 0;
  let scale = 1;
  for (let count = 0; count < 4; count += 1) {
    const byte = reader.u8();
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) {
      if (count > 0 && byte === 0 && !isLenient(reader)) reader.fail();
      return value;
    }
    scale *= 0x80;
  }
  reader.fail();
  return 0;
}
