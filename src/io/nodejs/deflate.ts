import { promisify } from 'node:util';
import { constants, deflateRaw, deflateRawSync, inflateRaw, inflateRawSync } from 'node:zlib';
import { ClusterError } from '../../base/errors.ts';
import type { Compressor } from '../codec/compressor.ts';

/** Uses the fastest compression level, which saves almost as much on slow links as the higher ones. */
const options = { level: constants.Z_BEST_SPEED };

const deflateRawAsync = promisify<Uint8Array, typeof options, Uint8Array>(deflateRaw);
const inflateRawAsync = promisify<Uint8Array, { readonly maxOutputLength: number }, Uint8Array>(inflateRaw);

/** Deflate (RFC 1951) from `node:zlib`, running on the thread pool. */
export const deflate: Compressor = {
  name: 'deflate',
  pack: (bytes) => deflateRawAsync(bytes, options),
  unpack: async (packed, maxOutputLength) => {
    try {
      return await inflateRawAsync(packed, { maxOutputLength });
    } catch (cause) {
      throw malformed(cause);
    }
  },
};

/** Synchronous deflate for simulations, in which nothing may take real time. */
export const deflateSync: Compressor = {
  name: 'deflate',
  pack: (bytes) => Promise.resolve(deflateRawSync(bytes, options)),
  unpack: async (packed, maxOutputLength) => {
    try {
      return await Promise.resolve(inflateRawSync(packed, { maxOutputLength }));
    } catch (cause) {
      throw malformed(cause);
    }
  },
};

function malformed(cause: unknown): ClusterError {
  return new ClusterError('protocol', 'packed bytes are damaged, or longer than allowed', { cause });
}
