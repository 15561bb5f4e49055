/**
 * Keeps the compilation of rules from exhausting the heap. A short rule file can expand to far more memory, such as
 * through patterns with alternatives. Each rule therefore reserves its estimated size from a shared pool while it is
 * parsed, and gets an ordinary file error if it does not fit.
 */

/** A heap budget from which one or more rules reserve memory. */
export interface HeapPool {
  freeBytes: number;
  /** Advice for the error message when the pool is too small. */
  readonly remedy: string;
}

/** The bytes that the rules of one document have reserved from a pool. */
export class HeapShare {
  readonly pool: HeapPool;
  #bytes = 0;

  constructor(pool: HeapPool) {
    this.pool = pool;
  }

  /** Reserves `bytes`. Returns false and reserves nothing if the pool has too few. */
  take(bytes: number): boolean {
    if (bytes > this.pool.freeBytes) return false;
    this.pool.freeBytes -= bytes;
    this.#bytes += bytes;
    return true;
  }

  release(): void {
    this.pool.freeBytes += this.#bytes;
    this.#bytes = 0;
  }
}

type Refuse = (expected: string, found: string) => void;

/** Estimates the heap usage of one rule while it is parsed. Each part must be added before its memory is allocated. */
export class RuleWeight {
  bytes = 0;
  readonly #share: HeapShare | undefined;
  readonly #refuse: Refuse;
  #isRefused = false;

  /** If `share` is undefined, there is no limit. */
  constructor(share: HeapShare | undefined, refuse: Refuse) {
    this.#share = share;
    this.#refuse = refuse;
  }

  /** Returns false once the rule is too large. The error is reported only the first time. */
  add(bytes: number): boolean {
    if (this.#isRefused) return false;
    if (this.#share?.take(bytes) === false) {
      const { freeBytes, remedy } = this.#share.pool;
      const [free, needed] = [freeBytes, bytes].map((more) => Math.max(0, Math.round((this.bytes + more) / 1000)));
      this.#refuse(`a rule that fits into ${free} kB of the heap; ${remedy}`, `${needed} kB or more`);
      this.#isRefused = true;
      return false;
    }
    this.bytes += bytes;
    return true;
  }
}
