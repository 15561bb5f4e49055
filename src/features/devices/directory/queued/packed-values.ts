/**
 * Keeps large device records cheap to read. A record has the device's queued commands (`kept`) and their outcomes
 * (`ended`). Their inputs and replies can amount to 700,000 objects, and most readers need none of them. So they are
 * cut out of the MessagePack of a large record before it is decoded, and spliced back in after it is encoded. The
 * stored bytes stay the same.
 */
import { ByteWriter } from '../../../../base/bytes.ts';
import { MsgpackCursor } from '../../../../io/codec/msgpack-cursor.ts';
import { plainByte } from '../../../../io/codec/msgpack-forms.ts';

/** An input or reply that is still encoded. `DirectoryWire.unpack` decodes it. */
export class PackedValue {
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Returns the bytes with the format prefix that the codec expects. */
  toMessage(): Uint8Array {
    const message = new Uint8Array(1 + this.bytes.length);
    message[0] = plainByte;
    message.set(this.bytes, 1);
    return message;
  }
}

/**
 * Replaces each input and reply in an encoded record of the plain format. `location` identifies the value, such as
 * `kept 0` or `ended 3`. Throws `invalid-value`.
 */
export function replaceValues(
  body: Uint8Array,
  replace: (location: string, bytes: Uint8Array) => Uint8Array,
): Uint8Array {
  const cursor = new MsgpackCursor(body, 1);
  const writer = new ByteWriter();
  let copiedEnd = 0;
  for (const list of cursor.findFields(['kept', 'ended'])) {
    for (let index = 0, count = cursor.enterList(); index < count; index += 1) {
      // Skip the id that precedes an outcome.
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
