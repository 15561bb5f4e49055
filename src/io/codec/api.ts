import type { ByteWriter } from '../../base/bytes.ts';

/**
 * Encodes values as bytes and decodes them. Values are data: plain objects, arrays, strings, numbers, bigints,
 * booleans, null, undefined, Date, Map, Set and typed arrays. An implementation may accept more and says so.
 */
export interface Codec {
  /** The codec's name on the wire, as a media type: `application/msgpack`. */
  readonly name: string;
  /** Throws `invalid-value` for a value that it cannot encode. The returned bytes MUST NOT change later. */
  encode(value: unknown): Uint8Array;
  /**
   * Throws `invalid-value` for malformed bytes. It MUST bound its time and memory for any input. The bytes may change
   * after the call, so it must copy any that it retains.
   */
  decode(bytes: Uint8Array): unknown;
}

/**
 * A codec with a shorter form for lanes, which are long-lived streams between two nodes. What repeats in values, such
 * as the names of fields, is sent once as a definition, and later values refer to it by number. The encoder numbers its
 * definitions from 0, so that a value is encoded only once for all lanes.
 */
export interface LaneCodec extends Codec {
  /** Names of the newer encodings that this codec can read. Nodes exchange them when a link starts. */
  readonly capabilities: readonly string[];
  /**
   * Creates the encoder for all peers with these capabilities. It MUST NOT use an encoding that needs any other
   * capability.
   */
  createEncoder(capabilities: ReadonlySet<string>): LaneEncoder;
  /**
   * Creates the decoder for one peer, which lasts until that peer stops. It rejects a value whose objects would take
   * more than `heapBytesMax`.
   */
  createDecoder(heapBytesMax?: number): LaneDecoder;
}

/** The sending side of a `LaneCodec`. */
export interface LaneEncoder {
  /** Number of definitions so far. A lane MUST send the definitions that a value needs before the value. */
  readonly definitionCount: number;
  /** The bytes of one definition. */
  definition(index: number): Uint8Array;
  /** Number of definitions that the last encoded value needs. */
  readonly needed: number;
  /** Throws `invalid-value`. The returned bytes MUST NOT change later. */
  encode(value: unknown): Uint8Array;
  /**
   * Optional: appends the result of `encode` to `writer`, which saves one allocation per value. If it throws
   * `invalid-value`, the caller removes what was written.
   */
  encodeInto?(value: unknown, writer: ByteWriter): void;
  /** Optional: like `encode`, but avoids a copy. The next call may overwrite a result of up to `lentBytesMax` bytes. */
  encodeLent?(value: unknown): Uint8Array;
}

/**
 * Maximum size of a result that `encodeLent` may overwrite: 16 KiB plus room for the rest of a message. A link sends
 * longer payloads by reference.
 */
export const lentBytesMax = 16_896;

/** The receiving side of a `LaneCodec`. */
export interface LaneDecoder {
  readonly definitionCount: number;
  /**
   * Adds the next definition. Returns false when it is malformed or there are too many. The bytes may change after the
   * call.
   */
  define(bytes: Uint8Array): boolean;
  /** Decodes one value from `start` to `end`, under the same rules as `Codec.decode`. */
  decode(bytes: Uint8Array, start: number, end: number): unknown;
}
