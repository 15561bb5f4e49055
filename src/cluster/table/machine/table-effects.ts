/**
 * The types between `TableMachine`, which decides how the shared tables are replicated, and its driver `SharedTables`,
 * which does the I/O. A *part* is the rows that one node writes in a table, and a *digest* is their revision and hash.
 * A `link` parameter is the id of the link to a peer.
 */
import type { NodeId } from '../../../base/ids.ts';
import type { TableDigest } from '../../membership/api.ts';
import type { TableChange } from '../api.ts';

/** Effects that the driver performs for the table state machine. None of them may call back into the state machine. */
export interface TableEffects {
  /** Sends rows on the channel that this node opened. Uses one credit; may be lost with the link. */
  sendRows(link: number, message: Uint8Array): void;
  /**
   * Sends an acknowledgement or a pull request on the channel that the peer opened. Uses one credit; may be lost with
   * the link.
   */
  sendResponse(link: number, message: Uint8Array): void;
  /** Another node's part changed. */
  changed(table: string, change: TableChange): void;
  /** A peer's acknowledged revision changed, or the peer is gone: check `TableMachine.isAcknowledged` again. */
  acknowledgementsChanged(): void;
  /** There is something to send: call `pump` for this link, or for all, at the end of the turn. May be repeated. */
  schedulePump(link?: number): void;
  /** The peer sent a malformed message: close the link. */
  closeLink(link: number): void;
}

/** Counters of dropped and repaired messages. They only grow. */
export interface TableCounts {
  /** Messages from an earlier run (epoch) of a node. */
  stale: number;
  /** Messages about unknown tables, or of unknown kinds. */
  unknown: number;
  /** Messages out of order. */
  gaps: number;
  malformed: number;
  /** Requests for rows that were caused by a differing digest. */
  repairs: number;
  /** Rows of other nodes that were dropped because they exceeded the limits. */
  dropped: number;
}

/** The other end of a link, and the wire version of the link. */
export interface TablePeer extends NodeId {
  readonly wireVersion: number;
}

/** A digest received by gossip. */
export interface ReceivedDigest {
  readonly table: string;
  readonly node: NodeId;
  readonly digest: TableDigest;
}

/**
 * Number of messages that may be sent now on each of a link's two channels: `rows` for this node's rows, and
 * `responses` for its acknowledgements and pull requests.
 */
export interface PumpCredit {
  readonly rows: number;
  readonly responses: number;
}
