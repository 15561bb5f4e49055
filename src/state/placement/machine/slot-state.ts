/**
 * The data that the placement state machine keeps for each *slot*, a group of keys with one owner node. A *term* is one
 * period of ownership, and its changes are numbered. A change is *confirmed* when the owner and enough *followers*
 * (replicas) have stored it. For a *strict* slot, the registry has a *claim* that names the owner and lists the in-sync
 * replicas.
 */
import type { MonotonicMs } from '../../../base/clock.ts';
import type { SlotEnd } from '../data-directory-contract.ts';
import type { History } from './history.ts';
import type { NewestChangeByOutsider } from './outsiders.ts';
import type { PackedRecord } from './record-memory.ts';
import type { RecordUnion } from './record-union.ts';
import { SlotContents } from './slot-contents.ts';
import type { LedgerEntry } from './strict-ledger.ts';
import type { Term } from './term.ts';

/**
 * The state of one slot on one node. At most one of `takeover`, `ownership` and `following` is set; with none, the slot
 * is idle.
 *
 * The time fields start at `-Infinity` instead of 0. With 0, V8 would store them as small integers, and would have to
 * reshape every slot object when the first fractional time is assigned.
 */
export class SlotState {
  readonly index: number;
  contents: SlotContents = new SlotContents();
  /**
   * The newest term that this node has seen, or has promised to a node taking the slot over. Older ones are refused.
   */
  promised: Term | undefined;
  /** Set while this node is taking the slot over. */
  takeover: Takeover | undefined;
  /** Set while this node owns the slot. */
  ownership: Ownership | undefined;
  /** Set while this node is a follower, including while it is being filled. */
  following: Following | undefined;
  /**
   * Unconfirmed changes of this node's last term. They are confirmed in its next term, or fail if another node takes
   * the slot.
   */
  carriedOverChanges: WaitingChange[] = [];
  /** True if the next tick will visit this slot. */
  isDue: boolean = false;
  /** The earliest time at which this node starts a takeover. */
  takeoverAt: number = Number.NEGATIVE_INFINITY;
  /** True if this node takes the slot whatever its rank: another node sent `take`, or this one owned it until now. */
  takesOverAtAnyRank: boolean = false;
  /**
   * True if this node has left the takeover to a node with more records. It does so only once: the next time it fetches
   * the records itself.
   */
  wasDeferredToPeer: boolean = false;
  /** The node that probably owns the slot, used while the owner directory has no entry for it. */
  presumedOwner: string | undefined;
  /** The earliest time at which this node next reports its records to the owner with `holding`. */
  nextReportAt: number = Number.NEGATIVE_INFINITY;
  /** Since when this node has had records of a partial term, which began without earlier records. */
  partialAt: MonotonicMs | undefined;
  /**
   * The listed replicas that this node's last takeover had to wait for, because they may have more changes than those
   * that responded.
   */
  awaitedReplicas: readonly string[] | undefined;
  /**
   * The newest change of this slot on each cluster member that has a data directory but does not run this role (the
   * kind of keys that the slot belongs to), by node name. It is remembered so that a takeover keeps waiting for a node
   * with later changes while that node restarts.
   */
  outsideEnds: Map<string, SlotEnd> | undefined;

  constructor(index: number) {
    this.index = index;
  }

  failCarriedOverChanges(): void {
    for (const { done } of this.carriedOverChanges.splice(0)) done(undefined);
  }
}

/**
 * A takeover in progress. This node sends `ask` to all others. Each responds with a *promise* to accept no older term,
 * which includes its *history*, a summary of the changes that it has. This node then fetches the records that it is
 * missing.
 */
export interface Takeover {
  readonly term: Term;
  /** When `ask` was last sent to each node. */
  readonly askedAt: Map<string, MonotonicMs>;
  /** True if a node has responded with `wait`, so it sends nothing more until `ask` is repeated. */
  isToldToWait: boolean;
  readonly promises: Map<string, History>;
  /** Set when all nodes have promised, and this node must fetch records from some of them. */
  collection: Collection | undefined;
  /** In a strict role, the slot's claim in the registry when the takeover began. */
  readonly claim: LedgerEntry | undefined;
  /** True if the owner in `entry` had certainly stopped serving when the takeover began. */
  readonly wasOwnerInactive: boolean;
  /**
   * The newest change on each member that has a data directory but does not run the role; set only for a slot that the
   * registry does not know. It is a snapshot from the start of the takeover, because a member may send its promise
   * first and join the role afterwards.
   */
  readonly outside: NewestChangeByOutsider | undefined;
  /**
   * The listed replicas that have run the role ever since the takeover began. Any other replica may have sent its
   * promise before loading its records from disk, so its history cannot be trusted.
   */
  replicasInRole: readonly string[];
  /** True once a replica has confirmed that the old owner has lost its lease. */
  isOusted: boolean;
  /** When the replicas were last queried with `oust` whether the old owner has lost its lease. */
  oustSentAt: number;
  /** True while the claim is being written to the registry. */
  isClaiming: boolean;
}

/** The records that a new owner is fetching from other nodes. `sources` has the nodes whose transfer is incomplete. */
export interface Collection {
  readonly union: RecordUnion;
  readonly sources: Map<string, IncomingTransfer>;
  progressAt: MonotonicMs;
}

/** The chunks of a transfer that have arrived so far. */
export interface IncomingTransfer {
  readonly attempt: number;
  readonly records: Map<string, PackedRecord>;
  nextIndex: number;
  /** The number of the last change that the chunks contain. */
  number: number;
}

/** The state of a slot on its owner, for one term. */
export class Ownership {
  readonly term: Term;
  /** True if the records of an earlier owner may be missing. */
  readonly isPartial: boolean;
  /** The history that each node reported in its promise. The owner has taken all of them into account. */
  readonly historiesAtTakeover: ReadonlyMap<string, History>;
  readonly strict: StrictOwnership | undefined;
  readonly followers: Followers = new Followers();
  /** Changes and responses that wait for a confirmation, in order. */
  readonly pendingConfirmations: WaitingChange[] = [];
  /**
   * The number of the last confirmed change. 0 stands for the records that the term began with, and -1 for none yet.
   */
  confirmed: number = -1;
  /** The number of the last change that is on this node's disk. */
  stored: number = -1;
  /** When the last confirmation came, or the wait for the next one began. */
  progressAt: MonotonicMs;
  /** Set while the slot is prepared for another owner, or for a new term. */
  handover: Handover | undefined;
  /** After a failed handover, the next one does not begin before this time. */
  handoverAt: number = 0;
  /** True after a transfer has failed, so that the next ones do not rely on records that the receiver has. */
  hasTransferFailed: boolean = false;
  /**
   * The `RoleContext.revision` at which the slot was last found reconciled: on the right owner, with the right
   * followers. `undefined` while work on it is in progress.
   */
  reconciledRevision: number | undefined;

  constructor(
    start: Pick<Ownership, 'term' | 'isPartial' | 'historiesAtTakeover'> & Pick<Takeover, 'claim'>,
    now: MonotonicMs,
  ) {
    this.term = start.term;
    this.isPartial = start.isPartial;
    this.historiesAtTakeover = start.historiesAtTakeover;
    this.strict = start.claim === undefined ? undefined : { claim: start.claim, listed: [], proposed: undefined };
    this.progressAt = now;
  }
}

/**
 * The followers of a slot by name. There is nearly always one, and each change looks it up three times, for which a
 * `Map` is slower.
 */
export class Followers {
  /** The follower, if there is exactly one. */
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

/** The claim and the list of replicas that the owner of a strict slot has written to the registry. */
export interface StrictOwnership {
  claim: LedgerEntry;
  /**
   * The followers that this owner has listed. One that was replaced or removed since then acknowledges no further
   * change.
   */
  listed: readonly Follower[];
  /** The followers in the claim that is being written to the registry, if there is one. */
  proposed: readonly Follower[] | undefined;
}

/** A request to transfer the records of one slot to one node. */
export interface TransferOrder {
  readonly slot: SlotState;
  readonly to: string;
  readonly attempt: number;
  /** The changes that the receiver already has. For their records it gets only the keys. */
  readonly receiverHistory: History;
  /** Returns false when the transfer is no longer needed. */
  readonly isCurrent: () => boolean;
  /** Called after each chunk is sent. */
  readonly onSent?: (isLast: boolean) => void;
}

/** A change that waits for its confirmation. */
export interface WaitingChange {
  readonly number: number;
  /** Called once, with the number of replicas, or with `undefined` if the change was not confirmed. */
  readonly done: (replicaCount: number | undefined) => void;
}

/** The owner's view of a node that holds a replica of the slot. */
export interface Follower {
  readonly node: string;
  readonly attempt: number;
  /**
   * `greeted`: its response to `follow` is awaited. `queued`: its transfer is waiting. `loading`: it is receiving the
   * records. `live`: it has them, and gets each change.
   */
  phase: 'greeted' | 'queued' | 'loading' | 'live';
  /** The number of the last change that the follower has acknowledged; -1 before the first. */
  acknowledgedNumber: number;
  /**
   * Since when a response of the follower is outstanding; `undefined` if none is. Whole milliseconds avoid an
   * allocation for each change.
   */
  awaitedSince: number | undefined;
  /** True if the follower responds too late, so that another node holds a replica too. */
  isSilent: boolean;
  /** True if another node replaces this follower. Its acknowledgements no longer confirm changes. */
  isRetiring: boolean;
  /** The follower's transfer, until its last chunk is sent. */
  transfer: TransferOrder | undefined;
}

/**
 * A handover in progress. If `to` is `undefined`, the owner begins a new term itself, such as when other nodes have
 * records that it is missing.
 */
export interface Handover {
  to: string | undefined;
  readonly startedAt: MonotonicMs;
  /** True when no call is running any more. */
  isDrained: boolean;
}

/** The state of a slot on a follower. */
export interface Following {
  readonly owner: string;
  readonly term: Term;
  readonly attempt: number;
  /**
   * The records that are being received. They replace the old ones atomically, so that a replica is always complete.
   */
  incoming: IncomingTransfer | undefined;
  /** True once the transfer is complete, and changes are applied directly. */
  isLive: boolean;
  /**
   * True after a new link to the owner, whose `forget` may have been lost with the old one. An owner that still has
   * this follower sends `follow` on each new link, which replaces this state.
   */
  mayBeDismissed: boolean;
}
