import type { MonotonicMs } from '../../core/clock.js';
import type { History } from './history.js';
import type { RecordUnion } from './record-union.js';
import { SlotContents, type StoredRecord } from './slot-contents.js';
import type { Term } from './term.js';

/** What a node knows of one slot. */
export class SlotState {
  readonly index: number;
  contents: SlotContents = new SlotContents();
  /** The newest term that this node has promised or seen. Older ones are refused. */
  promised: Term | undefined;
  /** Set while this node asks the others. */
  question: Question | undefined;
  /** Set while this node owns the slot. */
  ownership: Ownership | undefined;
  /** Set while this node keeps the copy, or gets it. */
  following: Following | undefined;
  /** Changes of the last term of this node that nobody has confirmed yet. They are confirmed in its next term. */
  carried: WaitingChange[] = [];
  /** Not before this time does the node ask whether it may own the slot. */
  askAt: number = 0;
  /** Another node asked this one to take the slot, although it is not the first in rank. */
  isOffered: boolean = false;
  /** How often this node gave the slot to a node that has more records, since it was last owned. */
  passedOn: number = 0;
  /** Not before this time does the node offer records again that it need not keep. */
  offerAt: number = 0;

  constructor(index: number) {
    this.index = index;
  }
}

/** A node asks all others whether it may own a slot. */
export interface Question {
  readonly term: Term;
  readonly startedAt: MonotonicMs;
  /** When each node was last asked. */
  readonly askedAt: Map<string, MonotonicMs>;
  readonly promises: Map<string, History>;
  /** Set when everybody has promised and records of others are missing here. */
  collection: Collection | undefined;
}

/** Records of other nodes on their way to a new owner. */
export interface Collection {
  readonly union: RecordUnion;
  readonly sources: Map<string, Incoming>;
  progressAt: MonotonicMs;
}

/** Pieces that arrived so far. */
export interface Incoming {
  readonly attempt: number;
  readonly records: Map<string, StoredRecord>;
  nextIndex: number;
  /** The last change that they contain. */
  number: number;
}

/** A node owns a slot. */
export interface Ownership {
  readonly term: Term;
  /** The records of an earlier owner may be missing. */
  readonly isPartial: boolean;
  readonly followers: Map<string, Follower>;
  /** Changes that no other node has confirmed yet, in order. */
  readonly waiting: WaitingChange[];
  /** What was collected from each node at the beginning: it may be deleted there. */
  readonly taken: ReadonlyMap<string, History>;
  /** Set while the slot is prepared for another owner, or for a new term. */
  handover: Handover | undefined;
  /** The revision of the context at which everything was in order. */
  quietSince: number | undefined;
}

/** A change that waits for its confirmation. */
export interface WaitingChange {
  readonly number: number;
  /** Called once. `undefined`: the slot was lost before. */
  readonly done: (copies: number | undefined) => void;
}

/** A node that keeps the copy of an owned slot. */
export interface Follower {
  readonly node: string;
  readonly attempt: number;
  /** `greeted`: its answer is awaited. `loading`: it gets the records. `live`: it has them, and gets each change. */
  phase: 'greeted' | 'loading' | 'live';
  /** The last change that it has. */
  held: number;
  /** Since when it owes an answer; `undefined` if it owes none. */
  owesSince: MonotonicMs | undefined;
}

/** `undefined` as the target: the owner begins a new term, because other nodes have records that it lacks. */
export interface Handover {
  readonly to: string | undefined;
  readonly startedAt: MonotonicMs;
  /** True when no call runs any more. */
  isDrained: boolean;
}

/** A node keeps the copy for an owner. */
export interface Following {
  readonly owner: string;
  readonly term: Term;
  readonly attempt: number;
  /** The records on their way. They replace the old ones at once, so that a copy is always complete. */
  incoming: Incoming | undefined;
  /** The last change of the owner that was applied. */
  number: number;
  isLive: boolean;
}
