import { emptyBytes } from '../../base/bytes.ts';
import type { Codec } from '../../io/codec/api.ts';

/** Adapts a codec for peers that are not nodes: `undefined` is sent as zero bytes. */
export function toForeignCodec(codec: Codec): Codec {
  return {
    name: codec.name,
    encode: (value) => (value === undefined ? emptyBytes : codec.encode(value)),
    decode: (bytes) => (bytes.length === 0 ? undefined : codec.decode(bytes)),
  };
}
