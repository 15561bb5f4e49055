import { unreachable } from '../../../base/assert.js';
import type { Random } from '../../../base/random.js';
import { findRendezvous } from '../../../base/rendezvous.js';

/** An instance that can be called, as a balancer sees it. */
export interface Candidate {
  readonly node: string;
  readonly isLocal: boolean;
  /** Number of this node's calls to the instance that are still pending. */
  readonly pending: number;
  /** Moving average of the instance's response time; 0 before the first response. */
  readonly latencyMs: number;
}

/** The built-in strategies. `rendezvous` is the old name of `by-key`. */
export const strategies = [
  'local-first',
  'random',
  'round-robin',
  'least-pending',
  'lowest-latency',
  'by-key',
  'rendezvous',
] as const;

/**
 * How an instance is chosen:
 * - `local-first`: this node if it serves the method, otherwise as `least-pending`
 * - `random`: at random
 * - `round-robin`: in turn
 * - `least-pending`: of two random instances, the one with fewer open calls
 * - `lowest-latency`: the faster of two random instances
 * - `by-key`: the same node for the same key. `rendezvous` is its deprecated name
 */
export type Strategy = (typeof strategies)[number];

/**
 * Client-side load balancing: chooses which instance of a service gets a call. `key` matters only for `by-key`, which
 * uses rendezvous hashing so that all callers choose the same node for it.
 */
export class Balancer {
  readonly #random: Random;
  /** The counter of `round-robin`. */
  #turn = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  choose<T extends Candidate>(strategy: Strategy, from: readonly T[], key: string | undefined): T | undefined {
    if (from.length < 2) return from[0];
    switch (strategy) {
      case 'local-first':
        return findLocal(from) ?? this.#twoChoices(from, isLessPending);
      case 'random':
        return from[this.#random.below(from.length)];
      case 'round-robin':
        this.#turn = (this.#turn + 1) % 0x4000_0000;
        return from[this.#turn % from.length];
      case 'least-pending':
        return this.#twoChoices(from, isLessPending);
      case 'lowest-latency':
        return this.#twoChoices(from, isFaster);
      case 'by-key':
      case 'rendezvous':
        return from[
          findRendezvous(
            key ?? '',
            from.map((one) => one.node),
          )
        ];
      default:
        return unreachable(strategy);
    }
  }

  /**
   * Power of two choices (Mitzenmacher, 2001): picks the better of two random candidates. If all callers picked the
   * best of all, they would all pick the same one.
   */
  #twoChoices<T extends Candidate>(from: readonly T[], isBetter: (left: T, right: T) => boolean): T | undefined {
    const first = this.#random.below(from.length);
    const second = (first + 1 + this.#random.below(from.length - 1)) % from.length;
    const [left, right] = [from[first], from[second]];
    return left === undefined || (right !== undefined && isBetter(right, left)) ? right : left;
  }
}

function findLocal<T extends Candidate>(from: readonly T[]): T | undefined {
  for (const one of from) if (one.isLocal) return one;
  return undefined;
}

function isLessPending(left: Candidate, right: Candidate): boolean {
  return left.pending < right.pending;
}

/**
 * Compares response times, weighted by the pending calls. An instance that has not responded yet wins, so that it gets
 * measured.
 */
function isFaster(left: Candidate, right: Candidate): boolean {
  return left.latencyMs * (left.pending + 1) < right.latencyMs * (right.pending + 1);
}

/** Updates a moving average over about the last ten responses. It rises faster than it falls. */
export function updateLatency(averageMs: number, sampleMs: number): number {
  if (averageMs === 0) return sampleMs;
  return averageMs + (sampleMs - averageMs) * (sampleMs > averageMs ? 0.3 : 0.1);
}
