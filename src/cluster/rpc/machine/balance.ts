import { unreachable } from '../../../base/assert.ts';
import type { Random } from '../../../base/random.ts';
import { findRendezvous } from '../../../base/rendezvous.ts';

/** An instance that can be called, as a balancer sees it. */
export interface Candidate {
  readonly node: string;
  readonly isLocal: boolean;
  /** Number of this node's calls to the instance that are still pending. */
  readonly pending: number;
  /** Moving average of the instance's response time; 0 before the first response. */
  readonly latencyMs: number;
}

/** The built-in strategies. `rendezvous` is another name of `by-key`. */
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
 * - `by-key`: the same node for the same key. `rendezvous` is another name for it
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

  choose<T extends Candidate>(strategy: Strategy, candidates: readonly T[], key: string | undefined): T | undefined {
    if (candidates.length < 2) return candidates[0];
    switch (strategy) {
      case 'local-first':
        return findLocal(candidates) ?? this.#twoChoices(candidates, isLessPending);
      case 'random':
        return candidates[this.#random.below(candidates.length)];
      case 'round-robin':
        this.#turn = (this.#turn + 1) % 0x4000_0000;
        return candidates[this.#turn % candidates.length];
      case 'least-pending':
        return this.#twoChoices(candidates, isLessPending);
      case 'lowest-latency':
        return this.#twoChoices(candidates, isFaster);
      case 'by-key':
      case 'rendezvous':
        return candidates[
          findRendezvous(
            key ?? '',
            candidates.map((candidate) => candidate.node),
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
  #twoChoices<T extends Candidate>(candidates: readonly T[], isBetter: (left: T, right: T) => boolean): T | undefined {
    const first = this.#random.below(candidates.length);
    const second = (first + 1 + this.#random.below(candidates.length - 1)) % candidates.length;
    const [left, right] = [candidates[first], candidates[second]];
    return left === undefined || (right !== undefined && isBetter(right, left)) ? right : left;
  }
}

function findLocal<T extends Candidate>(candidates: readonly T[]): T | undefined {
  for (const candidate of candidates) if (candidate.isLocal) return candidate;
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
