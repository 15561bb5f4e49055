import { hashText } from '../../../base/hash.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findTopicPartition } from '../../../base/partition.ts';
import { parsePattern, topicToSegments, type TopicPattern } from '../../../base/topic.ts';
import {
  bucketOf,
  findInterestKey,
  readHashes,
  readLaneInterest,
  readPatternInterest,
  type GroupInterest,
  type InterestKey,
  type PatternInterest,
} from '../machine/interest-row.ts';
import { isFreeStrategy, type Progress } from '../machine/group.ts';
import { TopicTrie } from '../machine/topic-trie.ts';
import type { CurrentGroupStrategy } from '../api.ts';
import { type Followers, isHistoryRecordTopic, namesHistoryTopics } from '../followers.ts';
import type { NumberedTopic } from '../lanes/event-encoder.ts';
import { findLatestProgress } from '../member-progress.ts';
import type { RemoteResponder, Route, RouteGroup, RouteLane, RouteMember } from '../outlet.ts';
import type { InterestKind } from './interest-writer.ts';
import type { Peer, PeerInterest } from './peer.ts';
import { emptyReceipt } from '../delivery-plan.ts';

/** A route with the peers and lanes to send to. */
export interface PeerRoute extends Route, NumberedTopic {
  /** Nodes with subscriptions outside groups. */
  readonly peers: readonly Peer[];
  /** The dedicated lanes of lossless subscriptions outside groups. */
  readonly lanes: readonly { readonly peer: Peer; readonly key: string }[];
  readonly groups: readonly PeerRouteGroup[];
  /** The matching interest rows. */
  readonly wants: readonly PeerInterest[];
}

/**
 * Returns the part of a route that remains without the subscriptions whose ids are in `bypassed`. A publisher bypasses
 * a subscription when it delivers the event to it by other means. For example, a device report reaches a stream through
 * calls that are retried, so a peer whose only subscription is that stream needs no bus event.
 */
export function withoutBypassed(
  route: PeerRoute,
  bypassed: readonly string[] | undefined,
): Pick<PeerRoute, 'peers' | 'lanes'> {
  if (bypassed === undefined) return route;
  const peers = route.peers.filter((peer) =>
    route.wants.some((row) => row.peer === peer && hasRemainingSubscription(row, bypassed)),
  );
  return { peers, lanes: route.lanes };
}

/**
 * Checks whether a row includes a subscription that is in no group, uses the shared lane, and is not bypassed. A row
 * lists its subscription `ids` only if all of them can be bypassed.
 */
function hasRemainingSubscription(row: PeerInterest, bypassed: readonly string[]): boolean {
  if (row.kind !== 'pattern') return row.kind !== 'lane';
  const { plain, ids } = row.interest;
  return plain > 0 && (ids === undefined || ids.some((id) => !bypassed.includes(id)));
}

/** A group with its peers. */
export interface PeerRouteGroup extends RouteGroup {
  readonly nodes: readonly PeerMember[];
}

/**
 * The routing table of the bus, which finds the peers that subscribed to a topic. Each peer announces its subscriptions
 * as *interest rows* in a replicated table. `PeerDirectory` updates this index as rows change, and `ClusterOutlet`
 * looks up topics in it.
 *
 * The resulting *route* lists peers, groups and lanes. A *group* is a set of subscriptions of which only one, chosen by
 * its *strategy*, gets each event. A *lane* is a channel for events to a peer: ordinary subscriptions share one, and
 * each *lossless* subscription (`overflow: 'block'`) has its own.
 *
 * Events and requests have one topic trie each, which always contains exactly the rows in the peers' `interest` maps.
 * The route of a topic is built on first use, and cached until a row changes. The state of links and lanes changes more
 * often, so it is not cached: `PeerMember` reads it on each access.
 *
 * A peer announces a large set of topics as hashes, split into *buckets* of one row each. A hash can match a topic by
 * collision, so the receiving node checks each event again. Rows and patterns of a later release are ignored.
 */
export class Routes {
  /** Tracks who subscribes to traces and logs. Every event pattern of a peer is passed to it. */
  followers: Followers | undefined;
  /** Called when rows change. */
  onChange: (() => void) | undefined;
  readonly #events = new TopicTrie<PeerInterest, PeerRoute>(buildRoute);
  readonly #requests = new TopicTrie<PeerInterest, readonly PeerInterest[]>((rows) => rows);
  /** The value of the last pattern row that was read, and its decoded form. */
  #lastValue: Uint8Array | undefined;
  #lastInterest: PatternInterest | undefined;

  find(topic: string): PeerRoute {
    return this.#events.size === 0 ? emptyRoute : this.#events.find(topic).match;
  }

  /** Returns the route of a broadcast: the peers whose patterns share a topic with `patterns`. */
  findOverlap(patterns: readonly TopicPattern[]): PeerRoute {
    return this.#events.size === 0 ? emptyRoute : this.#events.findOverlap(patterns);
  }

  /**
   * Lists the connected peers that respond to requests on a topic.
   *
   * A responder may serve only some topics of its pattern, such as the commands for those devices that are connected to
   * its node. If that applies to all ungrouped responders of a peer, `isUnsure` is true, and the requester must first
   * query whether the peer serves this topic.
   */
  findResponders(topic: string): readonly RemoteResponder[] {
    if (this.#requests.size === 0) return [];
    const responders = new Map<Peer, { plain: number; isUnsure: boolean; groups: RouteGroup[] }>();
    for (const row of this.#requests.find(topic).match) {
      if (row.kind !== 'pattern' || row.peer.link === undefined) continue;
      const responder = responders.get(row.peer) ?? { plain: 0, isUnsure: true, groups: [] };
      responders.set(row.peer, responder);
      responder.plain += row.interest.plain;
      if (row.interest.plain > 0 && row.interest.isUnsure !== true) responder.isUnsure = false;
      for (const group of row.interest.groups) addResponderGroup(responder.groups, row.peer, group);
    }
    return Array.from(responders, ([peer, responder]) => ({
      node: peer.id.name,
      isSuspect: peer.isSuspect,
      ...responder,
    }));
  }

  /** Adds or replaces a row of a peer. Returns false if it is malformed; the earlier row is then removed. */
  set(peer: Peer, keyText: string, value: Uint8Array): boolean {
    this.remove(peer, keyText);
    const key = findInterestKey(keyText);
    // Ignore a row of a later release.
    if (key === undefined) return true;
    // These rows hold a bucket of hashes: of whole topics (`hashed`), or of one topic segment (`indexed`).
    if (key.kind === 'hashed' || key.kind === 'indexed') {
      const hashes = readHashes(value);
      this.#setBucket(peer, key, hashes);
      return hashes !== undefined;
    }
    const row = this.#parseRow(peer, key, value);
    if (row === undefined) return false;
    peer.interest.set(keyText, row);
    const patterns = patternsOf(row);
    for (const pattern of patterns) this.#trieOf(key).add(pattern, row);
    if (key.kind !== 'requests') this.followers?.set(row, patterns);
    return true;
  }

  remove(peer: Peer, keyText: string): void {
    this.onChange?.();
    const key = findInterestKey(keyText);
    if (key?.kind === 'hashed' || key?.kind === 'indexed') {
      this.#setBucket(peer, key, undefined);
      return;
    }
    const row = peer.interest.get(keyText);
    if (row === undefined || key === undefined) return;
    peer.interest.delete(keyText);
    this.followers?.delete(row);
    for (const pattern of patternsOf(row)) this.#trieOf(key).remove(pattern, row);
  }

  /** Removes all rows of a peer. */
  clear(peer: Peer): void {
    this.onChange?.();
    for (const [key, row] of peer.interest) {
      const trie = findInterestKey(key)?.kind === 'requests' ? this.#requests : this.#events;
      for (const pattern of patternsOf(row)) trie.remove(pattern, row);
      this.followers?.delete(row);
    }
    peer.interest.clear();
  }

  #trieOf(key: InterestKey): TopicTrie<PeerInterest, unknown> {
    return key.kind === 'requests' ? this.#requests : this.#events;
  }

  #parseRow(peer: Peer, key: Exclude<InterestKey, BucketKey>, value: Uint8Array): PeerInterest | undefined {
    if (key.kind === 'lane' || key.kind === 'member') {
      const interest = readLaneInterest(value);
      const isMember = interest?.group !== undefined;
      return interest === undefined || isMember !== (key.kind === 'member')
        ? undefined
        : { kind: 'lane', peer, key: key.lane, interest };
    }
    // Equal rows share their value, so it is decoded only once.
    if (value !== this.#lastValue) this.#lastInterest = readPatternInterest(value);
    this.#lastValue = value;
    const interest = this.#lastInterest;
    return interest === undefined ? undefined : { kind: 'pattern', peer, text: key.pattern, interest };
  }

  /**
   * Sets or removes one bucket of hashes. All buckets of a pattern share one trie entry, so that routing checks only
   * one bucket.
   */
  #setBucket(peer: Peer, key: BucketKey, hashes: readonly number[] | undefined): void {
    const { text, index } = key.kind === 'hashed' ? wholeTopic : { text: key.pattern, index: key.index };
    // A local key for the combined entry, which differs from the keys of all announced rows.
    const rowKey = `x ${index} ${text}`;
    let row = peer.interest.get(rowKey);
    if (row === undefined) {
      if (hashes === undefined) return;
      row = { kind: 'values', peer, text, index, buckets: new Map() };
      peer.interest.set(rowKey, row);
      for (const pattern of patternsOf(row)) this.#events.add(pattern, row);
    }
    if (row.kind !== 'values') return;
    if (hashes === undefined) row.buckets.delete(key.bucket);
    else row.buckets.set(key.bucket, Uint32Array.from(hashes));
    if (row.buckets.size === 0) {
      peer.interest.delete(rowKey);
      for (const pattern of patternsOf(row)) this.#events.remove(pattern, row);
    }
    this.#events.invalidate();
  }
}

type BucketKey = Extract<InterestKey, { readonly kind: 'hashed' | 'indexed' }>;

/** The pattern and segment index for hashes of whole topics. The index -1 means that no single segment is hashed. */
const wholeTopic = { text: '/**', index: -1 };

/** One node's members of a group. The getters read the peer's current state, so a cached route stays valid. */
export class PeerMember implements RouteMember {
  readonly peer: Peer;
  readonly node: string;
  /** Identifies one start of the node. */
  readonly epoch: number;
  /** The creation number of the node's oldest member. */
  readonly order: number;
  /** Number of members on the node. */
  readonly members: number;
  readonly version: string | undefined;
  /** The lanes of lossless members. Empty if the members use the shared lane. */
  readonly lanes: readonly RouteLane[];
  /** True if the strategy may choose any member, so that one lane with capacity is enough. */
  readonly #mayChooseAnyMember: boolean;
  /** The name of the group, if its strategy is `least-pending`. */
  readonly #countedGroup: string | undefined;
  readonly #kind: InterestKind;

  constructor(peer: Peer, kind: InterestKind, interest: GroupInterest, lanes: readonly RouteLane[] = noLanes) {
    const { name, order, members, strategy } = interest;
    this.peer = peer;
    this.node = peer.id.name;
    this.epoch = peer.id.epoch;
    this.order = order;
    this.members = members;
    this.version = interest.version;
    this.lanes = lanes;
    this.#mayChooseAnyMember = isFreeStrategy(strategy);
    this.#countedGroup = strategy === 'least-pending' ? name : undefined;
    this.#kind = kind;
  }

  get inFlight(): number {
    const group = this.#countedGroup;
    if (group === undefined) return 0;
    if (this.#kind === 'requests') return this.peer.pendingRequests.countOf(group);
    if (this.lanes.length === 0) return this.peer.shared.pendingOf(group);
    return this.lanes.reduce((sum, lane) => sum + lane.inFlight, 0);
  }

  get progress(): Progress | undefined {
    const group = this.#countedGroup;
    if (group === undefined || this.#kind === 'requests') return undefined;
    return this.lanes.length === 0 ? this.peer.shared.progressOf(group) : findLatestProgress(this.lanes);
  }

  get hasCapacity(): boolean {
    if (this.lanes.length === 0) return this.peer.shared.hasCapacity;
    return this.#mayChooseAnyMember ? this.lanes.some(laneHasCapacity) : this.lanes.every(laneHasCapacity);
  }

  get usable(): boolean {
    return this.peer.isUsable;
  }
}

/** The lane of a lossless member. The getters read the lane's current state. */
class MemberLane implements RouteLane {
  readonly key: string;
  readonly order: number;
  readonly #peer: Peer;
  readonly #group: string;

  constructor(peer: Peer, key: string, group: string) {
    this.#group = group;
    this.#peer = peer;
    this.key = key;
    this.order = Number(key);
  }

  get inFlight(): number {
    return this.#peer.ownLanes.get(this.key)?.pendingOf(this.#group) ?? 0;
  }

  get progress(): Progress | undefined {
    return this.#peer.ownLanes.get(this.key)?.progressOf(this.#group);
  }

  get hasCapacity(): boolean {
    return this.#peer.ownLanes.get(this.key)?.hasCapacity === true;
  }
}

const noLanes: readonly RouteLane[] = [];

function laneHasCapacity(lane: RouteLane): boolean {
  return lane.hasCapacity;
}

/** Throws `group-conflict` when a peer uses another strategy for the group. */
export function assertGroupStrategy(peers: Iterable<Peer>, name: string, strategy: CurrentGroupStrategy): void {
  for (const peer of peers) {
    for (const row of peer.interest.values()) {
      if (row.kind !== 'pattern') continue;
      const other = row.interest.groups.find((group) => group.name === name);
      if (other === undefined || other.strategy === strategy) continue;
      const text = `group ${name} has strategy ${other.strategy} at ${peer.id.name}, not ${strategy}`;
      throw new ClusterError('group-conflict', text);
    }
  }
}

const emptyRoute: PeerRoute = {
  empty: true,
  isPlain: false,
  receipt: emptyReceipt,
  groups: [],
  peers: [],
  lanes: [],
  wants: [],
  number: 0,
};

/** Builds the route from the rows whose patterns match. `topic` is `undefined` for a broadcast. */
function buildRoute(rows: readonly PeerInterest[], topic: string | undefined): PeerRoute {
  const eligible = topic !== undefined && isHistoryRecordTopic(topic) ? rows.filter(mayReceiveHistoryTopic) : rows;
  const matching = topic === undefined ? eligible : eligible.filter((row) => needsTopic(row, topic));
  if (matching.length === 0) return emptyRoute;
  const peers = new Set<Peer>();
  const lanes: { peer: Peer; key: string }[] = [];
  const groupRows: PeerInterest[] = [];
  for (const row of matching) {
    if (row.kind === 'lane') {
      if (row.interest.group === undefined) lanes.push({ peer: row.peer, key: row.key });
      else groupRows.push(row);
    } else if (row.kind !== 'pattern') peers.add(row.peer);
    else {
      if (row.interest.plain > 0 && matchesPartitions(row.interest, topic)) peers.add(row.peer);
      if (row.interest.groups.length > 0) groupRows.push(row);
    }
  }
  const groups = findGroups(groupRows);
  if (peers.size + lanes.length + groups.length === 0) return emptyRoute;
  // The topic's id on the wire (`number`) is 0 until the event encoder assigns one.
  return {
    empty: false,
    isPlain: lanes.length === 0,
    receipt: Object.freeze({ local: 0, nodes: peers.size, groups: 0, dropped: 0 }),
    number: 0,
    peers: [...peers],
    lanes,
    groups,
    wants: matching,
  };
}

/**
 * The groups that were last built from a list of rows, by its first row. A rule has a member on every node and matches
 * the topics of all devices, so their routes share these objects. A row that changes is replaced by a new object, which
 * makes the lists differ.
 */
const groupsByFirstRow = new WeakMap<
  PeerInterest,
  { readonly rows: readonly PeerInterest[]; readonly groups: readonly PeerRouteGroup[] }
>();

function findGroups(rows: readonly PeerInterest[]): readonly PeerRouteGroup[] {
  const [first] = rows;
  if (first === undefined) return emptyRoute.groups;
  const cached = groupsByFirstRow.get(first);
  if (cached?.rows.length === rows.length && cached.rows.every((row, at) => row === rows[at])) return cached.groups;
  const groups = buildGroups(rows);
  groupsByFirstRow.set(first, { rows, groups });
  return groups;
}

function buildGroups(rows: readonly PeerInterest[]): readonly PeerRouteGroup[] {
  const groups = new Map<string, { strategy: CurrentGroupStrategy; members: Map<Peer, GroupInterest> }>();
  const memberLanes: { peer: Peer; group: string; lane: RouteLane }[] = [];
  for (const row of rows) {
    if (row.kind === 'pattern') for (const group of row.interest.groups) addMember(groups, row.peer, group);
    else if (row.kind === 'lane' && row.interest.group !== undefined) {
      const { group } = row.interest;
      memberLanes.push({ peer: row.peer, group, lane: new MemberLane(row.peer, row.key, group) });
    }
  }
  return Array.from(groups, ([name, { strategy, members }]) => ({
    name,
    strategy,
    nodes: Array.from(members, ([peer, interest]) => {
      const peerLanes = memberLanes.filter((other) => other.peer === peer && other.group === name);
      return new PeerMember(
        peer,
        'events',
        interest,
        peerLanes.map(({ lane }) => lane),
      );
    }),
  }));
}

/**
 * Nodes report commands and alarms to the device history on internal topics below `/scalebus/history/`. Only a
 * subscription that names those topics explicitly may get them, so one to `/**` must not. This is checked at the
 * sender, so that they do not cross the network in vain.
 */
function mayReceiveHistoryTopic(row: PeerInterest): boolean {
  if (row.kind === 'lane') return row.interest.patterns.some((text) => namesHistoryTopics(text));
  return row.kind === 'values' || namesHistoryTopics(row.text);
}

/** A broadcast has no `topic`, and reaches all partitions. */
function matchesPartitions({ partitions }: PatternInterest, topic: string | undefined): boolean {
  if (partitions === undefined || topic === undefined) return true;
  return partitions.some((one) => findTopicPartition(topic, one) === one.index);
}

/**
 * Checks a topic against what narrows the pattern of a row: its partitions, or the hashes of a `values` row. There, a
 * pattern such as `/device/{id}/report` matches every device, and the hashes say which ids the peer subscribed to.
 */
function needsTopic(row: PeerInterest, topic: string): boolean {
  if (row.kind === 'pattern') return row.interest.groups.length > 0 || matchesPartitions(row.interest, topic);
  if (row.kind !== 'values') return true;
  const hash = hashText(row.index < 0 ? topic : (topicToSegments(topic)[row.index] ?? ''));
  return row.buckets.get(bucketOf(hash))?.includes(hash) === true;
}

function addMember(
  groups: Map<string, { strategy: CurrentGroupStrategy; members: Map<Peer, GroupInterest> }>,
  peer: Peer,
  group: GroupInterest,
): void {
  const entry = groups.get(group.name) ?? { strategy: group.strategy, members: new Map<Peer, GroupInterest>() };
  groups.set(group.name, entry);
  const other = entry.members.get(peer);
  // A node may have several patterns for one group: use the larger count and the older member.
  const order = Math.min(group.order, other?.order ?? group.order);
  const members = Math.max(group.members, other?.members ?? 0);
  entry.members.set(peer, { ...group, order, members });
}

function addResponderGroup(groups: RouteGroup[], peer: Peer, group: GroupInterest): void {
  if (groups.some(({ name }) => name === group.name)) return;
  const { name, strategy } = group;
  groups.push({ name, strategy, nodes: [new PeerMember(peer, 'requests', group)] });
}

/** The parsed patterns of a row; a malformed pattern matches nothing. */
function patternsOf(row: PeerInterest): readonly TopicPattern[] {
  const strings = row.kind === 'lane' ? row.interest.patterns : [row.text];
  return strings.flatMap((text) => {
    try {
      return parsePattern(text);
    } catch {
      // The pattern is malformed, or has the syntax of a later release, so it cannot be routed.
      return [];
    }
  });
}
