import { isSameNode, type NodeId } from '../../../base/ids.ts';
import { ReceiveWindow } from '../machine/receive-window.ts';
import type { LaneInterest, PatternInterest } from '../machine/interest-row.ts';
import type { Link } from '../../link/api.ts';
import { noHeaders, type EventMetadata } from '../event.ts';
import { HandledReports } from '../lanes/handled-reports.ts';
import type { InLane, PeerDictionary } from '../lanes/in-lane.ts';
import type { LaneHello } from '../lanes/lane-hello.ts';
import type { OutLane } from '../lanes/out-lane.ts';
import { PendingRequests } from './pending-requests.ts';

/**
 * The state that the bus keeps for another node: the lanes in both directions, and the subscriptions that the node has
 * announced. A node gets a higher *epoch* each time it starts, and each epoch has its own `Peer`.
 *
 * A *lane* is a channel that carries numbered events in one direction. Lanes are stored by key: the shared lane has the
 * empty key, and each *lossless* subscription (`overflow: 'block'`) has a lane with a key of its own.
 */
export class Peer {
  readonly id: NodeId;
  /** The topic ids and codec definitions that the peer has sent, which are needed to decode its events. */
  readonly vocabulary: PeerDictionary;
  /** The outgoing lane for all events except those for lossless subscriptions. */
  readonly shared: OutLane;
  /** The outgoing lanes for the peer's lossless subscriptions, by key. */
  readonly ownLanes: Map<string, OutLane> = new Map();
  /** Outgoing lanes whose subscription has ended, but on which the peer may still send the results of its handlers. */
  retired: readonly OutLane[] = [];
  readonly inLanes: Map<string, InLane> = new Map();
  /** The sequence numbers received on each incoming lane. They outlive the link, so that the next one can resume. */
  readonly windows: Map<string, ReceiveWindow> = new Map();
  /** The results of this node's handlers for events whose publisher waits for them, by incoming lane. */
  readonly reports: Map<string, HandledReports> = new Map();
  /**
   * The peer's subscriptions and responders. It announces them as rows of a replicated table; the key is the row's key.
   */
  readonly interest: Map<string, PeerInterest> = new Map();
  readonly pendingRequests: PendingRequests = new PendingRequests();
  /** The metadata that all of the peer's events without options share. */
  readonly plainMetadata: EventMetadata;
  /** The connection to the peer, or `undefined` while it is down. */
  link: Link | undefined;
  wasLinked = false;
  /** True while the failure detector suspects that the peer is down. */
  isSuspect = false;
  /**
   * True if the peer has another codec, and cannot decode all features of this node's, so that its events must
   * be encoded without them. This never changes within an epoch.
   */
  isBasic = false;

  constructor(id: NodeId, dictionary: PeerDictionary, sharedLane: OutLane) {
    this.id = id;
    this.vocabulary = dictionary;
    this.shared = sharedLane;
    this.plainMetadata = { headers: noHeaders, source: id.name, expiresAt: undefined };
  }

  /**
   * True if a publisher may choose a group member on this peer. A *group* is a set of subscriptions of which only one
   * gets each event.
   */
  get isUsable(): boolean {
    return this.link !== undefined && !this.isSuspect;
  }

  /** All lanes to the peer. */
  outLanes(): readonly OutLane[] {
    return [this.shared, ...this.ownLanes.values(), ...this.retired];
  }

  /**
   * Returns the *receive window*, which tracks the received sequence numbers, for a lane that the peer has just opened.
   * If the peer names the same `windowId` as on its last connection, the existing window is returned. Otherwise the
   * peer has restarted its numbering, and a new window replaces the existing one.
   */
  openWindow({ key, windowId, hasSent }: LaneHello): OpenedWindow {
    const existing = this.windows.get(key);
    const isSame = existing?.windowId === windowId;
    const window = isSame ? existing : new ReceiveWindow(windowId, hasSent);
    // This node may have lost track of events that the peer sent earlier, for example because it had declared the peer
    // failed. Resuming such a window could deliver those events twice.
    const isResumed = isSame && !window.isForgotten;
    const reports = (isResumed ? this.reports.get(key) : undefined) ?? new HandledReports();
    this.windows.set(key, window);
    this.reports.set(key, reports);
    return { window, reports, isResumed, replacedWindow: isSame ? undefined : existing };
  }

  /** Discards the receive window of a local subscription that has ended. */
  closeWindow(key: string): void {
    this.windows.delete(key);
    this.reports.delete(key);
  }

  isSameEpoch(id: NodeId): boolean {
    return isSameNode(this.id, id);
  }
}

/** The receiver's state for a lane that has just been opened. */
export interface OpenedWindow {
  readonly window: ReceiveWindow;
  readonly reports: HandledReports;
  /** True if the window continues from an earlier connection. */
  readonly isResumed: boolean;
  /** The window that this one replaces. */
  readonly replacedWindow: ReceiveWindow | undefined;
}

/**
 * One announcement of a peer, parsed for routing:
 * - `pattern`: the subscriptions or responders for the topic pattern `text`.
 * - `lane`: one lossless subscription, and the key of its lane.
 * - `values`: subscriptions to only some topics of the pattern `text`, such as those of certain device ids. The peer
 *   sends hashes of the accepted values, because there may be very many.
 */
export type PeerInterest =
  | { readonly kind: 'pattern'; readonly peer: Peer; readonly text: string; readonly interest: PatternInterest }
  | { readonly kind: 'lane'; readonly peer: Peer; readonly key: string; readonly interest: LaneInterest }
  | {
      readonly kind: 'values';
      readonly peer: Peer;
      readonly text: string;
      /** Index of the topic segment whose hash is looked up, or -1 for the whole topic. */
      readonly index: number;
      /** The accepted hashes, partitioned by `bucketOf(hash)`. */
      readonly buckets: Map<number, Uint32Array>;
    };
