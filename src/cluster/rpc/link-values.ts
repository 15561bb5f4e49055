import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import { partsBytesMax } from '../../base/limits.ts';
import { type Codec, type LaneCodec, type LaneDecoder, type LaneEncoder, lentBytesMax } from '../../io/codec/api.ts';
import { isSelfContained } from '../../io/codec/msgpack-forms.ts';
import { type Link, streamErrorCodes, type StreamFault, type StreamSink } from '../link/api.ts';
import { sharedBytesMax } from './byte-block.ts';
import { flagDefinitions } from './call-metadata.ts';
import { InputCopies } from './input-copies.ts';

/**
 * Provides the codec for the inputs and results of calls on each link (the connection to one peer).
 *
 * A `LaneCodec` is a codec that shortens values: what repeats, such as field names, is sent once as a *definition*, and
 * later values refer to it by number. Calls cannot carry definitions themselves, because a call may be overtaken,
 * cancelled before it is sent, or retried on another link. So each side sends its definitions in separate requests, and
 * uses only those that the peer has confirmed on this link. Until then, and for peers that reject definitions, values
 * are self-contained. A new link starts without definitions.
 */
export class LinkCodecs {
  readonly #codec: Codec;
  readonly #dictionaryCodec: LaneCodec | undefined;
  /** Encoder shared by the links whose peer has all capabilities of the codec. */
  readonly #fullEncoder: LaneEncoder | undefined;
  /** Encoder without optional capabilities, shared by all other links. */
  readonly #basicEncoder: LaneEncoder | undefined;
  readonly #byLink = new WeakMap<Link, LinkCodec>();
  /** The last link that `codecFor` was called with. Its codec is cached in `#lastCodec`. */
  #lastLink: Link | undefined;
  #lastCodec: Codec | undefined;

  constructor(codec: Codec) {
    this.#codec = codec;
    this.#dictionaryCodec = isLaneCodec(codec) ? codec : undefined;
    this.#fullEncoder = this.#dictionaryCodec?.createEncoder(new Set(this.#dictionaryCodec.capabilities));
    this.#basicEncoder = this.#dictionaryCodec?.createEncoder(new Set());
  }

  /**
   * Returns the codec for a call on a link. `codec` is that of the method. It is returned unchanged if it is not the
   * node's default codec, as for a raw method, or if the peer uses a stock RSocket library, which cannot read
   * definitions.
   */
  codecFor(link: Link, codec: Codec): Codec {
    if (codec !== this.#codec || this.#dictionaryCodec === undefined || link.peer.role === 'stock') return codec;
    if (link === this.#lastLink && this.#lastCodec !== undefined) return this.#lastCodec;
    this.#lastLink = link;
    this.#lastCodec = this.#find(link, this.#dictionaryCodec);
    return this.#lastCodec;
  }

  /** Adds definitions of the peer. Returns false when they are malformed or too many. */
  define(link: Link, payload: PayloadView): boolean {
    if (this.#dictionaryCodec === undefined || link.peer.role === 'stock') return false;
    return this.#find(link, this.#dictionaryCodec).define(
      new ByteReader(payload.bytes, payload.dataStart, payload.dataEnd),
    );
  }

  #find(link: Link, dictionaryCodec: LaneCodec): LinkCodec {
    const existing = this.#byLink.get(link);
    if (existing !== undefined) return existing;
    const readsAll = dictionaryCodec.capabilities.every((capability) => link.peer.capabilities.has(capability));
    const encoder = (readsAll ? this.#fullEncoder : this.#basicEncoder) ?? dictionaryCodec.createEncoder(new Set());
    // A peer that logged in with an account is not fully trusted, so the parts of its values are limited.
    const heapBytesMax = link.peer.account === undefined ? undefined : partsBytesMax;
    const codec = new LinkCodec(link, dictionaryCodec, encoder, heapBytesMax);
    this.#byLink.set(link, codec);
    return codec;
  }
}

/**
 * The codec for calls on one link, in both directions. It is also the listener (`StreamSink`) for the response to the
 * request that sends definitions, of which at most one is in flight.
 */
export class LinkCodec implements Codec, StreamSink {
  readonly name: string;
  readonly #link: Link;
  readonly #dictionaryCodec: LaneCodec;
  readonly #encoder: LaneEncoder;
  readonly #decoder: LaneDecoder;
  /** Number of our definitions that the peer has confirmed. */
  #confirmedCount = 0;
  /** The value that `#confirmedCount` gets when the request in flight succeeds. 0 if there is none. */
  #offeredCount = 0;
  /** Number of failed definition requests. From `failuresMax` on, all values are self-contained. */
  #failures = 0;
  /**
   * How many more values are encoded into the encoder's reusable buffer. That buffer is used only for a while after a
   * value of pooled size, because encoding only short values is faster without it.
   */
  #reusedBufferValuesLeft = 0;

  constructor(link: Link, dictionaryCodec: LaneCodec, encoder: LaneEncoder, heapBytesMax?: number) {
    this.name = dictionaryCodec.name;
    this.#link = link;
    this.#dictionaryCodec = dictionaryCodec;
    this.#encoder = encoder;
    this.#decoder = dictionaryCodec.createDecoder(heapBytesMax);
  }

  encode(value: unknown): Uint8Array {
    const usesReusedBuffer = this.#reusedBufferValuesLeft > 0;
    const bytes = this.#encode(value, usesReusedBuffer);
    // The next value may overwrite a result of up to `lentBytesMax` in the reusable buffer, so it must be copied. A
    // result of pooled size is copied even if it is not in that buffer, because `release` will return it to the pool,
    // which accepts only its own buffers.
    return isPooledSize(bytes) || (usesReusedBuffer && bytes.length <= sharedBytesMax) ? bufferPool.copy(bytes) : bytes;
  }

  /** Like `encode`, but the next call may overwrite a result of up to `lentBytesMax`. */
  encodeWithoutCopy(value: unknown): Uint8Array {
    return this.#encode(value, this.#reusedBufferValuesLeft > 0);
  }

  /** Returns a result of `encode` to the pool, at most once. Nothing may read it afterwards. */
  release(bytes: Uint8Array): void {
    if (isPooledSize(bytes)) bufferPool.release(bytes);
  }

  #encode(value: unknown, usesReusedBuffer: boolean): Uint8Array {
    if (this.#failures >= failuresMax) return this.#dictionaryCodec.encode(value);
    const encoder = this.#encoder;
    const bytes =
      usesReusedBuffer && encoder.encodeLent !== undefined ? encoder.encodeLent(value) : encoder.encode(value);
    if (isPooledSize(bytes)) this.#reusedBufferValuesLeft = reusedBufferValueCount;
    else if (usesReusedBuffer) this.#reusedBufferValuesLeft -= 1;
    // If the peer has not confirmed all definitions that these bytes refer to, send the missing ones, and meanwhile
    // encode the value again without definitions.
    if (encoder.needed <= this.#confirmedCount) return bytes;
    if (this.#offeredCount === 0) this.#sendDefinitions();
    return this.#dictionaryCodec.encode(value);
  }

  decode(bytes: Uint8Array): unknown {
    return this.decodeRange(bytes, 0, bytes.length);
  }

  /** Decodes the value from `start` to `end`. */
  decodeRange(bytes: Uint8Array, start: number, end: number): unknown {
    const value = this.#decoder.decode(bytes, start, end);
    // The decoder lets short byte arrays share a block. The values of calls must have their own memory.
    const isView = value instanceof Uint8Array && value.length < value.buffer.byteLength;
    // `slice` of a Buffer would not copy.
    return isView ? Uint8Array.prototype.slice.call(value) : value;
  }

  /**
   * Re-encodes a result of `encode` without references to definitions, so that any link can carry it. It starts from
   * the bytes, because the program may have mutated the value since.
   */
  toSelfContained(bytes: Uint8Array): Uint8Array {
    if (isSelfContained(bytes)) return bytes;
    const decoder = this.#dictionaryCodec.createDecoder();
    for (let index = 0; index < this.#encoder.definitionCount; index += 1) {
      decoder.define(this.#encoder.definition(index));
    }
    return this.#dictionaryCodec.encode(decoder.decode(bytes, 0, bytes.length));
  }

  /**
   * Adds definitions of the peer: the number of the first, followed by one block for each. Returns false if they are
   * malformed or too many.
   */
  define(reader: ByteReader): boolean {
    const from = reader.varint();
    for (let index = from; reader.remaining > 0; index += 1) {
      const definition = reader.block(reader.remaining);
      const { definitionCount } = this.#decoder;
      // Skip known definitions. They are resent if the response was lost.
      if (index < definitionCount) continue;
      if (index > definitionCount || !this.#decoder.define(definition)) return false;
    }
    return reader.ok;
  }

  onNext(): void {
    // Only the end of the response matters.
  }

  onComplete(): void {
    this.#confirmedCount = Math.max(this.#confirmedCount, this.#offeredCount);
    this.#offeredCount = 0;
  }

  onFail(error: StreamFault): void {
    this.#offeredCount = 0;
    const isRefused = error.kind === 'remote' && error.code === streamErrorCodes.invalid;
    this.#failures = isRefused ? failuresMax : this.#failures + 1;
  }

  onCredit(): void {
    // Nothing is sent after the request.
  }

  onCancel(): void {
    // Nothing is sent after the request.
  }

  /** Sends the definitions that the peer has not confirmed. When the link is full, the next value retries. */
  #sendDefinitions(): void {
    const writer = new ByteWriter(1024);
    writer.varint(this.#confirmedCount);
    const { definitionCount } = this.#encoder;
    for (let index = this.#confirmedCount; index < definitionCount; index += 1) {
      writer.block(this.#encoder.definition(index));
    }
    this.#offeredCount = definitionCount;
    const opened = this.#link.open(
      {
        kind: 'rpc',
        interaction: 'response',
        metadata: Uint8Array.of(this.#link.peer.wireVersion, flagDefinitions),
        data: writer.take(),
        credit: 1,
      },
      this,
    );
    // A string is the reason why the link refused the request.
    if (typeof opened === 'string') this.#offeredCount = 0;
  }
}

/**
 * True for the sizes whose buffers are pooled. Values of up to `sharedBytesMax` are cut from a shared block of memory
 * instead. Values above `lentBytesMax` are sent by reference and not copied by the link, so their buffers cannot be
 * reused.
 */
function isPooledSize({ length }: Uint8Array): boolean {
  return length > sharedBytesMax && length <= lentBytesMax;
}

/**
 * Number of values that use the reusable buffer after one of pooled size, since similar values are likely to follow.
 */
const reusedBufferValueCount = 16;

/** Buffer pool. All links share it, so that idle memory does not grow with their number. */
const bufferPool = new InputCopies();

/**
 * Number of failed requests after which no more definitions are sent. An `invalid` response reaches the limit
 * immediately.
 */
const failuresMax = 8;

/** Length of the metadata of a definitions request: version and flags. */
const definitionsHeadBytes = 2;

/** Returns true if another node's request carries definitions rather than a call. */
export function isDefinitionsRequest(payload: PayloadView): boolean {
  return (
    payload.metadataLength === definitionsHeadBytes && payload.bytes[payload.metadataStart + 1] === flagDefinitions
  );
}

function isLaneCodec(codec: Codec): codec is LaneCodec {
  return 'createEncoder' in codec && 'createDecoder' in codec;
}
