import type { MonotonicMs } from '../../../base/clock.ts';

interface ReplicaLease {
  /** The ID of the last request that the node granted. IDs are consecutive. */
  lastGrantedId: number;
  /** When the last granted request was sent. The lease counts from then. */
  validFrom: number;
  /**
   * The time up to which the grantor has certainly not helped another node take over the slots that it replicates for
   * this one; `-Infinity` before its first grant. Each grant that shows unbroken contact advances it. After a break,
   * replication to the grantor starts afresh, and so does this time.
   */
  trustedAt: number;
  /** The number of requests that this node skipped, because it was idle, since the last grant. */
  skipped: number;
  /** True after too many requests in a row were not granted. */
  isLapsed: boolean;
  /** The round-trip time of the last grant. */
  roundTripMs: number;
}

/**
 * The leases that each other node has granted to this one, for strict slots: groups of keys that must never have two
 * owners. A lease is a replica's assurance that it will not help another node take over for `replicaLeaseMs`.
 *
 * The owner of a strict slot serves only with a lease from every replica that the registry lists. So a single replica
 * can assure a new owner that the old one has stopped, long before its session in the registry ends. `PlacementMachine`
 * sends the requests, and records them and the grants here.
 */
export class ReplicaLeases {
  readonly #leases = new Map<string, ReplicaLease>();
  #slowdown = 1;

  /**
   * The factor by which this node lengthens its waits before it replaces a replica or repeats a request. If most nodes
   * respond late, a replacement would be no faster. Copying records to it and updating the registry would only add
   * load, and keep the cluster slow after the cause has gone.
   */
  get slowdown(): number {
    return this.#slowdown;
  }

  /**
   * Updates `slowdown` before each request. The lower median ignores a minority of slow nodes. A single other node is
   * ignored too, because it may be the slow one.
   */
  updateSlowdown(): void {
    const times = Array.from(this.#leases.values(), ({ roundTripMs }) => roundTripMs).toSorted((a, b) => a - b);
    const medianMs = times.length < 2 ? 0 : (times[(times.length - 1) >> 1] ?? 0);
    this.#slowdown = Math.max(1, Math.min(slowdownMax, medianMs / normalRoundTripMs), this.#slowdown * slowdownDecay);
  }

  isValid(node: string, now: MonotonicMs): boolean {
    const lease = this.#leases.get(node);
    return lease !== undefined && now - lease.validFrom < replicaLeaseMs;
  }

  /**
   * True if a node has left too many requests without a grant. Requests are counted instead of time, because time also
   * passes while this process is paused, and the other node would then be blamed for that.
   */
  isLapsed(node: string): boolean {
    return this.#leases.get(node)?.isLapsed === true;
  }

  /**
   * True if a node has not yet granted a lease request that was sent at `sentAt` or later. Messages keep their order,
   * so the node may still have other messages from that time in its queue. False for a node that gets no lease
   * requests.
   */
  isBehind(node: string, sentAt: MonotonicMs): boolean {
    return (this.#leases.get(node)?.validFrom ?? sentAt) < sentAt;
  }

  /**
   * Records a request to a node. Returns true if its lease lapses now. `skipped` is the number of requests that this
   * node omitted while it was idle. They count as missed until the next grant, so that an idle node notices a failed
   * replica as early as a busy one.
   */
  recordRequest(node: string, requestId: number, skipped = 0): boolean {
    const never = Number.NEGATIVE_INFINITY;
    const lease = this.#leases.get(node) ?? {
      lastGrantedId: requestId,
      validFrom: never,
      trustedAt: never,
      skipped: 0,
      isLapsed: false,
      roundTripMs: 0,
    };
    this.#leases.set(node, lease);
    lease.skipped += skipped;
    if (lease.isLapsed || requestId - lease.lastGrantedId + lease.skipped <= missedRequestsMax * this.#slowdown) {
      return false;
    }
    lease.isLapsed = true;
    return true;
  }

  /**
   * Records a grant from a node that has seen this one without interruption for `seenMs`. Returns:
   * - `broken` if the node lost sight of this one, and so may have let another node take the slots. The caller MUST
   *   then restart replication to it;
   * - `back` if the lease had lapsed and is now valid again;
   * - `same` otherwise.
   */
  recordGrant(
    node: string,
    {
      question: requestId,
      sentAt,
      seenMs,
    }: { readonly question: number; readonly sentAt: number; readonly seenMs: number },
    now: MonotonicMs,
  ): 'broken' | 'back' | 'same' {
    const lease = this.#leases.get(node);
    if (lease === undefined) return 'same';
    // The grantor has seen this node only since `now - seenMs`. If that is after `trustedAt`, there is a gap in which
    // it may have supported a takeover.
    const isBroken = now - seenMs > lease.trustedAt;
    const hasRecovered = lease.isLapsed && now - sentAt < replicaLeaseMs;
    lease.trustedAt = isBroken ? now : Math.max(lease.trustedAt, sentAt);
    lease.lastGrantedId = Math.max(lease.lastGrantedId, requestId);
    lease.skipped = 0;
    lease.roundTripMs = now - sentAt;
    lease.validFrom = Math.max(lease.validFrom, sentAt);
    if (hasRecovered) lease.isLapsed = false;
    if (isBroken) return 'broken';
    return hasRecovered ? 'back' : 'same';
  }

  remove(node: string): void {
    this.#leases.delete(node);
  }
}

/** How long the lease of a replica lasts. Nodes of all releases MUST agree on it. */
export const replicaLeaseMs = 1500;
/** The number of requests without a grant after which a lease lapses. */
const missedRequestsMax = 7;
/** The default limits suit round trips up to this time. */
const normalRoundTripMs = 150;
const slowdownMax = 10;
/**
 * The factor by which `slowdown` decays with each request. That halves it in seven seconds, unless the node is idle.
 */
const slowdownDecay = 0.98;
