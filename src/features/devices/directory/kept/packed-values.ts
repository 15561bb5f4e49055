/**
 * The inputs of kept commands and the answers to them can be 700,000 objects in one record, and most readers need none of them. So they are cut out
 * of the MessagePack of a large record before it is decoded, and put back after it is encoded. The stored bytes stay the same.
 */
import { ByteWriter } from '../../../../base/bytes.js';
import { MsgpackCursor } from '../../../../io/codec/msgpack-cursor.js';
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

/** Replaces each input and answer in an encoded record of the plain form. `place` is like `kept 0` or `ended 3`. Throws `invalid-value`. */
export function replaceValues(body: Uint8Array, replace: (place: string, bytes: Uint8Array) => Uint8Array): Uint8Array {
  const cursor = new MsgpackCursor(body, 1);
  const writer = new ByteWriter();
  let copiedEnd = 0;
  for (const list of cursor.findFields(['kept', 'ended'])) {
    for (let index = 0, count = cursor.enterList(); index < count; index += 1) {
      // An outcome comes after its id.
      if (list === 'ended') cursor.skip(cursor.enterList() - 1);
      for (const _ of cursor.findFields(['input', 'output'])) {
        const start = cursor.offset;
        cursor.skip();
        writer.bytes(body.subarray(copiedEnd, start));
        copiedEnd = cursor.offset;
        writer.bytes(replace(`${list} ${index}`, body.subarray(start, copiedEnd)));
      }
    }
  }
  if (copiedEnd === 0) return body;
  writer.bytes(body.subarray(copiedEnd));
  return writer.view();
}
