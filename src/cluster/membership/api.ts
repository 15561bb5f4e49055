/**
 * The interfaces of membership, which says which nodes belong to the cluster now. A member is identified by its name
 * and its epoch, a number that is higher for each later run (generation) of that name. A link is the TCP connection
 * between two members. A table is a set of rows that one node writes and all nodes replicate, such as its services.
 * Gossip carries a digest of each, so that stale replicas are noticed.
 */
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';

/**
 * `alive`: the member responds. `suspect`: a node could not reach it; send work elsewhere, but keep its state. `left`:
 * it left gracefully. `failed`: it was removed. `left` and `failed` take a member off the list.
 */
export type MemberStatus = 'alive' | 'suspect' | 'left' | 'failed';

/** A member of the cluster. */
export interface Member extends NodeId {
  /** `host:port` for datagrams and connections. */
  readonly address: string;
  readonly status: MemberStatus;
  /**
   * The member's own counter within one epoch. It grows when the member refutes a suspicion or changes its metadata.
   */
  readonly incarnation: number;
  /** Lowest and highest wire version that the member speaks. */
  readonly wireMin: number;
  readonly wireMax: number;
  /**
   * Delay in milliseconds when this object was created. For a suspect: how long it has been silent. Otherwise: how late
   * its event loop was when it last responded. Absent or 0 if it is on time or the delay is unknown.
   */
  readonly lagMs?: number;
  /** The application's metadata. `undefined` until it has been fetched. */
  readonly metadata: Uint8Array | undefined;
  /** Tags of the node and information about its host. Absent until this node has a link to it. */
  readonly tags?: Readonly<Record<string, string>>;
}

/** A change of a member. `member` is its new state. */
export interface MemberEvent {
  readonly kind: 'joined' | 'updated' | 'suspect' | 'alive' | 'left' | 'failed';
  readonly member: Member;
}

/** An observation that a link made about a member's health. */
export interface LinkEvidence {
  readonly node: NodeId;
  readonly address: string;
  /**
   * `refused`: nothing listens at the member's port. `reset`: the connection broke. `closed`: it ended gracefully.
   * `heard`: data arrived. `silent`: the link is open but receives nothing, while other links do.
   */
  readonly kind: 'refused' | 'reset' | 'closed' | 'heard' | 'silent';
  /** For `heard`: how long ago the last bytes arrived. @defaultValue 0 */
  readonly agoMs?: number;
}

/** Summary of a single-writer table, small enough for every acknowledgement. */
export interface TableDigest {
  readonly revision: number;
  /** Hash over all rows at that revision. */
  readonly hash: number;
}

/** A table whose digest travels with gossip. */
export interface DigestSource {
  /** The current digest of this node's own rows. */
  own(): TableDigest;
  /** Receives another node's digest. Called often, so it MUST be cheap. */
  heard(from: NodeId, digest: TableDigest): void;
}

/** The members of the cluster. Implemented by SWIM gossip and by a fixed list. */
export interface Membership {
  /** This node. `incarnation` and `metadata` change while it runs, and so may `epoch`. */
  readonly self: Member;
  /** Optional. Equals `self.epoch`, without creating a `Member`. */
  readonly ownEpoch?: number;
  /** All members that were not removed, including this node, in no particular order. */
  members(): readonly Member[];
  findMember(name: string): Member | undefined;
  /**
   * Calls the listener for events from now on, never inside this call. To miss nothing, read `members()` in the same
   * turn.
   */
  listen(listener: (event: MemberEvent) => void): Unlisten;
  /** Sends a table's digest with gossip. Use the same name on every node, and at most 16 names. */
  attachDigest(name: string, source: DigestSource): Unlisten;
  /** Reports an observation of a link. It can shorten or end a suspicion, but never removes a member by itself. */
  report(evidence: LinkEvidence): void;
  /**
   * Optional. The highest epoch of a name whose processes have all ended, however long ago, or 0 if it is unknown. A
   * node whose clock was set back learns it from its peers.
   */
  findLastEpoch?(name: string): number;
  /**
   * Optional. Learns an earlier epoch of this node from an authenticated peer. If it is higher than the current one,
   * this node starts a new generation above it, and `self.epoch` changes.
   */
  learnOwnEpoch?(epoch: number): void;
  /**
   * Optional. Until the returned function is called, drops each datagram from these members (at these epochs) for which
   * `isIgnored` returns true, so that they remove this node. `isIgnored` must not call the membership. A later call
   * replaces an earlier one.
   */
  ignore?(members: readonly Member[], isIgnored: (member: Member) => boolean): Unlisten;
  /**
   * Optional. While `isStalled` returns true, this node does not refute reports that it is suspect or has failed, so
   * that the others remove it. It refutes them afterwards. `isStalled` may read the membership, but must not change it.
   */
  deferRefutations?(isStalled: () => boolean): void;
  /** Optional. True if the program has given seeds, and none has turned out to be this node. */
  readonly hasOnlyOtherSeeds?: boolean;
  /** Changes this node's metadata, up to `memberMetadataBytesMax` bytes. Throws `too-large`. */
  updateMetadata(metadata: Uint8Array): void;
  /**
   * Resolves when this node listens and is a member: a seed (a configured address at which to join) responded, or it is
   * the first node. Rejects with `name-taken`, `join-failed` or `incompatible`; then nothing is left running.
   */
  start(): Promise<void>;
  /** Announces that this node leaves, and waits until enough members were notified, at most `timeoutMs`. */
  leave(timeoutMs: number): Promise<void>;
  /** Stops immediately without notifying the others. Idempotent. */
  stop(): Promise<void>;
}

/** A message that a user sent by gossip. */
export interface GossipMessage {
  readonly from: NodeId;
  readonly topic: string;
  /** A copy that belongs to the receiver. */
  readonly bytes: Uint8Array;
  /** True if it was sent to this node alone. */
  readonly direct: boolean;
}

/**
 * Small messages that travel with gossip, for hints and signals. Delivery is best effort and unordered. For events
 * and calls use the bus and RPC.
 */
export interface Gossip {
  /**
   * Sends a message to all other members. Each gets it at most once; nearly all get it, mostly within a second.
   * Throws `too-large` above `spreadBytesMax` bytes or `spreadTopicBytesMax` bytes of topic, and `overloaded` when
   * too many messages wait.
   */
  spread(topic: string, bytes: Uint8Array): void;
  /**
   * Sends a message to one member in one datagram. Returns false if no member has that name and epoch. Throws
   * `too-large`.
   */
  send(to: NodeId, topic: string, bytes: Uint8Array): boolean;
  /** Calls the listener for messages on a topic from other members, never inside another call of this membership. */
  listen(topic: string, listener: (message: GossipMessage) => void): Unlisten;
}

/** How healthy this node considers itself. */
export interface MembershipHealth {
  /**
   * The local health score of Lifeguard, an extension of SWIM. 0 is healthy; each step makes this node wait one unit
   * longer before it suspects others.
   */
  readonly score: number;
  /** How late the event loop was at its last stall. 0 once it runs on time again. */
  readonly lagMs: number;
  /**
   * True if nothing at all arrives from two or more peers although timers run on time. This node's own network is then
   * the likely cause.
   */
  readonly deaf: boolean;
}

/** How much of the recently known cluster is out of reach. */
export interface PartitionState {
  /**
   * Members that are reachable or failed, including this node. Members that left, or are known to have ended, do not
   * count.
   */
  readonly knownCount: number;
  /** Known members that have failed. Suspects do not count. */
  readonly lostCount: number;
  /** Becomes true when half of the known members are lost, and false when only a quarter is. */
  readonly partitioned: boolean;
  /** True if more than half of the known members are reachable. */
  readonly quorum: boolean;
}

/** The state of the cluster as a whole. Every `Membership` in this package provides it. */
export interface ClusterWatch {
  readonly health: MembershipHealth;
  readonly partition: PartitionState;
  /** Calls the listener when `partitioned` or `quorum` changes, never inside this call. */
  listenPartition(listener: (state: PartitionState) => void): Unlisten;
  /** Throws `quorum-lost` unless more than half of the known members are reachable. */
  requireQuorum(): void;
}
