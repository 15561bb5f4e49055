/** Times and sizes of the state machine. */
export interface PlacementLimits {
  /** An owner without an answer is asked again after this time. */
  readonly askAgainMs: number;
  /** The same for a node that has not read that far, and the time after which the replica of a background slot is silent. */
  readonly askBehindMs: number;
  /** After a refusal, or when another node should take the slot, a node waits this long before it asks. */
  readonly backOffMs: number;
  /** A replica that is silent for this time is joined by another one. */
  readonly silentMs: number;
  /** Nodes that an owner asks to keep a replica in place of silent ones. */
  readonly sparesMax: number;
  /** A transfer without progress for this time starts again. */
  readonly restartMs: number;
  /** Changes fail when nothing was confirmed for this time. */
  readonly confirmMs: number;
  /** Longest wait for the nodes that the data folder names. */
  readonly restoreMs: number;
  /** A node is given slots when it has served for this time. */
  readonly settledMs: number;
  /** Nodes that hold records without being owner or follower offer them this often. */
  readonly offerMs: number;
  /** A follower tells its owner this often what it has. */
  readonly copyOfferMs: number;
  /** A handover that takes longer is given up; the owner goes on. */
  readonly handoverMs: number;
  /** Slots that an owner hands over at the same time. */
  readonly handoversMax: number;
  /** The same for slots without records, unless each needs a claim. They share messages and writes, and hold up no call. */
  readonly emptyHandoversMax: number;
  /** Open questions of a node for background slots. The answers set the rate, so no queue grows on a node that is short of CPU. */
  readonly backgroundQuestionsMax: number;
  /** Background slots of an owner that get a new follower or owner at the same time, for the same reason. */
  readonly backgroundMovesMax: number;
  /** Slots that get new replicas in one tick, besides those with waiting changes. */
  readonly startsMax: number;
  /** After this time a slot that began without its records counts as whole. */
  readonly partialMs: number;
  /** Records are sent in pieces of this size. */
  readonly pieceBytes: number;
  /** Bytes of pieces for one node that may wait for their acknowledgement. */
  readonly windowBytes: number;
  /** Changes of one slot that may wait for their confirmation. */
  readonly waitingMax: number;
}

/** The limits in production. */
export const placementLimits: PlacementLimits = {
  askAgainMs: 250,
  askBehindMs: 3000,
  backOffMs: 1000,
  silentMs: 900,
  sparesMax: 2,
  restartMs: 5000,
  confirmMs: 60_000,
  restoreMs: 10_000,
  settledMs: 5000,
  offerMs: 1000,
  copyOfferMs: 20_000,
  handoverMs: 10_000,
  handoversMax: 32,
  emptyHandoversMax: 512,
  backgroundQuestionsMax: 128,
  backgroundMovesMax: 128,
  startsMax: 160,
  partialMs: 86_400_000,
  pieceBytes: 65_536,
  windowBytes: 524_288,
  waitingMax: 65_536,
};

/** The limits for a cluster that is slow as a whole, see `ReplicaLeases.slowdown`. */
export function toSlowLimits(slowdown: number): PlacementLimits {
  const { askAgainMs, askBehindMs, silentMs, restartMs, offerMs } = placementLimits;
  return {
    ...placementLimits,
    askAgainMs: askAgainMs * slowdown,
    askBehindMs: askBehindMs * slowdown,
    silentMs: silentMs * slowdown,
    restartMs: restartMs * slowdown,
    offerMs: offerMs * slowdown,
  };
}
