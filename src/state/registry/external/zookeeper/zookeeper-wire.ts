import { ByteReader, ByteWriter } from '../../../../base/bytes.js';
import { bytesToText, textToBytes } from '../../../../base/text.js';

/** A field of a ZooKeeper record: a number of four bytes, a flag of one byte, or text or bytes after their length. */
export type Field = number | boolean | string | Uint8Array;

/** The code of an operation and its fields. */
export type Operation = readonly [code: number, ...fields: Field[]];

/** The operations that the registry uses. */
export const operations = {
  create: 1,
  delete: 2,
  getData: 4,
  setData: 5,
  getChildren: 8,
  check: 13,
  multi: 14,
  auth: 100,
} as const;

/** Result codes that callers expect. */
export const results = { ok: 0, noNode: -101, badVersion: -103, nodeExists: -110, expired: -112 } as const;

/** Matches every version of a znode. */
export const anyVersion = -1;

const packetBytesMax = 0x400_0000;

/** Writes fields as one packet, with its length. */
export function writePacket(fields: readonly Field[]): Uint8Array {
  const writer = new ByteWriter();
  writer.u32(0);
  for (const field of fields) {
    if (typeof field === 'boolean') writer.u8(Number(field));
    else if (typeof field === 'number') writer.u32(field >>> 0);
    else {
      const bytes = typeof field === 'string' ? textToBytes(field) : field;
      writer.u32(bytes.length);
      writer.bytes(bytes);
    }
  }
  const packet = writer.take();
  new DataView(packet.buffer, packet.byteOffset).setUint32(0, packet.length - 4);
  return packet;
}

/** Makes one atomic operation of several. */
export function multi(parts: readonly Operation[]): Operation {
  return [operations.multi, ...parts.flatMap(([code, ...fields]) => [code, false, -1, ...fields]), -1, true, -1];
}

/** Reads the result code of a `multi`. If it failed, each part has an error, and the first one that is not 0 is the cause. */
export function readMultiResult(reader: ByteReader): number {
  while (readInt(reader) === -1 && reader.u8() === 0) {
    reader.skip(4);
    const code = readInt(reader);
    if (code !== results.ok) return code;
  }
  return results.ok;
}

/** Reads a signed number of four bytes. */
export function readInt(reader: ByteReader): number {
  return reader.u32() | 0;
}

/** Reads bytes after their length. Throws RangeError if they are cut. */
export function readBytes(reader: ByteReader): Uint8Array {
  const bytes = reader.bytes(Math.max(0, readInt(reader)));
  if (!reader.ok) throw new RangeError('the answer of ZooKeeper is malformed');
  return bytes;
}

/** Reads a list of texts. Throws RangeError if it is cut. */
export function readTexts(reader: ByteReader): string[] {
  const texts = [];
  for (let left = readInt(reader); left > 0; left -= 1) texts.push(bytesToText(readBytes(reader)));
  return texts;
}

/** Cuts a stream of bytes into packets. */
export class PacketSplitter {
  readonly #buffer = new ByteWriter();

  /** Throws RangeError for a length that no ZooKeeper sends. */
  add(bytes: Uint8Array): ByteReader[] {
    this.#buffer.bytes(bytes);
    let rest = this.#buffer.view();
    const packets = [];
    while (rest.length >= 4) {
      const end = 4 + new ByteReader(rest).u32();
      if (end > packetBytesMax) throw new RangeError('this is not a ZooKeeper server, or it needs TLS');
      if (end > rest.length) break;
      packets.push(new ByteReader(rest.slice(4, end)));
      rest = rest.subarray(end);
    }
    if (packets.length === 0) return packets;
    this.#buffer.reset();
    this.#buffer.bytes(rest.slice());
    return packets;
  }
}
