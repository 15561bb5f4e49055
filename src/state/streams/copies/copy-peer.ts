import type { ConfirmedMark, Term, TermHistory } from '../machine/term-history.js';
import type { LogBatch, LogGrace } from '../../../io/storage/log.js';
import type { StateChange } from '../../../io/storage/state-store.js';
import type { StreamDefinition } from '../api.js';
import type { CopyNames } from '../stream-directory.js';
import type { SequenceRange } from './damage.js';

/** What a node has stored of a removal. A full disk may refuse both. */
export interface DropAnswer {
  /** Its disk has the id of the removed stream, so it tells replicas that come later. */
  readonly isNoted: boolean;
  /** It has neither files nor rows of the stream. */
  readonly isDeleted: boolean;
}

/** Names a replicated stream. If it is removed and defined again, it has another id. */
export interface StreamIdentity {
  readonly stream: string;
  readonly id: string;
}

/** What a node knows of the removal of a stream. */
export interface RemovalNote {
  /** A node that has been no replica since, if possible the one that removed it. Earlier releases name none. */
  readonly by?: string | undefined;
  /** What the node that removed it knew of its terms; see `termsToHistory`. Earlier releases leave it out. */
  readonly history?: string | undefined;
}

/** Says that a stream was removed. */
export interface Removal extends StreamIdentity, RemovalNote {}

/** Asks a node what it has of a stream. */
export interface StatusRequest extends StreamIdentity {
  /** The node that asks, if it has lost files. A leader then stops to count it as a follower. Earlier releases ignore this. */
  readonly resigning?: string | undefined;
}

/** Asks a node whether its disk could serve a stream. */
export interface DiskRequest extends StreamIdentity {
  /** The disk must not be nearly full either. */
  readonly needsRoom?: true;
}

/** What all nodes that hold a stream know of it. */
export interface StreamFacts extends StreamIdentity {
  readonly definition: StreamDefinition;
  readonly createdMs: number;
}

/** The answer of a leader. */
export interface LeaderStatus extends TermHistory, CopyNames {
  readonly kind: 'home';
  /** Nodes of earlier releases leave it out. */
  readonly isStrict?: boolean;
  /** The id of the stream. Nodes of earlier releases leave it out. */
  readonly id?: string;
}

/** The answer of a node that has records and is not the leader. Nodes of earlier releases send only the history. */
export interface WaitingStatus extends TermHistory {
  readonly kind: 'holder';
  readonly id?: string;
  /** See `HeldRow.holder`. */
  readonly holder?: string;
  /** See `Candidate.isDamaged`. */
  readonly isDamaged?: boolean;
  /** See `Succession.isProven`. */
  readonly isProven?: boolean;
  /** See `Candidate.successor`. */
  readonly successor?: string | undefined;
}

/**
 * What a node has of a stream. With `isFailing`, it has records but cannot be the leader, and `lastTerm` is the number of its newest term.
 * With `isStopping`, the reason is not its disk.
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

/** Names some records of a stream. */
export interface RangeRequest extends StreamIdentity, SequenceRange {}

/** The first batches of a range, with the history that says which records they are. */
export interface HeldRecords {
  readonly history: TermHistory;
  readonly batches: readonly LogBatch[];
}

/** A node can read its records before `next`, except for the damaged ones. */
export interface CheckedRange {
  readonly next: number;
  readonly damaged: readonly SequenceRange[];
}

/** A leader asks a node to keep a replica. */
export interface CopyRequest extends StreamFacts {
  /** The leader. */
  readonly home: string;
  /** See `HeldRow.format`. */
  readonly format?: 2;
  /** Random. Updates of earlier sessions are refused. */
  readonly session: string;
}

/** Where the follower goes on. */
export interface CopyStart {
  readonly next: number;
  /** See `HeldRow.holder`. */
  readonly holder: string;
  /** See `HeldStream.run`. Earlier releases leave it out. */
  readonly run?: string;
  /** The follower's disk is low, so it would delete hidden records at once. Earlier releases leave it out, and never send such records. */
  readonly skipsHidden?: true;
}

/** What is new at the leader. */
export interface CopyUpdate {
  readonly stream: string;
  readonly session: string;
  /** The oldest record that the leader shows to readers. During a grace period, `batches` may have older ones. */
  readonly first: number;
  /** Nobody needs the records before this one. It is below `first` if limits or a full disk made the leader delete more, or if records are hidden. Earlier releases leave it out. */
  readonly released?: number;
  /** The grace period of the leader's log. The follower's copy of the resources may not have it yet. Earlier releases leave it out, and ignore it. */
  readonly grace?: LogGrace | undefined;
  readonly batches: readonly LogBatch[];
  /** Consumers and positions. The first update of a session has all of them. */
  readonly changes: readonly StateChange[];
  /** Set in the first update, and when a term has begun. */
  readonly terms: readonly Term[] | undefined;
  /** See `HeldRow.confirmed`. Set when it is new. Earlier releases leave it out. */
  readonly confirmed?: ConfirmedMark | undefined;
}

/** Records that the other half of a partition has written. */
export interface MergeOffer {
  readonly stream: string;
  /** The newest term of the leader when `fork` was computed. */
  readonly term: string;
  readonly fork: number;
  /** Consumers of the sender, with their stored options. The leader makes those that it lacks. */
  readonly consumers: readonly (readonly [name: string, settings: Uint8Array])[];
  /** The history of the sender. */
  readonly terms: readonly Term[];
  readonly batches: readonly LogBatch[];
}

/** A leader that stops asks its follower to record the topics of the stream. */
export interface StandbyRequest {
  readonly stream: string;
  /** The topic of the markers. Each handover has its own. */
  readonly marker: string;
}

/** The members whose markers the leader has seen. */
export interface RecordingEnd extends StandbyRequest {
  readonly members: readonly string[];
}

/** What nodes with a data folder ask of each other for replicated streams. */
export interface CopyPeer {
  status(request: StatusRequest): Promise<ReplicaStatus>;
  /** The node first hands in what only it has. */
  open(request: CopyRequest): Promise<CopyStart>;
  /** Resolves when the update is stored. */
  update(update: CopyUpdate): Promise<void>;
  /** Resolves when the sender may delete the records. */
  merge(offer: MergeOffer): Promise<void>;
  /** Resolves when all members know the subscription of the follower. */
  standBy(request: StandbyRequest): Promise<void>;
  /** The follower has all events before the markers as records. */
  endRecording(end: RecordingEnd): Promise<void>;
  /** Gives records to a replica whose own are damaged. Nodes of earlier releases reject this and `check`. */
  read(request: RangeRequest): Promise<HeldRecords>;
  /** The node reads the beginning of a range, and repairs what it can. */
  check(request: RangeRequest): Promise<CheckedRange>;
  /** Resolves if the follower can store a change now. Nodes of earlier releases reject it. */
  tryDisk(request: DiskRequest): Promise<void>;
  /** The stream was removed. Earlier releases answer nothing. */
  drop(removal: Removal): Promise<DropAnswer | undefined>;
  /** Tells a leader that it has missed a removal. It keeps a stream that is in use, with a new id. Earlier releases reject it. */
  dropLate(removal: Removal): Promise<void>;
}
