import type { ByteWriter } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Codec, LaneCodec, LaneDecoder, LaneEncoder } from './api.ts';

/**
 * Layers a codec that a program has chosen over the base codec, which every node has. Events between two nodes that
 * both have the chosen codec use it, and everything else uses the base. Nodes learn this from their capabilities, a
 * list of names that they exchange when they connect. The first byte of a value identifies its codec, so a new codec
 * can be rolled out one node at a time.
 */
export function layerCodec(base: LaneCodec, chosen: Codec): LaneCodec {
  const capability = `values:${chosen.name}`;
  return {
    name: base.name,
    capabilities: [...base.capabilities, capability],
    // Requests may go to nodes, and to programs such as the command line, that do not have the chosen codec.
    encode: (value) => base.encode(value),
    decode: (bytes) => (bytes[0] === layeredByte ? decodeWith(chosen, bytes.subarray(1)) : base.decode(bytes)),
    createEncoder: (capabilities) =>
      capabilities.has(capability) ? new LayeredEncoder(chosen) : base.createEncoder(capabilities),
    createDecoder: (heapBytesMax) => new LayeredDecoder(chosen, base.createDecoder(heapBytesMax)),
  };
}

/** First byte of a value of the chosen codec. Values of the base begin with 0 to 3. */
const layeredByte = 0x7f;

/**
 * Encoder for the chosen codec. Each value is self-contained, so there are no definitions (such as lists of field
 * names) to send ahead of it.
 */
class LayeredEncoder implements LaneEncoder {
  readonly definitionCount = 0;
  readonly needed = 0;
  readonly #codec: Codec;

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  definition(index: number): Uint8Array {
    throw new ClusterError('internal', `${this.#codec.name} has no definition ${index}`);
  }

  encode(value: unknown): Uint8Array {
    const body = encodeWith(this.#codec, value);
    const bytes = new Uint8Array(body.length + 1);
    bytes[0] = layeredByte;
    bytes.set(body, 1);
    return bytes;
  }

  encodeInto(value: unknown, writer: ByteWriter): void {
    const body = encodeWith(this.#codec, value);
    writer.u8(layeredByte);
    writer.bytes(body);
  }
}

class LayeredDecoder implements LaneDecoder {
  readonly #codec: Codec;
  readonly #base: LaneDecoder;

  constructor(codec: Codec, base: LaneDecoder) {
    this.#codec = codec;
    this.#base = base;
  }

  get definitionCount(): number {
    return this.#base.definitionCount;
  }

  define(bytes: Uint8Array): boolean {
    return this.#base.define(bytes);
  }

  decode(bytes: Uint8Array, start: number, end: number): unknown {
    if (start >= end || bytes[start] !== layeredByte) return this.#base.decode(bytes, start, end);
    return decodeWith(this.#codec, bytes.subarray(start + 1, end));
  }
}

/** The chosen codec is user code: whatever it throws becomes `invalid-value`. */
function encodeWith(codec: Codec, value: unknown): Uint8Array {
  try {
    return codec.encode(value);
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}

function decodeWith(codec: Codec, bytes: Uint8Array): unknown {
  try {
    return codec.decode(bytes);
  } catch (error) {
    throw ClusterError.from(error, 'invalid-value');
  }
}
