/**
 * Unpredictable random bytes, and keyed hashes. The simulator provides a seeded implementation, `io/nodejs/` the real
 * one.
 */
export interface Secrets {
  randomBytes(length: number): Uint8Array;
  /** Returns the HMAC-SHA-256 (RFC 2104), 32 bytes. */
  hmac(key: Uint8Array, message: Uint8Array): Uint8Array;
  /** Compares in constant time, so that the duration does not show where the bytes differ. */
  isEqual(left: Uint8Array, right: Uint8Array): boolean;
}

/** Authenticated encryption: AES-256-GCM (NIST SP 800-38D) in production. */
export interface Cipher {
  /** Bytes that `seal` adds: nonce and tag. */
  readonly overheadBytes: number;
  /** Encrypts with a 32-byte key. `associated` is authenticated but not included in the result. */
  seal(key: Uint8Array, plain: Uint8Array, associated: Uint8Array): Uint8Array;
  /** Decrypts. Returns `undefined` if key, bytes or `associated` are wrong. MUST NOT throw. */
  open(key: Uint8Array, sealed: Uint8Array, associated: Uint8Array): Uint8Array | undefined;
}

/** Cost parameters of scrypt (RFC 7914). Its `N` is 2 to the power of `ln`. */
export interface ScryptCost {
  readonly ln: number;
  readonly r: number;
  readonly p: number;
}

/** Derives 32 bytes from a password. The production implementation runs on another thread. */
export type Scrypt = (password: Uint8Array, salt: Uint8Array, cost: ScryptCost) => Promise<Uint8Array>;
