/** The first 64 primes. The fractional parts of their roots give the round constants and the initial hash value. */
const primes = Array.from({ length: 310 }, (_, index) => index + 2).filter((one, _index, all) =>
  all.every((other) => other >= one || one % other !== 0),
);
const toFraction = (root: number): number => Math.floor((root % 1) * 2 ** 32);
const roundConstants = Int32Array.from(primes, (prime) => toFraction(Math.cbrt(prime)));

function rotateRight(word: number, by: number): number {
  return (word >>> by) | (word << (32 - by));
}

/**
 * Incremental SHA-256. `crypto.subtle` can only hash a whole file in one call, and is not available on a page served
 * over plain HTTP.
 */
export class Sha256 {
  readonly #state = Int32Array.from(primes.slice(0, 8), (prime) => toFraction(Math.sqrt(prime)));
  /** Message schedule of the current block. */
  readonly #words = new Int32Array(64);
  /** Input that does not yet fill a 64-byte block. */
  #pendingBytes = new Uint8Array(0);
  #length = 0;

  add(bytes: Uint8Array): void {
    this.#length += bytes.length;
    const all = new Uint8Array(this.#pendingBytes.length + bytes.length);
    all.set(this.#pendingBytes);
    all.set(bytes, this.#pendingBytes.length);
    const [view, end] = [new DataView(all.buffer), all.length - (all.length % 64)];
    for (let start = 0; start < end; start += 64) {
      this.#expandBlock(view, start);
      this.#compress();
    }
    this.#pendingBytes = all.slice(end);
  }

  /** Returns the digest in hexadecimal. Call it only once. */
  finish(): string {
    // The padding is the byte 0x80, zeros, and the 8-byte bit length, and ends at a multiple of 64 bytes.
    const padding = new Uint8Array(((119 - this.#pendingBytes.length) % 64) + 9);
    padding[0] = 0x80;
    new DataView(padding.buffer).setBigUint64(padding.length - 8, BigInt(this.#length) * 8n);
    this.add(padding);
    return Array.from(this.#state, (word) => (word >>> 0).toString(16).padStart(8, '0')).join('');
  }

  #expandBlock(view: DataView, start: number): void {
    const words = this.#words;
    for (let at = 0; at < 16; at += 1) words[at] = view.getInt32(start + 4 * at);
    for (let at = 16; at < 64; at += 1) {
      const w15 = words[at - 15] ?? 0;
      const w2 = words[at - 2] ?? 0;
      const sigmaSum =
        (rotateRight(w15, 7) ^ rotateRight(w15, 18) ^ (w15 >>> 3)) +
        (rotateRight(w2, 17) ^ rotateRight(w2, 19) ^ (w2 >>> 10));
      words[at] = (words[at - 16] ?? 0) + (words[at - 7] ?? 0) + sigmaSum;
    }
  }

  #compress(): void {
    const words = this.#words;
    const state = this.#state;
    // The variable names are those of FIPS 180-4.
    let [a = 0, b = 0, c = 0, d = 0, e = 0, f = 0, g = 0, h = 0] = state;
    for (let at = 0; at < 64; at += 1) {
      const t1 =
        (h +
          (rotateRight(e, 6) ^ rotateRight(e, 11) ^ rotateRight(e, 25)) +
          ((e & f) ^ (~e & g)) +
          (roundConstants[at] ?? 0) +
          (words[at] ?? 0)) |
        0;
      const t2 = (rotateRight(a, 2) ^ rotateRight(a, 13) ^ rotateRight(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      h = g;
      g = f;
      f = e;
      e = (d + t1) | 0;
      d = c;
      c = b;
      b = a;
      a = (t1 + t2) | 0;
    }
    for (const [at, word] of [a, b, c, d, e, f, g, h].entries()) state[at] = (state[at] ?? 0) + word;
  }
}
