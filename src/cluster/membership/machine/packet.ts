import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import { hashText } from '../../../base/hash.ts';
import { decodePart, encodePart } from './message-codec.ts';
import { readEpoch, readName, writeEpoch } from './message-fields.ts';
import { sealedMark } from './datagram-seal.ts';
import type { SwimMessage } from './messages.ts';

/**
 * Writes and reads the datagrams of the gossip protocol. Layout:
 *
 * `version: u8 | label hash: u32 | sender name: text | sender epoch: 7 bytes | parts...`
 *
 * Each part is one message: `kind: u8 | length: varint | body`. The label is the name that keeps clusters apart, and
 * the epoch identifies one run of the sender. With a cluster key, all of this is encrypted (sealed) by `DatagramSeal`,
 * whose header has `sealedMark` in place of the version, and the label hash at the same position.
 *
 * Version 0 is the *version notice*, the response of a node that cannot read the sender's version: `0 | label hash |
 * lowest u8 | highest u8`. Its format is the same in all releases.
 */

/** The sender of a datagram, as the datagram states it. */
export interface PacketHead {
  readonly version: number;
  readonly name: string;
  readonly epoch: number;
}

/** Builds datagrams, one at a time, in one buffer. */
export class PacketWriter {
  readonly #labelHash: number;
  readonly #maxBytes: number;
  readonly #writer = new ByteWriter(512);
  readonly #part = new ByteWriter(512);

  constructor(label: string, maxBytes: number) {
    this.#labelHash = hashText(label);
    this.#maxBytes = maxBytes;
  }

  /** Bytes written to the current datagram. */
  get length(): number {
    return this.#writer.length;
  }

  /** Bytes that still fit. */
  get space(): number {
    return this.#maxBytes - this.#writer.length;
  }

  /** Starts a new datagram. */
  begin(version: number, name: string, epoch: number): void {
    this.#writer.reset();
    this.#writer.u8(version);
    this.#writer.u32(this.#labelHash);
    this.#writer.text(name);
    writeEpoch(this.#writer, epoch);
  }

  /** Appends a part if it fits. Returns whether it did. */
  add(message: SwimMessage): boolean {
    this.#part.reset();
    encodePart(this.#part, message);
    return this.addBytes(this.#part.view());
  }

  /** Appends an encoded part if it fits. Returns whether it did. */
  addBytes(bytes: Uint8Array): boolean {
    if (bytes.length > this.space) return false;
    this.#writer.bytes(bytes);
    return true;
  }

  /** Returns the datagram. The bytes are valid until the next `begin`. */
  finish(): Uint8Array {
    return this.#writer.view();
  }

  /** Builds the response to a datagram with an unsupported version. */
  buildVersionNotice(wireMin: number, wireMax: number): Uint8Array {
    this.#writer.reset();
    this.#writer.u8(0);
    this.#writer.u32(this.#labelHash);
    this.#writer.u8(wireMin);
    this.#writer.u8(wireMax);
    return this.#writer.view();
  }
}

/**
 * Result of opening a datagram. `label`: it belongs to another cluster. `version`: this node cannot read its version.
 * `notice`: it is a version notice. `sealed`: it is encrypted, although this node has no key.
 */
export type PacketOpening = 'ok' | 'label' | 'version' | 'notice' | 'malformed' | 'sealed';

/**
 * Reads datagrams, one at a time. The label is checked first, so a datagram of another cluster costs only five bytes.
 */
export class PacketReader {
  readonly #labelHash: number;
  readonly #wireMin: number;
  readonly #wireMax: number;
  #bytes: Uint8Array = emptyBytes;
  #offset = 0;
  #head: PacketHead = noHead;
  #notice: readonly [number, number] = [0, 0];

  constructor(label: string, wireMin: number, wireMax: number) {
    this.#labelHash = hashText(label);
    this.#wireMin = wireMin;
    this.#wireMax = wireMax;
  }

  get head(): PacketHead {
    return this.#head;
  }

  /** Lowest and highest version of the last version notice. */
  get notice(): readonly [number, number] {
    return this.#notice;
  }

  /** Reads the header of a datagram. After `ok`, `head` is its sender and `next` returns its parts. */
  open(bytes: Uint8Array): PacketOpening {
    const reader = new ByteReader(bytes);
    const version = reader.u8();
    const labelHash = reader.u32();
    if (hasFailed(reader)) return 'malformed';
    if (labelHash !== this.#labelHash) return 'label';
    if (version === sealedMark) return 'sealed';
    if (version === 0) {
      this.#notice = [reader.u8(), reader.u8()];
      return hasFailed(reader) ? 'malformed' : 'notice';
    }
    if (version < this.#wireMin || version > this.#wireMax) return 'version';
    const name = readName(reader);
    const epoch = readEpoch(reader);
    if (hasFailed(reader)) return 'malformed';
    this.#head = { version, name, epoch };
    this.#bytes = bytes;
    this.#offset = reader.offset;
    return 'ok';
  }

  /**
   * The next part, or `undefined` at the end. If the length of a part is wrong, the rest of the datagram is skipped.
   */
  next(): SwimMessage | 'unknown' | 'malformed' | undefined {
    if (this.#offset >= this.#bytes.length) return undefined;
    const frame = new ByteReader(this.#bytes, this.#offset);
    const kind = frame.u8();
    const length = frame.varint();
    if (!frame.ok || length > frame.remaining) {
      this.#offset = this.#bytes.length;
      return 'malformed';
    }
    this.#offset = frame.offset + length;
    return decodePart(kind, new ByteReader(this.#bytes, frame.offset, this.#offset));
  }
}

/**
 * Returns true if a rejected datagram appears to come from a scalebus node with another label or key, rather than from
 * a port scanner or health check.
 */
export function isFromNode(bytes: Uint8Array): boolean {
  const reader = new ByteReader(bytes);
  const version = reader.u8();
  // Skip the label hash.
  reader.u32();
  if (version === sealedMark) return bytes.length > sealedBytesMin;
  readName(reader);
  readEpoch(reader);
  return reader.ok && version > 0 && version < sealedMark;
}

/** Length of an encrypted datagram without content. */
const sealedBytesMin = 45;

const noHead: PacketHead = { version: 0, name: '', epoch: 0 };

// A function, because `ok` changes with every read, and the compiler would keep its narrowing of the getter.
function hasFailed(reader: ByteReader): boolean {
  return !reader.ok;
}
