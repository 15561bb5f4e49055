import { converted, bytes, either, secret } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { textToBytes } from '../../base/text.ts';

/** Provides SHA-256, with which a string key is converted to 32 bytes. */
export interface KeySources {
  readonly hash: (bytes: Uint8Array) => Uint8Array;
}

/** The key of a cluster or an account. */
export const keyField = converted(
  either([secret({ min: 0 }), bytes()], { expected: 'a string, or 32 bytes' }),
  (key) => {
    const isText = typeof key === 'string';
    if (isText ? key.length >= 16 : key.length === 32) return key;
    throw new Error(
      `give 32 bytes, or a string of at least 16 characters, not ${key.length} ${isText ? 'characters' : 'bytes'}`,
    );
  },
);

/**
 * Validates a configured key and converts it to 32 bytes. Throws `invalid-options`, with a message that never contains
 * the key.
 */
export function resolveKey(configuredKey: string | Uint8Array, { hash }: KeySources, option = 'key'): Uint8Array {
  const key = read(keyField, configuredKey, { ownerName: option, path: [option] });
  return typeof key === 'string' ? hash(textToBytes(key)) : key;
}
