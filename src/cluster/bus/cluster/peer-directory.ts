import type { NodeId } from '../../../base/ids.ts';
import { findInterestKey, type GroupInterest } from '../machine/interest-row.ts';
import type { Link, LinkEvent } from '../../link/api.ts';
import type { MemberEvent, Membership } from '../../membership/api.ts';
import type { TableChange } from '../../table/api.ts';
import type { LaneCodec } from '../../../io/codec/api.ts';
import { lanesOfNodeMax } from '../subscribe-options.ts';
import { OutLane, type OutLaneHost } from '../lanes/out-lane.ts';
import { Peer } from './peer.ts';
import type { ResolvedClusterBusOptions } from '../options.ts';
import { Routes } from './routes.ts';

export interface PeerDirectoryDeps {
  readonly membership: Membership;
  readonly codec: LaneCodec;
  readonly options: ResolvedClusterBusOptions;
  readonly lanes: OutLaneHost;
  /** Called when a peer is gone or has a newer epoch. Its lanes have ended. */
  onEnded(peer: Peer): void;
  /** Called when a peer announces that it has members in these subscription groups. */
  onGroups(peer: Peer, groups: readonly GroupInterest[]): void;
  /** Called when a subscription of the peer cannot be parsed, and so gets no events. */
  onMalformedRow(peer: Peer, key: string): void;
  /**
   * Called when a `publishFrom` that waits for capacity or subscribers may be able to continue, because a peer, its
   * link or its interest has changed.
   */
  onCapacity(): void;
}

/**
 * Tracks the other nodes of the bus, with their lanes and routes. `ClusterOutlet` feeds it the changes of links, of
 * membership, and of the *interest table*, in whose rows the nodes announce their subscriptions.
 *
 * A *lane* is a channel that carries numbered events to a peer, and its *window* retains them until they are
 * acknowledged. Each peer gets a shared lane, whose key is empty, and one more for each of its *lossless* subscriptions
 * (`overflow: 'block'`).
 *
 * There is at most one `Peer` per node name. A restarted node has a newer *epoch*, which replaces the older one. A peer
 * lasts as long as its node is a member: while the link is down, its windows and interest are retained for the next
 * link.
 */
export class PeerDirectory {
  readonly routes: Routes = new Routes();
  readonly #deps: PeerDirectoryDeps;
  readonly #peers = new Map<string, Peer>();
  #nextWindowId = 1;
  /** Number of peers with another codec, which cannot decode all features of the value codec. */
  #basicEncodingPeerCount = 0;

  constructor(deps: PeerDirectoryDeps) {
    this.#deps = deps;
  }

  /**
   * True if some peer has another codec. Events must then also be encoded in a *basic* form, without the optional
   * features of the value codec.
   */
  get hasBasicPeers(): boolean {
    return this.#basicEncodingPeerCount > 0;
  }

  peers(): IterableIterator<Peer> {
    return this.#peers.values();
  }

  find(name: string): Peer | undefined {
    return this.#peers.get(name);
  }

  /**
   * Returns the peer for a node, creating it if necessary. Returns `undefined` if a newer epoch of the node is known.
   */
  getOrCreate(id: NodeId): Peer | undefined {
    const existing = this.#peers.get(id.name);
    if (existing !== undefined && existing.id.epoch === id.epoch) return existing;
    if (existing !== undefined && existing.id.epoch > id.epoch) return undefined;
    if (existing !== undefined) this.#end(existing);
    const { codec, membership } = this.#deps;
    // The state for decoding the peer's events: codec definitions, and topics by id.
    const dictionary = { decoder: codec.createDecoder(), topics: new Map<number, string>(), isBroken: false };
    const peer = new Peer({ name: id.name, epoch: id.epoch }, dictionary, this.#createLane(id, '', sharedBatchMax));
    peer.isSuspect = membership.findMember(id.name)?.status === 'suspect';
    this.#peers.set(id.name, peer);
    return peer;
  }

  linkChanged(event: LinkEvent): void {
    if (event.kind === 'up') {
      this.linkUp(event.link);
      return;
    }
    const peer = this.#peers.get(event.link.peer.name);
    if (peer === undefined || peer.link !== event.link) return;
    peer.link = undefined;
    for (const lane of peer.outLanes()) lane.detach();
    for (const lane of peer.retired) lane.end();
    for (const lane of peer.inLanes.values()) lane.close();
  }

  linkUp(link: Link): void {
    // Ignore links to clients that are not cluster members, such as the command line.
    if (link.peer.role !== 'peer' || !link.up) return;
    const peer = this.getOrCreate(link.peer);
    if (peer === undefined) return;
    peer.link = link;
    if (!peer.wasLinked) this.#setNeedsBasicEncoding(peer, !supportsCodec(this.#deps.codec, link));
    peer.wasLinked = true;
    peer.retired = [];
    for (const lane of peer.outLanes()) lane.attach(link);
    this.#deps.onCapacity();
  }

  memberChanged({ kind, member }: MemberEvent): void {
    const peer = this.#peers.get(member.name);
    if (peer === undefined) return;
    if (kind === 'left' || kind === 'failed') {
      if (member.epoch >= peer.id.epoch) this.#end(peer);
    } else if (peer.isSameEpoch(member)) {
      peer.isSuspect = member.status === 'suspect';
      this.#deps.onCapacity();
    }
  }

  /** Applies a change of a peer's interest rows. The kind `gone` means that all its rows are removed. */
  interestChanged(change: TableChange): void {
    if (change.kind === 'gone') {
      const existing = this.#peers.get(change.node.name);
      if (existing?.isSameEpoch(change.node) === true) this.#dropInterest(existing);
      return;
    }
    const peer = this.getOrCreate(change.node);
    if (peer === undefined) return;
    if (change.kind === 'removed') this.routes.remove(peer, change.key);
    else if (!this.routes.set(peer, change.key, change.value)) this.#deps.onMalformedRow(peer, change.key);
    const key = findInterestKey(change.key);
    // Both kinds of row announce a lossless subscription, which needs its own lane. The kind `member` is for one that
    // belongs to a group.
    if (key?.kind === 'lane' || key?.kind === 'member') this.#syncLane(peer, change.key, key.lane);
    const interest = peer.interest.get(change.key);
    if (interest?.kind === 'pattern' && interest.interest.groups.length > 0) {
      this.#deps.onGroups(peer, interest.interest.groups);
    }
    this.#deps.onCapacity();
  }

  /** Ends every lane gracefully, because the bus stops. */
  close(): void {
    for (const peer of this.#peers.values()) {
      for (const lane of peer.inLanes.values()) lane.close();
      for (const lane of peer.outLanes()) lane.close();
      this.routes.clear(peer);
    }
    this.#peers.clear();
  }

  #setNeedsBasicEncoding(peer: Peer, isNeeded: boolean): void {
    if (peer.isBasic !== isNeeded) this.#basicEncodingPeerCount += isNeeded ? 1 : -1;
    peer.isBasic = isNeeded;
  }

  #end(peer: Peer): void {
    this.#peers.delete(peer.id.name);
    this.#setNeedsBasicEncoding(peer, false);
    this.routes.clear(peer);
    for (const lane of peer.outLanes()) lane.end();
    for (const lane of peer.inLanes.values()) lane.close();
    this.#deps.onEnded(peer);
    this.#deps.onCapacity();
  }

  #createLane(id: NodeId, key: string, batchMax: number): OutLane {
    const { windowEventsMax, windowBytesMax, ownLaneEventsMax } = this.#deps.options;
    return new OutLane(this.#deps.lanes, {
      node: id.name,
      epoch: id.epoch,
      key,
      window: { eventsMax: key === '' ? windowEventsMax : ownLaneEventsMax, bytesMax: windowBytesMax },
      batchMax,
      windowId: () => this.#nextWindowId++,
    });
  }

  #dropInterest(peer: Peer): void {
    this.routes.clear(peer);
    for (const lane of peer.ownLanes.values()) lane.close();
    peer.ownLanes.clear();
    this.#deps.onCapacity();
  }

  /** Opens or retires the lane for a peer's lossless subscription, to match its interest row. */
  #syncLane(peer: Peer, rowKey: string, laneKey: string): void {
    const row = peer.interest.get(rowKey);
    const lane = peer.ownLanes.get(laneKey);
    if (row?.kind !== 'lane') {
      if (lane !== undefined) retire(peer, lane);
      peer.ownLanes.delete(laneKey);
      this.#deps.onCapacity();
    } else if (lane === undefined && peer.ownLanes.size < losslessLanesMax) {
      const opened = this.#createLane(peer.id, laneKey, row.interest.batchMax);
      peer.ownLanes.set(laneKey, opened);
      if (peer.link !== undefined) opened.attach(peer.link);
    }
  }
}

/**
 * Stops a lane whose subscription has ended. The peer may still send the results of its handlers for events in flight,
 * so the lane is retained for those. Lanes that were retired earlier and have nothing in flight are removed here.
 */
function retire(peer: Peer, lane: OutLane): void {
  lane.retire();
  peer.retired = [...peer.retired, lane].filter(({ inFlight }) => inFlight > 0);
}

function supportsCodec(codec: LaneCodec, { peer }: Link): boolean {
  return codec.capabilities.every((capability) => peer.capabilities.has(capability));
}

/** Maximum number of events in one frame of the shared lane. Larger frames save nothing. */
const sharedBatchMax = 256;

/**
 * Maximum number of lanes for the lossless subscriptions of one peer. It is twice the number of such subscriptions that
 * a node may have, because the rows of new ones may arrive before those of old ones are removed.
 */
const losslessLanesMax = 2 * lanesOfNodeMax;
