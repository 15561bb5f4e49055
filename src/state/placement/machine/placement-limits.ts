/**
 * Timeouts and size limits of the placement state machine. It assigns each *slot* (a group of keys) an owner node, and
 * *followers* that replicate it. In a *takeover*, a node sends `ask` to all others and becomes the owner once they have
 * promised to accept it. In a *handover*, the owner passes a slot on voluntarily. A *background* slot is one of
 * thousands of empty ones that no call is waiting for.
 */
export interface PlacementLimits {
  /** Interval at which a node repeats `ask` to nodes that have not promised. */
  readonly retryMs: number;
  /**
   * Replaces `retryMs` for a node that is behind in reading its messages. Also the time after which the follower of
   * a background slot counts as silent.
   */
  readonly slowRetryMs: number;
  /** How long a node waits before it starts a takeover, after a refusal or when another node should take the slot. */
  readonly backOffMs: number;
  /** Time without a response after which a follower counts as silent, and another one is added. */
  readonly silentMs: number;
  /** Max additional followers that an owner uses in place of silent ones. */
  readonly sparesMax: number;
  /** Time without progress after which a transfer restarts. */
  readonly restartMs: number;
  /** Time without any confirmation after which the pending changes fail. */
  readonly confirmMs: number;
  /** Max wait after a restart for the nodes recorded in the data directory. */
  readonly restoreMs: number;
  /** How long a new node must have served before it is given slots. */
  readonly settledMs: number;
  /**
   * Interval at which a node that has records of a slot, but is neither its owner nor a follower, reports them to the
   * owner.
   */
  readonly nonFollowerReportMs: number;
  /** Interval at which a follower reports to the owner which changes it has. */
  readonly followerReportMs: number;
  /** Timeout of a handover. After it, the owner aborts the handover and keeps serving. */
  readonly handoverMs: number;
  /** Max slots that an owner hands over concurrently. */
  readonly handoversMax: number;
  /**
   * Max concurrent handovers of slots without records. It is higher than `handoversMax`, because such handovers share
   * messages and disk writes, and hold up no call. It does not apply to strict slots, whose owners are recorded in the
   * registry, because each of their handovers needs a write there.
   */
  readonly emptyHandoversMax: number;
  /**
   * Max concurrent takeovers of background slots on one node. The next one begins only when one has ended, so a node
   * that responds slowly is not sent an ever-growing backlog of requests.
   */
  readonly backgroundTakeoversMax: number;
  /**
   * Max background slots of an owner that get a new follower or owner concurrently, so that no queue grows on a node
   * that is short of CPU.
   */
  readonly backgroundMovesMax: number;
  /** Max slots that get new followers in one tick, not counting those with pending changes. */
  readonly startsMax: number;
  /**
   * Time after which a slot whose owner began without its earlier records is no longer reported as *partial* (possibly
   * incomplete).
   */
  readonly partialMs: number;
  /** Size of the chunks in which records are sent. */
  readonly chunkBytes: number;
  /** Max bytes of unacknowledged chunks for one node. */
  readonly windowBytes: number;
  /** Max changes of one slot that wait for their confirmation. */
  readonly waitingMax: number;
}

/** The limits in production. */
export const placementLimits: PlacementLimits = {
  retryMs: 250,
  slowRetryMs: 3000,
  backOffMs: 1000,
  silentMs: 900,
  sparesMax: 2,
  restartMs: 5000,
  confirmMs: 60_000,
  restoreMs: 10_000,
  settledMs: 5000,
  nonFollowerReportMs: 1000,
  followerReportMs: 20_000,
  handoverMs: 10_000,
  handoversMax: 32,
  emptyHandoversMax: 512,
  backgroundTakeoversMax: 128,
  backgroundMovesMax: 128,
  startsMax: 160,
  partialMs: 86_400_000,
  chunkBytes: 65_536,
  windowBytes: 524_288,
  waitingMax: 65_536,
};

/**
 * The limits for a cluster that is slow as a whole. `slowdown`, from 1 to 10, is the factor by which retries and
 * timeouts are lengthened.
 */
export function toSlowLimits(slowdown: number): PlacementLimits {
  const { retryMs, slowRetryMs, silentMs, restartMs, nonFollowerReportMs } = placementLimits;
  return {
    ...placementLimits,
    retryMs: retryMs * slowdown,
    slowRetryMs: slowRetryMs * slowdown,
    silentMs: silentMs * slowdown,
    restartMs: restartMs * slowdown,
    nonFollowerReportMs: nonFollowerReportMs * slowdown,
  };
}
