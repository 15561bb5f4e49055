import type { KeyRing as ByteKeyRing } from '../cluster/membership/machine/gossip-keys.ts';

/**
 * The keys of the cluster. The first key encrypts; every key in the ring can decrypt. To change the key without an
 * interruption, `install` the new one on every node, then `use` it on every node, then `remove` the old one from every
 * node. There is no hurry between these steps. A key is 32 bytes or a string of at least 16 characters, as in
 * `createNode({ key })`. Another value throws `invalid-options`.
 */
export interface KeyRing {
  /** All keys. The first one encrypts. */
  readonly keys: readonly Uint8Array[];
  /** Accepts messages with this key from now on. Throws `overloaded` when the ring is full. */
  install(key: string | Uint8Array): void;
  /** Encrypts with this key from now on, and still accepts the others. Installs the key if it is new. */
  use(key: string | Uint8Array): void;
  /** Stops accepting this key. Throws `invalid-options` for the key that encrypts. */
  remove(key: string | Uint8Array): void;
}

/**
 * Wraps a ring of byte keys so that it also accepts strings. `toKey` converts a string in the same way as the option
 * `key`.
 */
export function acceptStringKeys(ring: ByteKeyRing, toKey: (key: string | Uint8Array) => Uint8Array): KeyRing {
  return {
    get keys() {
      return ring.keys;
    },
    install: (key) => ring.install(toKey(key)),
    use: (key) => ring.use(toKey(key)),
    remove: (key) => ring.remove(toKey(key)),
  };
}
