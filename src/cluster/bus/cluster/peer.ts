import { isSameNode, type NodeId } from '../../../base/ids.js';
import { ReceiveWindow } from '../machine/receive-window.js';
import type { LaneInterest, PatternInterest } from '../machine/interest-row.js';
import type { Link } from '../../link/api.js';
import { noHeaders, type EventMetadata } from '../event.js';
import { HandledReports } from '../lanes/handled-reports.js';
import type { InLane, PeerDictionary } from '../lanes/in-lane.js';
import type { LaneHello } from '../lanes/lane-hello.js';
import type { OutLane } from '../lanes/out-lane.js';

/**
 * The state that the bus keeps for another node during one *epoch*, which is one start of that node: the lanes in both
 * directions, and its *interest*, the subscriptions that it has announced.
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
  /** Lanes whose subscription has ended, but on which the peer may still report results. */
  retired: readonly OutLane[] = [];
  readonly inLanes: Map<string, InLane> = new Map();
  /** The sequence numbers received on each incoming lane. They outlive the link, so that the next one can resume. */
  readonly windows: Map<string, ReceiveWindow> = new Map();
  /** The results of this node's handlers for events whose publisher waits for them, by incoming lane. */
  readonly reports: Map<string, HandledReports> = new Map();
  /** The peer's interest, by row key. */
  readonly interest: Map<string, PeerInterest> = new Map();
  /** The metadata that all of the peer's events without options share. */
  readonly plainMetadata: EventMetadata;
  /** The connection to the peer, or `undefined` while it is down. */
  link: Link | undefined;
  wasLinked = false;
  /** True while the failure detector suspects that the peer is down. */
  isSuspect = false;
  /** True if the peer's release is missing some capabilities of the codec. This never changes within an epoch. */
  isBasic = false;

  constructor(id: NodeId, vocabulary: PeerDictionary, shared: OutLane) {
    this.id = id;
    this.vocabulary = vocabulary;
    this.shared = shared;
    this.plainMetadata = { headers: noHeaders, source: id.name, expiresAt: undefined };
  }

  /** Groups choose a peer only while its link is up and the membership does not suspect it. */
  get isUsable(): boolean {
    return this.link !== undefined && !this.isSuspect;
  }

  /** All lanes to the peer. */
  outLanes(): readonly OutLane[] {
    return [this.shared, ...this.ownLanes.values(), ...this.retired];
  }

  /**
   * Returns the receive window of a lane, creating it if necessary. If a different window was open, it has ended and is
   * returned as `old`.
   */
  openWindow({ key, windowId, hasSent }: LaneHello): OpenedWindow {
    const existing = this.windows.get(key);
    const isSame = existing?.windowId === windowId;
    const window = isSame ? existing : new ReceiveWindow(windowId, hasSent);
    // A window cannot be resumed if the peer sent events in it that this node no longer remembers (`isForgotten`).
    const known = isSame && !window.isForgotten;
    const reports = (known ? this.reports.get(key) : undefined) ?? new HandledReports();
    this.windows.set(key, window);
    this.reports.set(key, reports);
    return { window, reports, known, old: isSame ? undefined : existing };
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
  readonly known: boolean;
  /** The window that this one replaces. */
  readonly old: ReceiveWindow | undefined;
}

/**
 * One row of a peer's interest, ready for routing: a `pattern` with its subscriptions and groups, the `lane` of a
 * lossless subscription, or a pattern that is restricted to a set of hashed `values`.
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
      readonly buckets: Map<number, Uint32Array>;
    };
