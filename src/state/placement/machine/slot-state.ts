import type { MonotonicMs } from '../../../base/clock.js';
import type { SlotEnd } from '../folder-contract.js';
import type { History } from './history.js';
import type { OutsideEnds } from './outsiders.js';
import type { PackedRecord } from './record-memory.js';
import type { RecordUnion } from './record-union.js';
import { SlotContents } from './slot-contents.js';
import type { LedgerEntry } from './strict-ledger.js';
import type { Term } from './term.js';

/** What a node knows of one slot. Its times do not begin as 0, because V8 would rebuild every slot at the first time with a fraction. */
export class SlotState {
  readonly index: number;
  contents: SlotContents = new SlotContents();
  /** The newest term that this node has promised or seen. Older ones are refused. */
  promised: Term | undefined;
  /** Set while this node asks the others. */
  question: Question | undefined;
  /** Set while this node owns the slot. */
  ownership: Ownership | undefined;
  /** Set while this node keeps the replica, or gets it. */
  following: Following | undefined;
  /** Changes of the last term of this node that nobody has confirmed yet. They are confirmed in its next term. */
  carried: WaitingChange[] = [];
  /** The next tick looks at it. */
  isDue: boolean = false;
  /** Not before this time does the node ask whether it may own the slot. */
  askAt: number = Number.NEGATIVE_INFINITY;
  /** This node takes the slot, whatever its rank: another node said so, or it owned the slot until now. */
  isOffered: boolean = false;
  /** This node has left the slot to a node with more records. The next time it collects them itself. */
  wasPassedOn: boolean = false;
  /** The node that probably owns the slot while no table says so. */
  givenTo: string | undefined;
  /** Not before this time does the node offer records again that it need not keep. */
  offerAt: number = Number.NEGATIVE_INFINITY;
  /** Since when this node has records that began without earlier ones. */
  partialAt: MonotonicMs | undefined;
  /** The replicas that the last question of this node lacked; see `findAwaitedReplicas`. */
  awaited: readonly string[] | undefined;
  /** The last change that each member without the role has reported. It is kept while that node restarts. */
  outsideEnds: Map<string, SlotEnd> | undefined;

  constructor(index: number) {
    this.index = index;
  }

  failCarried(): void {
    for (const { done } of this.carried.splice(0)) done(undefined);
  }
}

/** A node asks all others whether it may own a slot. */
export interface Question {
  readonly term: Term;
  /** When each node was last asked. */
  readonly askedAt: Map<string, MonotonicMs>;
  /** A node has answered `wait`, so it will say no more until it is asked again. */
  isToldToWait: boolean;
  readonly promises: Map<string, History>;
  /** Set when everybody has promised and records of others are missing here. */
  collection: Collection | undefined;
  /** In a strict role: what the registry said when the question began, and whether that owner had surely stopped. */
  readonly entry: LedgerEntry | undefined;
  readonly wasFree: boolean;
  /** Only for a slot that the registry does not know. It is from the beginning, because a member may promise and then join. */
  readonly outside: OutsideEnds | undefined;
  /** The listed replicas that have had the role since the beginning. The promise of another one may say nothing of its disk. */
  joined: readonly string[];
  /** A replica has said that the old owner has no lease of it, or when the replicas were last asked that. */
  isOusted: boolean;
  oustedAt: number;
  /** The claim is on its way to the registry. */
  isClaiming: boolean;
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
  readonly records: Map<string, PackedRecord>;
  nextIndex: number;
  /** The last change that they contain. */
  number: number;
}

/** A node owns a slot. */
export class Ownership {
  readonly term: Term;
  /** The records of an earlier owner may be missing. */
  readonly isPartial: boolean;
  /** What each node had at the beginning. The owner has all of it. */
  readonly taken: ReadonlyMap<string, History>;
  readonly strict: StrictOwnership | undefined;
  readonly followers: Followers = new Followers();
  /** Changes and answers that wait for a confirmation, in order. */
  readonly waiting: WaitingChange[] = [];
  /** The last confirmed change. 0 stands for the records that the term began with. */
  confirmed: number = -1;
  /** The last change on the disk of this node. */
  stored: number = -1;
  /** When the last confirmation came, or the wait for the next one began. */
  progressAt: MonotonicMs;
  /** Set while the slot is prepared for another owner, or for a new term. */
  handover: Handover | undefined;
  /** After a failed handover, the next one does not begin before this time. */
  handoverAt: number = 0;
  /** A transfer failed, so the next ones do not count on records that the receiver has. */
  sendsAll: boolean = false;
  /** The revision of the context at which everything was in order. */
  quietSince: number | undefined;

  constructor(start: Pick<Ownership, 'term' | 'isPartial' | 'taken'> & Pick<Question, 'entry'>, now: MonotonicMs) {
    this.term = start.term;
    this.isPartial = start.isPartial;
    this.taken = start.taken;
    this.strict = start.entry === undefined ? undefined : { entry: start.entry, listed: [], proposed: undefined };
    this.progressAt = now;
  }
}

/** The followers of a slot by name. Nearly always there is one, and each change looks it up three times: a `Map` is slower. */
export class Followers {
  /** Set if there is exactly one. */
  only: Follower | undefined;
  #all: readonly Follower[] = [];

  get size(): number {
    return this.only === undefined ? this.#all.length : 1;
  }

  values(): readonly Follower[] {
    return this.#all;
  }

  get(node: string): Follower | undefined {
    return this.only?.node === node ? this.only : this.#all.find((one) => one.node === node);
  }

  has(node: string): boolean {
    return this.get(node) !== undefined;
  }

  /** Adds a follower, or replaces the one of the same node. */
  set(follower: Follower): void {
    this.#replace(this.#all.filter(({ node }) => node !== follower.node).concat(follower));
  }

  delete(node: string): void {
    if (this.has(node)) this.#replace(this.#all.filter((one) => one.node !== node));
  }

  #replace(all: readonly Follower[]): void {
    this.#all = all;
    this.only = all.length === 1 ? all[0] : undefined;
  }
}

/** What the owner of a strict slot has written to the registry. */
export interface StrictOwnership {
  entry: LedgerEntry;
  /** The replicas that this owner has listed. One that was replaced or removed since then holds no further change. */
  listed: readonly Follower[];
  /** Set while a claim is on its way to the registry: the replicas that it lists. */
  proposed: readonly Follower[] | undefined;
}

/** The records of one slot for one node. */
export interface TransferOrder {
  readonly slot: SlotState;
  readonly to: string;
  readonly attempt: number;
  /** The receiver has the records of these changes, and gets only their keys. */
  readonly known: History;
  /** Says whether it is still wanted. */
  readonly isCurrent: () => boolean;
  /** Called for each piece. */
  readonly onSent?: (isLast: boolean) => void;
}

/** A change that waits for its confirmation. */
export interface WaitingChange {
  readonly number: number;
  /** Called once. `undefined`: the slot was lost before. */
  readonly done: (copies: number | undefined) => void;
}

/** A node that keeps the replica of an owned slot. */
export interface Follower {
  readonly node: string;
  readonly attempt: number;
  /** `greeted`: its answer is awaited. `queued`: its transfer waits. `loading`: it gets the records. `live`: it has them, and gets each change. */
  phase: 'greeted' | 'queued' | 'loading' | 'live';
  /** The last change that it has. */
  held: number;
  /** Since when it owes an answer; `undefined` if it owes none. Whole milliseconds need no allocation for each change. */
  owesSince: number | undefined;
  /** It answers too late, so another node keeps a replica too. */
  isSilent: boolean;
  /** Another node replaces it. What it holds confirms nothing more. */
  isRetiring: boolean;
  /** Set until the last piece is sent. */
  transfer: TransferOrder | undefined;
}

/** `undefined` as the target: the owner begins a new term, because other nodes have records that it lacks. */
export interface Handover {
  to: string | undefined;
  readonly startedAt: MonotonicMs;
  /** True when no call runs any more. */
  isDrained: boolean;
}

/** A node keeps the replica for an owner. */
export interface Following {
  readonly owner: string;
  readonly term: Term;
  readonly attempt: number;
  /** The records on their way. They replace the old ones at once, so that a replica is always complete. */
  incoming: Incoming | undefined;
  isLive: boolean;
}
