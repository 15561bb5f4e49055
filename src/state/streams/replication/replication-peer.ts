/**
 * The messages of the protocol that replicates streams between nodes.
 *
 * A _term_ is a period with one leader and the same followers. Comparing the terms of two replicas gives the _fork_,
 * the first sequence at which their logs differ. A record is _confirmed_ when all in-sync replicas have it. _Hidden_
 * records were discarded by a lowered retention, but stay on disk for a _grace period_, so that a rollback can restore
 * them.
 */
import type { ConfirmedMark, Term, TermHistory } from '../machine/term-history.ts';
import type { LogBatch, LogGrace } from '../../../io/storage/log.ts';
import type { StateChange } from '../../../io/storage/state-store.ts';
import type { StreamDefinition } from '../api.ts';
import type { FollowerNames } from '../stream-directory.ts';
import type { SequenceRange } from './corruption.ts';

/** The response to `drop`: what the node has stored of the removal. On a full disk both fields may be false. */
export interface DropResponse {
  /** The node has stored a tombstone with the id of the stream, so it can inform replicas that return later. */
  readonly isNoted: boolean;
  /** The node has neither files nor rows of the stream. */
  readonly isDeleted: boolean;
}

/** Identifies a replicated stream. A stream that is removed and defined again has another id. */
export interface StreamIdentity {
  readonly stream: string;
  readonly id: string;
}

/** The tombstone of a removed stream. */
export interface RemovalNote {
  /** A node that has not been a replica since the removal, preferably the one that removed the stream. */
  readonly by?: string | undefined;
  /** The terms that the removing node knew, encoded by `termsToHistory`. */
  readonly history?: string | undefined;
}

/** Notification that a stream was removed. */
export interface Removal extends StreamIdentity, RemovalNote {}

/** Queries a node's `ReplicaStatus` for a stream. */
export interface StatusRequest extends StreamIdentity {
  /** The name of the calling node, if it has lost files. A leader then drops it as a follower. */
  readonly resigning?: string | undefined;
}

/** Queries whether a node's disk could serve a stream. */
export interface DiskRequest extends StreamIdentity {
  /** If set, a nearly full disk fails the check too. */
  readonly needsRoom?: true;
}

/** The metadata that all replicas of a stream share. */
export interface StreamMetadata extends StreamIdentity {
  readonly definition: StreamDefinition;
  readonly createdMs: number;
}

/** The status of the leader (`home`). */
export interface LeaderStatus extends TermHistory, FollowerNames {
  readonly kind: 'home';
  /** True if the stream is strict: the registry names its leader, so that it never has two. */
  readonly isStrict: boolean;
  /** The id of the stream. */
  readonly id: string;
}

/** The status of a replica that is not the leader (`holder` on the wire). */
export interface WaitingStatus extends TermHistory {
  readonly kind: 'holder';
  readonly id: string;
  /** The random id of the replica, which changes when the node loses its files. */
  readonly holder: string;
  /** True if the replica's consumers and positions may be incomplete because of corruption. */
  readonly isDamaged: boolean;
  /**
   * True if the replica has had every confirmed record at some time since its start, so its disk is neither restored
   * nor truncated.
   */
  readonly isProven: boolean;
  /** The node to which this former leader has just handed the stream over. */
  readonly successor?: string | undefined;
}

/**
 * A node's role in a stream. `none` with `isFailing` means that the node has records but cannot be the leader, and
 * `lastTerm` is then the number of its newest term. The cause is its disk, unless `isStopping` is set.
 */
export type ReplicaStatus =
  | LeaderStatus
  | WaitingStatus
  | ({ readonly kind: 'removed' } & RemovalNote)
  | {
      readonly kind: 'none';
      readonly isFailing?: boolean;
      readonly isStopping?: boolean;
      readonly lastTerm?: number | undefined;
    };

/** Identifies a range of records of a stream. */
export interface RangeRequest extends StreamIdentity, SequenceRange {}

/** The first batches of a range, with the term history that identifies their records. */
export interface HeldRecords {
  readonly history: TermHistory;
  readonly batches: readonly LogBatch[];
}

/** The result of `check`: the node can read its records before `next`, except for the corrupt ranges (`damaged`). */
export interface CheckedRange {
  readonly next: number;
  readonly damaged: readonly SequenceRange[];
}

/** A leader's request that a node become its follower. */
export interface ReplicationRequest extends StreamMetadata {
  /** The name of the leader. */
  readonly home: string;
  /** Random id of the new session. The follower rejects updates of earlier sessions. */
  readonly session: string;
}

/** The response to `open`. `next` is the first sequence that the follower needs. */
export interface ReplicationStart {
  readonly next: number;
  /** The random id of the replica, which changes when the node loses its files. */
  readonly holder: string;
  /** The random id of the replica's current run, which lasts from its start to its stop. */
  readonly run: string;
  /** The follower's disk is low, so it would delete hidden records immediately. */
  readonly skipsHidden?: true;
}

/** The leader's changes since the previous update of a session. */
export interface ReplicationUpdate {
  readonly stream: string;
  readonly session: string;
  /** The oldest record that the leader shows to readers. During a grace period, `batches` may have older ones. */
  readonly first: number;
  /**
   * The follower may delete the records before this sequence. It is below `first` if records are hidden, or if the
   * leader has deleted records only because of its limits.
   */
  readonly released: number;
  /** The grace period of the leader's log, which the follower's view of the resources may not show yet. */
  readonly grace?: LogGrace | undefined;
  readonly batches: readonly LogBatch[];
  /** Changes of consumers and positions. The first update of a session has the whole state. */
  readonly changes: readonly StateChange[];
  /** All terms. Set in the first update, and when a new term has begun. */
  readonly terms: readonly Term[] | undefined;
  /** How far the leader knows the records to be confirmed, set when that has changed. */
  readonly confirmed?: ConfirmedMark | undefined;
}

/**
 * Records after the fork that a returning replica submits to the leader, such as those from the other side of a
 * partition.
 */
export interface MergeOffer {
  readonly stream: string;
  /** The newest term of the leader when `fork` was computed. */
  readonly term: string;
  readonly fork: number;
  /** The sender's consumers, with their stored options. The leader creates the missing ones. */
  readonly consumers: readonly (readonly [name: string, settings: Uint8Array])[];
  /** The history of the sender. */
  readonly terms: readonly Term[];
  readonly batches: readonly LogBatch[];
}

/**
 * The request of a stopping leader that its follower subscribe to the topics of the stream. A stream with topics
 * _records_ their events from the bus. The follower takes that recording over without a gap, by means of marker events.
 */
export interface StandbyRequest {
  readonly stream: string;
  /**
   * The topic of the markers. Each cluster member publishes one marker event. The old leader records that member's
   * events before the marker, and the follower those after it. Each handover has its own topic.
   */
  readonly marker: string;
}

/** Ends the handover of a recording. `members` are those whose markers the leader has received. */
export interface RecordingEnd extends StandbyRequest {
  readonly members: readonly string[];
}

/** The calls between nodes with a data directory that replicate streams; see docs/internals/replication.md. */
export interface ReplicationPeer {
  status(request: StatusRequest): Promise<ReplicaStatus>;
  /** Begins a session with a follower. The follower first aligns its log, and submits the records that only it has. */
  open(request: ReplicationRequest): Promise<ReplicationStart>;
  /** Sends changes to a follower. Resolves when they are stored. */
  update(update: ReplicationUpdate): Promise<void>;
  /** Submits records to the leader. Resolves when the sender may delete them. */
  merge(offer: MergeOffer): Promise<void>;
  /** Makes a follower subscribe to the topics of the stream. Resolves when all members know the subscription. */
  standBy(request: StandbyRequest): Promise<void>;
  /** Notifies the follower that all events before the markers are stored as records. */
  endRecording(end: RecordingEnd): Promise<void>;
  /** Fetches records for a replica whose own are corrupt. */
  read(request: RangeRequest): Promise<HeldRecords>;
  /** Makes the node read the beginning of a range, and repair what it can. */
  check(request: RangeRequest): Promise<CheckedRange>;
  /** Resolves if the follower can store a change now. */
  tryDisk(request: DiskRequest): Promise<void>;
  /** Notifies a node that the stream was removed. */
  drop(removal: Removal): Promise<DropResponse>;
  /** Notifies a leader of a removal that it missed. If the stream is in use, it continues with a new id. */
  dropLate(removal: Removal): Promise<void>;
}
