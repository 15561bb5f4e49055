import { assert } from '../../../base/assert.ts';
import { sameBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';

/**
 * The keys of a cluster. Datagrams are encrypted with the first and decrypted with any. To change the key without
 * downtime, `install` the new one on every node, then `use` it on every node, then `remove` the old one on every
 * node. There may be any time between the steps.
 */
export class KeyRing {
  #keys: readonly Uint8Array[];
  #version = 0;

  /** Takes keys of 32 bytes, with the encryption key first. Throws `invalid-options`. */
  constructor(keys: readonly Uint8Array[]) {
    if (keys.length === 0 || keys.length > keysMax) {
      throw new ClusterError('invalid-options', `${keys.length} keys; give 1 to ${keysMax}`);
    }
    this.#keys = keys.map(checkKey);
  }

  /** All keys, with the encryption key first. */
  get keys(): readonly Uint8Array[] {
    return this.#keys;
  }

  /** The key to encrypt with. */
  get first(): Uint8Array {
    const [first] = this.#keys;
    assert(first !== undefined, 'a ring with a key');
    return first;
  }

  /** Counter that increases with each change of the keys. */
  get version(): number {
    return this.#version;
  }

  /** Accepts datagrams under this key from now on. Throws `overloaded` if there are too many keys. */
  install(key: Uint8Array): void {
    if (this.#has(key)) return;
    if (this.#keys.length >= keysMax) {
      throw new ClusterError('overloaded', `the ring holds ${keysMax} keys; remove one that is not used any more`);
    }
    this.#change([...this.#keys, checkKey(key)]);
  }

  /** Encrypts with this key from now on, and still accepts the others. Installs the key if it is new. */
  use(key: Uint8Array): void {
    this.install(key);
    const isChosen = (candidate: Uint8Array): boolean => sameBytes(candidate, key);
    this.#change([...this.#keys.filter(isChosen), ...this.#keys.filter((candidate) => !isChosen(candidate))]);
  }

  /** Stops accepting this key. Throws `invalid-options` for the key that is in use. */
  remove(key: Uint8Array): void {
    if (sameBytes(this.first, key)) {
      throw new ClusterError('invalid-options', 'the key that is being used cannot be removed; use another one first');
    }
    if (this.#has(key)) this.#change(this.#keys.filter((other) => !sameBytes(other, key)));
  }

  #has(key: Uint8Array): boolean {
    return this.#keys.some((other) => sameBytes(other, key));
  }

  #change(keys: readonly Uint8Array[]): void {
    this.#keys = keys;
    this.#version += 1;
  }
}

/**
 * Maximum number of keys. A rotation needs two; the rest is room for rotations that were never completed. The limit is
 * low because each key may have to be tried on a datagram.
 */
const keysMax = 8;
const keyBytes = 32;

function checkKey(key: Uint8Array): Uint8Array {
  if (key.length === keyBytes) return key.slice();
  throw new ClusterError('invalid-options', `a key of ${key.length} bytes; keys have ${keyBytes}`);
}
