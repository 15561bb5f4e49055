/**
 * The inputs of kept commands and the answers to them can be 700,000 objects in one record, and most readers need none of them. So they are cut out
 * of the MessagePack of a large record before it is decoded, and put back after it is encoded. The stored bytes stay the same.
 */
import { assert } from '../../../../core/assert.js';
import { ByteReader, ByteWriter } from '../../../../core/bytes.js';
import { bytesToText } from '../../../../core/text.js';
import { plainByte } from '../../../../io/codec/msgpack-forms.js';

/** An input or an answer that is still encoded. `DirectoryWire.unpack` gives its value. */
export class PackedValue {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** The bytes as a codec reads them. */
  toMessage(): Uint8Array {
    const message = new Uint8Array(1 + this.bytes.length);
    message[0] = plainByte;
    message.set(this.bytes, 1);
    return message;
  }
}

/** Replaces each input and answer in an encoded record of the plain form. `place` is like `kept 0` or `ended 3`. */
export function replaceValues(body: Uint8Array, replace: (place: string, bytes: Uint8Array) => Uint8Array): Uint8Array {
  const reader = new ByteReader(body, 1);
  const writer = new ByteWriter();
  let copiedEnd = 0;
  for (const list of findFields(reader, body, ['kept', 'ended'])) {
    for (let index = 0, count = enter(reader); index < count; index += 1) {
      // An outcome comes after its id.
      if (list === 'ended') skip(reader, enter(reader) - 1);
      for (const _ of findFields(reader, body, ['input', 'output'])) {
        const start = reader.offset;
        skip(reader, 1);
        writer.bytes(body.subarray(copiedEnd, start));
        copiedEnd = reader.offset;
        writer.bytes(replace(`${list} ${index}`, body.subarray(start, copiedEnd)));
      }
    }
  }
  if (copiedEnd === 0) return body;
  writer.bytes(body.subarray(copiedEnd));
  return writer.view();
}

/** Passes an object, and stops before the value of each of these fields. The caller MUST pass that value. Short names have one byte in front. */
function* findFields(reader: ByteReader, body: Uint8Array, names: readonly string[]): Generator<string, void> {
  for (let left = enter(reader); left > 0; left -= 2) {
    const start = reader.offset + 1;
    skip(reader, 1);
    const name = bytesToText(body.subarray(start, reader.offset));
    if (names.includes(name)) yield name;
    else skip(reader, 1);
  }
}

function skip(reader: ByteReader, values: number): void {
  for (let left = values; left > 0 && reader.ok; left -= 1) left += enter(reader);
  assert(reader.ok, 'a record is whole');
}

/** Bytes after the tokens from 0xca to 0xd8: numbers, and extensions of a fixed size. */
const fixedBytes = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17];
/** The extension for a `Set`, whose items follow as a list. */
const setType = 0x73;

/** Passes a token with its bytes, and returns the number of keys and values that it contains. */
function enter(reader: ByteReader): number {
  const token = reader.u8();
  if (token < 0x80 || token >= 0xe0) return 0;
  if (token < 0xa0) return token < 0x90 ? 2 * (token - 0x80) : token - 0x90;
  if (token >= 0xdc) return (token < 0xde ? 1 : 2) * readLength(reader, 1 + (token % 2));
  if (token === 0xd4) return Number(reader.u16() >> 8 === setType);
  if (token >= 0xd9) reader.skip(readLength(reader, token - 0xd9));
  else if (token >= 0xca) reader.skip(fixedBytes[token - 0xca] ?? 0);
  else if (token >= 0xc7) reader.skip(readLength(reader, token - 0xc7) + 1);
  else if (token >= 0xc4) reader.skip(readLength(reader, token - 0xc4));
  else if (token < 0xc0) reader.skip(token - 0xa0);
  return 0;
}

function readLength(reader: ByteReader, bytesLog: number): number {
  if (bytesLog === 0) return reader.u8();
  return bytesLog === 1 ? reader.u16() : reader.u32();
}
