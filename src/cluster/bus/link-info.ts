/**
 * The result of `bus.links()`. A *lane* is a channel that carries numbered events in one direction between two nodes.
 * Subscriptions share one, except *lossless* ones (`overflow: 'block'`), which have their own. An *epoch* identifies
 * one start of a node.
 */

/** Counters of the lanes between this node and one peer, for the current epoch of the peer. */
export interface BusLinkInfo {
  readonly node: string;
  readonly epoch: number;
  readonly linked: boolean;
  readonly suspect: boolean;
  /** Events accepted for the peer. */
  readonly sent: number;
  /** Events not accepted, because too many were waiting. */
  readonly dropped: number;
  /** Events sent again after a lost link. */
  readonly resent: number;
  /**
   * Events that are numbered and not acknowledged. It grows first when the peer stalls. Dropped events count until the
   * peer knows of them.
   */
  readonly inFlight: number;
  /** Memory held for events that are not acknowledged; limited for each lane. */
  readonly heldBytes: number;
  /** Events received on the lanes that are open now. */
  readonly received: number;
  /** Events that arrived a second time and were not delivered again. */
  readonly duplicates: number;
  /** Lossless subscriptions of the peer, which have their own lanes. */
  readonly ownLanes: number;
}
