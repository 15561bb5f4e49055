import type { MonotonicMs } from '../../../base/clock.ts';

/**
 * The lease under which a node serves its slots, the groups of keys that it owns. It keeps a node that was paused or
 * cut off from responding with outdated state. Another node grants it by confirming that it still sees this one. For
 * `leaseMs` from when the request was sent, no other node can take the slots over: a new owner needs the consent of the
 * grantor, which waits until the leases that it granted have expired.
 *
 * The states, as the lease gets older:
 * - `valid`: the owner may respond.
 * - `doubtful`: the lease has expired, so the owner does not respond. Any node can renew it.
 * - `stale`: it expired so long ago that others may have taken the slots. It can still be renewed by a node that has
 *   seen this one the whole time, because that node would not have consented to a takeover. So an overloaded node keeps
 *   its slots, and avoids the extra load of releasing them and taking them over again.
 * - `over`: the node releases its slots.
 */
export class Lease {
  /** When the newest request that was granted was sent. The lease counts from then. `-Infinity` makes it `over`. */
  #validFrom: number;
  #isAlone = false;
  #grantor: string | undefined;
  /** When each recent request was sent, by its number. */
  readonly #requests = new Map<number, MonotonicMs>();
  #nextRequestId = 1;

  constructor(now: MonotonicMs) {
    // Start with a lease that has just expired, which any node can renew.
    this.#validFrom = now - leaseMs;
  }

  stateAt(now: MonotonicMs): 'valid' | 'doubtful' | 'stale' | 'over' {
    const ageMs = now - this.#validFrom;
    if (ageMs < leaseMs || this.#isAlone) return 'valid';
    if (ageMs < leaseMs + leaseGraceMs) return 'doubtful';
    return ageMs < leaseAgeMsMax ? 'stale' : 'over';
  }

  /**
   * Begins a lease request, and returns its ID (`question`, as in the message) and the nodes to send it to. That is
   * normally only the last grantor. If the lease is older than `lateMs`, that grantor may have failed, so the request
   * goes to all `present` nodes, the other nodes that this one sees.
   */
  request(
    now: MonotonicMs,
    present: ReadonlyMap<string, number>,
    lateMs: number = leaseMs / 2,
  ): { readonly question: number; readonly nodes: readonly string[] } {
    const requestId = this.#nextRequestId;
    this.#nextRequestId += 1;
    this.#requests.set(requestId, now);
    for (const [oldId, sentAt] of this.#requests) if (now - sentAt > leaseAgeMsMax) this.#requests.delete(oldId);
    const isLate = now - this.#validFrom > lateMs;
    const grantor = this.#grantor;
    return {
      question: requestId,
      nodes: grantor !== undefined && !isLate && present.has(grantor) ? [grantor] : [...present.keys()],
    };
  }

  /** When a request was sent; `undefined` if that is too long ago. */
  sentAtOf(requestId: number): MonotonicMs | undefined {
    return this.#requests.get(requestId);
  }

  /**
   * Called with `seenMs`, the time for which another node has seen this one without interruption. If that is less than
   * the age of a stale lease, the other node has lost sight of this one since the last renewal, and may have let others
   * take the slots. The lease is then over.
   */
  endIfLostSightOf(seenMs: number, now: MonotonicMs): void {
    if (this.stateAt(now) === 'stale' && seenMs < now - this.#validFrom) this.#validFrom = Number.NEGATIVE_INFINITY;
  }

  /** Renews the lease from the time when the granted request was sent. */
  granted(requestId: number, grantor: string): void {
    const sentAt = this.#requests.get(requestId);
    if (sentAt === undefined) return;
    this.#grantor = grantor;
    if (sentAt > this.#validFrom) this.#validFrom = sentAt;
  }

  /** A node that is alone needs no lease. When another node appears, it has one lease period to request one. */
  setAlone(isAlone: boolean, now: MonotonicMs): void {
    if (this.#isAlone) this.#validFrom = now;
    this.#isAlone = isAlone;
  }

  /** Resets the lease after the slots were released, so that any node can grant the next one. */
  restart(now: MonotonicMs): void {
    this.#validFrom = now - leaseMs;
  }
}

/** How long a lease lasts. */
export const leaseMs = 500;
/** For this long after a lease has expired, any node can renew it. */
export const leaseGraceMs = 1000;
/** The age at which a lease is over even without a response. */
const leaseAgeMsMax = 10_000;
/** Interval between lease requests. */
export const leaseRequestMs = 200;
