import type { MonotonicMs } from '../../../base/clock.js';

interface ReplicaLease {
  /** The last question that the node answered, and when it was sent. */
  question: number;
  heldFrom: number;
  /** All replicas on that node were begun after this time, or the node has seen this one from their beginning until then. */
  trustedAt: number;
  /** Questions that a rest has left out since the last answer. */
  skipped: number;
  isLapsed: boolean;
  /** Of the last answer. */
  roundTripMs: number;
}

/**
 * The leases that each other node has given to this one. The owner of a strict slot serves only with a lease of every listed replica. So one replica
 * can tell a new owner that the old one has stopped, long before its session in the registry ends.
 */
export class ReplicaLeases {
  readonly #leases = new Map<string, ReplicaLease>();
  #slowdown = 1;

  /**
   * How many times longer than usual this node waits before it replaces a replica or repeats a question. If most nodes answer late, no spare would
   * be faster, and the transfers and claims for it would keep the cluster slow after the cause has gone.
   */
  get slowdown(): number {
    return this.#slowdown;
  }

  /** Called before each question. The lower median leaves out a minority of sick nodes. A single other node may be sick itself. */
  adapt(): void {
    const times = Array.from(this.#leases.values(), ({ roundTripMs }) => roundTripMs).toSorted((a, b) => a - b);
    const medianMs = times.length < 2 ? 0 : (times[(times.length - 1) >> 1] ?? 0);
    this.#slowdown = Math.max(1, Math.min(slowdownMax, medianMs / quickMs), this.#slowdown * slowdownDecay);
  }

  isValid(node: string, now: MonotonicMs): boolean {
    const lease = this.#leases.get(node);
    return lease !== undefined && now - lease.heldFrom < replicaLeaseMs;
  }

  /** True if a node has left many questions unanswered. Counting questions keeps a pause of this node from blaming the others. */
  isLapsed(node: string): boolean {
    return this.#leases.get(node)?.isLapsed === true;
  }

  /** True if a node that is asked for leases has not answered a question of this time or later. Messages keep their order, so it has not read that far. */
  isBehind(node: string, sentAt: MonotonicMs): boolean {
    return (this.#leases.get(node)?.heldFrom ?? sentAt) < sentAt;
  }

  /** A question goes to a node. Returns true if its lease lapses now. The `skipped` ones count too, so that a rest does not delay that. */
  asked(node: string, question: number, skipped = 0): boolean {
    const never = Number.NEGATIVE_INFINITY;
    const lease = this.#leases.get(node) ?? {
      question,
      heldFrom: never,
      trustedAt: never,
      skipped: 0,
      isLapsed: false,
      roundTripMs: 0,
    };
    this.#leases.set(node, lease);
    lease.skipped += skipped;
    if (lease.isLapsed || question - lease.question + lease.skipped <= questionsMax * this.#slowdown) return false;
    lease.isLapsed = true;
    return true;
  }

  /**
   * An answer came from a node that has seen this one for `seenMs`. `broken`: it may have let another node take the slots, so its replicas MUST begin
   * again. `back`: the lease had lapsed.
   */
  granted(
    node: string,
    { question, sentAt, seenMs }: { readonly question: number; readonly sentAt: number; readonly seenMs: number },
    now: MonotonicMs,
  ): 'broken' | 'back' | 'same' {
    const lease = this.#leases.get(node);
    if (lease === undefined) return 'same';
    const isBroken = now - seenMs > lease.trustedAt;
    const isBack = lease.isLapsed && now - sentAt < replicaLeaseMs;
    lease.trustedAt = isBroken ? now : Math.max(lease.trustedAt, sentAt);
    lease.question = Math.max(lease.question, question);
    lease.skipped = 0;
    lease.roundTripMs = now - sentAt;
    lease.heldFrom = Math.max(lease.heldFrom, sentAt);
    if (isBack) lease.isLapsed = false;
    if (isBroken) return 'broken';
    return isBack ? 'back' : 'same';
  }

  remove(node: string): void {
    this.#leases.delete(node);
  }
}

/** How long the lease of a replica lasts. Nodes of all releases MUST agree on it. */
export const replicaLeaseMs = 1500;
const questionsMax = 7;
/** The usual limits suit round trips up to this time. */
const quickMs = 150;
const slowdownMax = 10;
/** For each question. Halves it in seven seconds, unless the node rests. */
const slowdownDecay = 0.98;
