import { ClusterError } from '../../core/errors.js';
import { textToBytes } from '../../core/text.js';

/** Makes a key of what a program gave. Throws `invalid-options`, and never shows the key. */
export function resolveKey(
  key: string | Uint8Array,
  { hash }: { readonly hash: (bytes: Uint8Array) => Uint8Array },
  option = 'key',
): Uint8Array {
  const refuse = (given: string): never => {
    const text = `option ${option} is ${given}: give 32 bytes, or a text of at least 16 characters`;
    throw new ClusterError('invalid-options', text);
  };
  if (typeof key === 'string') {
    return key.length < 16 ? refuse(`"a text of ${key.length} characters"`) : hash(textToBytes(key));
  }
  const given: unknown = key;
  if (!(given instanceof Uint8Array)) return refuse(`"${typeof given}"`);
  return key.length === 32 ? key : refuse(`"${key.length} bytes"`);
}

/** Checks the option `acceptedKeys`. */
export function resolveAcceptedKeys(
  given: readonly (string | Uint8Array)[] | undefined,
  key: Uint8Array | undefined,
  sources: Parameters<typeof resolveKey>[1],
): readonly Uint8Array[] {
  if (given === undefined) return [];
  if (given.length <= (key === undefined ? 0 : 2)) return given.map((one) => resolveKey(one, sources));
  throw new ClusterError('invalid-options', 'option acceptedKeys needs the option key, and a list of at most 2 keys');
}
