import type { NodeId } from '../../../base/ids.js';
import type { TableDigest } from '../../membership/api.js';
import type { TableChange } from '../api.js';

/** What the table state machine asks its driver to do. None of these may call the state machine. */
export interface TableEffects {
  /** Sends rows on the channel that this node opened. Uses one credit; may be lost with the link. */
  sendRows(link: number, message: Uint8Array): void;
  /** Sends an answer on the channel that the peer opened. Uses one credit; may be lost with the link. */
  sendAnswer(link: number, message: Uint8Array): void;
  /** Another node's part changed. */
  changed(table: string, change: TableChange): void;
  /** A peer holds more than before, or is gone: check `isHeld` again. */
  heldMoved(): void;
  /** There is something to send: call `pump` for every link at the end of the turn. May be called several times. */
  wake(): void;
  /** The peer sent a malformed message: close the link. */
  broken(link: number): void;
}

/** Counters of dropped and repaired messages. They only grow. */
export interface TableCounts {
  /** Messages of an old epoch. */
  stale: number;
  /** Messages about unknown tables, or of unknown kinds. */
  unknown: number;
  /** Messages out of order. */
  gaps: number;
  malformed: number;
  /** Requests for rows because a digest differed. */
  repairs: number;
  /** Rows of other nodes beyond the limits. */
  dropped: number;
}

/** The other end of a link, and the wire version of the link. */
export interface TablePeer extends NodeId {
  readonly wireVersion: number;
}

/** A digest received by gossip. */
export interface DigestFrom {
  readonly table: string;
  readonly node: NodeId;
  readonly digest: TableDigest;
}

/** Messages that may be sent now in each direction. */
export interface PumpCredit {
  readonly rows: number;
  readonly answers: number;
}
