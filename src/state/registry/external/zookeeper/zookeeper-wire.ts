/** The subset of ZooKeeper's binary client protocol that the registry's ZooKeeper backend needs. */
import { ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { bytesToText, textToBytes } from '../../../../base/text.ts';

/** A field of a ZooKeeper record: a 32-bit integer, a one-byte boolean, or a length-prefixed string or byte array. */
export type Field = number | boolean | string | Uint8Array;

/** The code of an operation and its fields. */
export type Operation = readonly [code: number, ...fields: Field[]];

/** Opcodes of the operations that the registry uses. */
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

/** Encodes fields as one length-prefixed packet. */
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

/**
 * Combines several operations into one atomic `multi`. Each is preceded by a header of opcode, done flag and error
 * code, and the header `-1, true, -1` ends the list.
 */
export function multi(parts: readonly Operation[]): Operation {
  return [operations.multi, ...parts.flatMap(([code, ...fields]) => [code, false, -1, ...fields]), -1, true, -1];
}

/**
 * Reads the result code of a `multi`. If it failed, each part has an error code, and the first nonzero one is the
 * cause.
 */
export function readMultiResult(reader: ByteReader): number {
  // Each part has a header of opcode, done flag and error code. Opcode -1 without the done flag marks an error result,
  // whose code follows the header.
  while (readInt(reader) === -1 && reader.u8() === 0) {
    reader.skip(4);
    const code = readInt(reader);
    if (code !== results.ok) return code;
  }
  return results.ok;
}

/** Reads a signed 32-bit integer. */
export function readInt(reader: ByteReader): number {
  return reader.u32() | 0;
}

/** Reads length-prefixed bytes. Throws RangeError if they are truncated. */
export function readBytes(reader: ByteReader): Uint8Array {
  const bytes = reader.bytes(Math.max(0, readInt(reader)));
  if (!reader.ok) throw new RangeError('the answer of ZooKeeper is malformed');
  return bytes;
}

/** Reads a list of strings. Throws RangeError if it is truncated. */
export function readStrings(reader: ByteReader): string[] {
  const strings = [];
  for (let remaining = readInt(reader); remaining > 0; remaining -= 1) strings.push(bytesToText(readBytes(reader)));
  return strings;
}

/** Splits a byte stream into length-prefixed packets. */
export class PacketSplitter {
  readonly #buffer = new ByteWriter();

  /** Returns the packets that `bytes` completes. Throws RangeError for a length that no ZooKeeper server sends. */
  add(bytes: Uint8Array): ByteReader[] {
    this.#buffer.bytes(bytes);
    let remaining = this.#buffer.view();
    const packets = [];
    while (remaining.length >= 4) {
      const end = 4 + new ByteReader(remaining).u32();
      if (end > packetBytesMax) throw new RangeError('this is not a ZooKeeper server, or it needs TLS');
      if (end > remaining.length) break;
      packets.push(new ByteReader(remaining.slice(4, end)));
      remaining = remaining.subarray(end);
    }
    if (packets.length === 0) return packets;
    this.#buffer.reset();
    this.#buffer.bytes(remaining.slice());
    return packets;
  }
}
