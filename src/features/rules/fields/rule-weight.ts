/** Heap from which one rule takes its share, or several at once. */
export interface HeapPool {
  freeBytes: number;
  /** What a person can do if it is too small. */
  readonly remedy: string;
}

/** What the rules of one text have taken from a pool. */
export class HeapShare {
  readonly pool: HeapPool;
  #bytes = 0;

  constructor(pool: HeapPool) {
    this.pool = pool;
  }

  /** Takes nothing if the pool has less. */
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

/** Estimates the heap of one rule while it is read. Each part is added before it takes its memory. */
export class RuleWeight {
  bytes = 0;
  readonly #share: HeapShare | undefined;
  readonly #refuse: Refuse;
  #isRefused = false;

  /** Without a share every rule fits. */
  constructor(share: HeapShare | undefined, refuse: Refuse) {
    this.#share = share;
    this.#refuse = refuse;
  }

  /** Returns false once the rule is too large, which it reports the first time. */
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
