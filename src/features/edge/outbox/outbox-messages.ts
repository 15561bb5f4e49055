/**
 * The part of the live link's protocol by which a hub acknowledges the device messages in the outbox of an edge.
 *
 * The edge sends them in order, with many in flight. The hub responds with receipts, each of which covers all earlier
 * messages too. If it cannot accept one now, it requests a retry and ignores the rest of that *attempt*. The edge then
 * begins a new attempt after its last receipt, so no message overtakes another.
 */

/** Accompanies an event from the outbox. The hub responds only to events that have it. */
export interface OutboxEntry {
  /** The edge's node that sends the event. */
  readonly node: string;
  /** The id of the outbox's log. A wiped or replaced edge has a new one, and its clock may be behind. */
  readonly log: string;
  readonly attempt: number;
  /**
   * The position and time of the record. Only both together identify it, because a log that has lost its last records
   * uses their sequences again.
   */
  readonly sequence: number;
  readonly timeMs: number;
  /** How long the event has waited at the edge. */
  readonly ageMs: number;
  /** When the event was sent, on the monotonic clock of the hub's node as the edge estimates it (`HubClock`). */
  readonly hubMs: number;
  /** The value of `outdatedHeader`, if the event gets it. An edge cannot set that header itself. */
  readonly outdated?: string | undefined;
}

/** A response of the hub to events from the outbox. */
export type OutboxResponse =
  | { readonly kind: 'receipt'; readonly attempt: number; readonly sequence: number }
  | { readonly kind: 'retry'; readonly attempt: number; readonly reason: string };

/** An edge waits for a receipt while this many events, or events of this heap size, are in flight. */
export const outboxWindow = { eventsMax: 1000, bytesMax: 4 * 1024 * 1024 } as const;
