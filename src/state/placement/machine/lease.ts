import type { MonotonicMs } from '../../../base/clock.js';

/**
 * The lease of a node. Another node confirms that it still sees this one; for half a second from the moment of the question nobody else can become the
 * owner of its slots, because a new owner needs the promise of that other node, which waits until the leases that it gave are over.
 *
 * `doubtful`: the lease has ended, so owners do not answer. `stale`: it ended so long ago that others may have taken the slots. Only a node that has seen
 * this one all the time can say that they did not. So a busy node keeps its slots, and does not add load by taking them again. `over`: it gives them up.
 */
export class Lease {
  /** The start of the question whose answer came last. */
  #heldFrom: number;
  #isAlone = false;
  #giver: string | undefined;
  readonly #questions = new Map<number, MonotonicMs>();
  #next = 1;

  constructor(now: MonotonicMs) {
    this.#heldFrom = now - leaseMs;
  }

  stateAt(now: MonotonicMs): 'valid' | 'doubtful' | 'stale' | 'over' {
    const ageMs = now - this.#heldFrom;
    if (ageMs < leaseMs || this.#isAlone) return 'valid';
    if (ageMs < leaseMs + doubtMs) return 'doubtful';
    return ageMs < overMs ? 'stale' : 'over';
  }

  /** Returns the nodes to ask now, and the number of the question. The last giver comes first; all are asked when the last answered one is older than `lateMs`. */
  ask(
    now: MonotonicMs,
    present: ReadonlyMap<string, number>,
    lateMs: number = leaseMs / 2,
  ): { readonly question: number; readonly nodes: readonly string[] } {
    const question = this.#next;
    this.#next += 1;
    this.#questions.set(question, now);
    for (const [old, sentAt] of this.#questions) if (now - sentAt > overMs) this.#questions.delete(old);
    const isLate = now - this.#heldFrom > lateMs;
    const giver = this.#giver;
    return { question, nodes: giver !== undefined && !isLate && present.has(giver) ? [giver] : [...present.keys()] };
  }

  /** When a question was sent; `undefined` if that is too long ago. */
  sentAtOf(question: number): MonotonicMs | undefined {
    return this.#questions.get(question);
  }

  /** A node has seen this one for `seenMs` without a break. If a stale lease is older than that, it is over. */
  checkWitness(seenMs: number, now: MonotonicMs): void {
    if (this.stateAt(now) === 'stale' && seenMs < now - this.#heldFrom) this.#heldFrom = Number.NEGATIVE_INFINITY;
  }

  /** An answer came. The lease counts from its question. */
  granted(question: number, giver: string): void {
    const sentAt = this.#questions.get(question);
    if (sentAt === undefined) return;
    this.#giver = giver;
    if (sentAt > this.#heldFrom) this.#heldFrom = sentAt;
  }

  /** A node that is alone needs no lease. When another one comes, it has the time of one lease to ask. */
  setAlone(isAlone: boolean, now: MonotonicMs): void {
    if (this.#isAlone) this.#heldFrom = now;
    this.#isAlone = isAlone;
  }

  /** The slots were given up. The next answer counts again. */
  restart(now: MonotonicMs): void {
    this.#heldFrom = now - leaseMs;
  }
}

/** How long a lease lasts. */
export const leaseMs = 500;
/** For this time after the end of a lease, any node can renew it. */
export const doubtMs = 1000;
const overMs = 10_000;
/** How often a node asks for its lease. */
export const leaseAskMs = 200;
