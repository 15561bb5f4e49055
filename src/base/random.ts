import { must } from './assert.ts';

/**
 * The only source of random numbers. The same seed gives the same sequence on every machine. Not for secrets: see
 * `secrets.ts`.
 */
export interface Random {
  /** An integer in [0, bound). `bound` is at least 1 and at most 2^32. */
  below(bound: number): number;
  /**
   * Derives an independent generator for one purpose, so that drawing more numbers for one purpose never changes the
   * sequence of another. Equal purposes give equal generators.
   */
  fork(purpose: string): Random;
}

/** mulberry32: small, fast, and good enough to choose peers and simulate faults. Not for secrets. */
export class SeededRandom implements Random {
  readonly #seed: number;
  #state: number;

  constructor(seed: number) {
    this.#seed = seed >>> 0;
    this.#state = this.#seed;
  }

  below(bound: number): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 15), mixed | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    // Multiply and shift instead of modulo: no division, and a bias of at most bound / 2^32.
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000) * bound);
  }

  fork(purpose: string): Random {
    let seed = (this.#seed ^ 0x9e3779b9) >>> 0;
    for (let index = 0; index < purpose.length; index += 1) {
      seed = Math.imul(seed ^ purpose.charCodeAt(index), 0x01000193) >>> 0;
    }
    return new SeededRandom(seed);
  }
}

/** A number in [0, 1). */
export function drawUnit(random: Pick<Random, 'below'>): number {
  return random.below(0x1_0000_0000) / 0x1_0000_0000;
}

/** One element, each with the same probability; `undefined` for an empty list. */
export function findRandom<T>(random: Random, items: readonly T[]): T | undefined {
  return items.length === 0 ? undefined : items[random.below(items.length)];
}

/** Like `findRandom`, for a list that is never empty. */
export function pickRandom<T>(random: Random, items: readonly T[]): T {
  return must(findRandom(random, items), 'something to choose');
}

/** Shuffles in place (Fisher-Yates, Durstenfeld's form). */
export function shuffle(random: Random, items: unknown[]): void {
  for (let index = items.length - 1; index > 0; index -= 1) {
    const other = random.below(index + 1);
    const swapped = items[index];
    items[index] = items[other];
    items[other] = swapped;
  }
}

/**
 * Returns `baseMs` plus or minus a random fraction of itself, up to `share` (0 to 1), so that many nodes do not act at
 * the same time.
 */
export function jitterMs(random: Random, baseMs: number, share: number): number {
  return baseMs * (1 + (drawUnit(random) * 2 - 1) * share);
}

const forkCounts = new WeakMap<Random, number>();

/**
 * Like `fork`, but each call returns a different generator. For components that exist several times on a node and need
 * distinct ids.
 */
export function forkNext(random: Random, purpose: string): Random {
  const count = forkCounts.get(random) ?? 0;
  forkCounts.set(random, count + 1);
  return random.fork(`${purpose} ${count}`);
}
