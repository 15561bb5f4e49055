import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';

/**
 * Key-value tables that all nodes share, such as those of subscriptions and services. They let a node decide locally
 * where to send an event or a call. Each node writes only its own rows, its *part*, and every peer holds a replica of
 * that part.
 *
 * Changes are sent over links. Gossip carries a digest, so that a node that missed changes notices and requests them. A
 * part belongs to one epoch of a node, a number that grows with each restart: rows of an older epoch never replace
 * newer ones.
 */
export interface Tables {
  /** Opens a table. Its name is the same on every node; a node has at most 16. Opening the same name twice throws. */
  open(name: string): SharedTable;
}

/** One table: this node's own part, which only it writes, and replicas of the other nodes' parts. */
export interface SharedTable {
  /** Incremented by each `set` or `remove` that changed something. */
  readonly revision: number;
  /**
   * Writes a row of this node, which is sent at the end of the event loop turn. Throws `too-large` beyond the limits of
   * key, value or number of rows.
   */
  set(key: string, value: Uint8Array): void;
  remove(key: string): void;
  /** The known rows of another node; empty for an unknown node. */
  rowsOf(node: NodeId): ReadonlyMap<string, Uint8Array>;
  /** The other nodes whose part is known here. */
  nodes(): readonly NodeId[];
  /** Listens to changes of other nodes' parts from now on. */
  listen(listener: (change: TableChange) => void): Unlisten;
  /**
   * Calls `done` once, when every peer whose link is up holds this node's part up to `revision`. There is no timeout:
   * the caller sets a deadline and calls the returned function to stop waiting.
   */
  whenHeld(revision: number, done: () => void): Unlisten;
}

/**
 * A change in another node's part. `gone`: the whole part was dropped, because the member left or has a newer epoch.
 */
export type TableChange =
  | {
      readonly kind: 'set';
      readonly node: NodeId;
      readonly key: string;
      readonly value: Uint8Array;
    }
  | { readonly kind: 'removed'; readonly node: NodeId; readonly key: string }
  | { readonly kind: 'gone'; readonly node: NodeId };
