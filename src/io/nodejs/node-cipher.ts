import { createCipheriv, createDecipheriv, randomFillSync } from 'node:crypto';
import { assert } from '../../base/assert.ts';
import type { Cipher } from '../../base/secrets.ts';

/**
 * AES-256-GCM (NIST SP 800-38D) using Node's OpenSSL. An encrypted message consists of the nonce (12 bytes), the
 * ciphertext and the tag (16 bytes). Nonces are random, so one key must not encrypt more than 2^32 messages (section
 * 8.3). The owner of the key must count them.
 */
export class NodeCipher implements Cipher {
  readonly overheadBytes: number = nonceBytes + tagBytes;
  readonly #nonces = new Uint8Array(nonceBytes * 256);
  #nonceAt: number = this.#nonces.length;

  seal(key: Uint8Array, plain: Uint8Array, associated: Uint8Array): Uint8Array {
    assert(key.length === keyBytes, `a key of ${keyBytes} bytes`);
    const nonce = this.#nextNonce();
    const cipher = createCipheriv(algorithm, key, nonce);
    cipher.setAAD(associated);
    const sealed = new Uint8Array(plain.length + this.overheadBytes);
    sealed.set(nonce);
    sealed.set(cipher.update(plain), nonceBytes);
    cipher.final();
    sealed.set(cipher.getAuthTag(), nonceBytes + plain.length);
    return sealed;
  }

  open(key: Uint8Array, sealed: Uint8Array, associated: Uint8Array): Uint8Array | undefined {
    const plainLength = sealed.length - this.overheadBytes;
    if (plainLength < 0 || key.length !== keyBytes) return undefined;
    const decipher = createDecipheriv(algorithm, key, sealed.subarray(0, nonceBytes), { authTagLength: tagBytes });
    decipher.setAAD(associated);
    decipher.setAuthTag(sealed.subarray(nonceBytes + plainLength));
    const plain = new Uint8Array(plainLength);
    plain.set(decipher.update(sealed.subarray(nonceBytes, nonceBytes + plainLength)));
    try {
      decipher.final();
    } catch {
      // OpenSSL throws if authentication fails. The decrypted bytes are discarded without being exposed.
      return undefined;
    }
    return plain;
  }

  /**
   * Returns a fresh nonce. Nonces are generated in batches of 256, because one call for random bytes takes as long as
   * encrypting a datagram.
   */
  #nextNonce(): Uint8Array {
    if (this.#nonceAt === this.#nonces.length) {
      randomFillSync(this.#nonces);
      this.#nonceAt = 0;
    }
    this.#nonceAt += nonceBytes;
    return this.#nonces.subarray(this.#nonceAt - nonceBytes, this.#nonceAt);
  }
}

const algorithm = 'aes-256-gcm';
const keyBytes = 32;
const nonceBytes = 12;
const tagBytes = 16;
