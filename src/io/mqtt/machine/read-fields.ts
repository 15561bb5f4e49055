import { ByteReader, emptyBytes } from '../../../base/bytes.js';
import { hashBytes } from '../../../base/hash.js';
import { bytesToText, createTextDecoder } from '../../../base/text.js';

const decoder = createTextDecoder('utf-8');

/** Reading is synchronous, so only the newest reader is in use. */
let lenientReader: ByteReader | undefined;

/**
 * Returns a reader behind the header of a packet, which has failed if the length has more bytes than it needs (1.5.5).
 *
 * @param lenient - Takes what devices get wrong without harm: long forms of lengths, bytes after the end, properties of other packets, and ill-formed
 * texts. Those have U+FFFD or NUL then, so the caller MUST check each text that it uses.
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

/** Whether a packet was read without a fault, and to its end. */
export function isComplete(reader: ByteReader): boolean {
  return reader.ok && (reader.remaining === 0 || isLenient(reader));
}

/**
 * Reads a text with its length in two bytes (MQTT 5, 1.5.4). Ill-formed UTF-8 and the character NUL are malformed, so `reader.ok` becomes
 * false.
 */
export function readText(reader: ByteReader): string {
  return bytesToStrictText(reader.bytes(reader.u16()), reader);
}

/** ASCII topics of recent messages, by a hash of their bytes. A text that was used before is faster in every later look-up. */
const recentTopics: string[] = Array.from({ length: 4096 }, () => '');

/** Like `readText`, for the topic of a message. */
export function readTopic(reader: ByteReader): string {
  const bytes = reader.bytes(reader.u16());
  const place = hashBytes(bytes) & (recentTopics.length - 1);
  const recent = recentTopics[place] ?? '';
  if (recent.length === bytes.length) {
    let index = 0;
    while (index < bytes.length && recent.charCodeAt(index) === bytes[index]) index += 1;
    if (index === bytes.length) return recent;
  }
  const topic = bytesToStrictText(bytes, reader);
  if (topic.length === bytes.length && topic.length <= 128 && !/[\0\ufffd]/.test(topic)) recentTopics[place] = topic;
  return topic;
}

function bytesToStrictText(bytes: Uint8Array, reader: ByteReader): string {
  if (bytes.length > joinedTextBytes && bytes.length <= shortTextBytes && isPlainAscii(bytes)) {
    return String(Reflect.apply(String.fromCharCode, undefined, bytes));
  }
  if (bytes.length <= joinedTextBytes) {
    let text = '';
    let index = 0;
    for (; index < bytes.length; index += 1) {
      const code = bytes[index] ?? 0;
      if (code === 0 || code > 0x7f) break;
      text += String.fromCharCode(code);
    }
    if (index === bytes.length) return text;
  }
  if (isLenient(reader)) return bytesToText(bytes);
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

/** Shorter texts are faster to read without the decoder. */
const shortTextBytes = 40;
/** V8 keeps a longer text that grows by characters as a chain, with 32 bytes for each of them. */
const joinedTextBytes = 12;

function isPlainAscii(bytes: Uint8Array): boolean {
  for (let index = 0; index < bytes.length; index += 1) {
    const code = bytes[index] ?? 0;
    if (code === 0 || code > 0x7f) return false;
  }
  return true;
}

/** Whether everything so far could be read. Reading changes that, which TypeScript cannot see. */
export function isIntact(reader: ByteReader): boolean {
  return reader.ok;
}

/** Whether bytes are well-formed UTF-8. */
export function isText(bytes: Uint8Array): boolean {
  try {
    decoder.decode(bytes);
    return true;
  } catch {
    return false;
  }
}

/** Reads bytes with their length in two bytes, and copies them. */
export function readBinary(reader: ByteReader): Uint8Array {
  const length = reader.u16();
  return length === 0 ? emptyBytes : reader.bytes(length).slice();
}

/** Reads a Variable Byte Integer (1.5.5): at most four bytes, and no more of them than the number needs. */
export function readVariable(reader: ByteReader): number {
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
