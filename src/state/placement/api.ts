import type { CancelToken } from '../../base/cancel.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';

/**
 * Placement spreads small state over the cluster, such as keyed objects, MQTT sessions and the state of rules. It
 * assigns each key, such as the id of an order, one owner node, and one or two followers that hold a replica of its
 * *record*, the bytes stored for it. It hands keys over when nodes join and leave, so that the *module*, the code that
 * uses placement, finds its records on whichever node owns them now.
 *
 * A *role* is one kind of keys, such as the objects of one type. The keys of a role are hashed into *slots*, and a slot
 * moves as a whole. Only nodes that have joined the role own slots; every node can call. A change is *confirmed* once
 * it survives the failure of any one node. A *strict* role prefers consistency to availability during a network
 * partition.
 */
export interface Placement {
  /**
   * Lets this node own and replicate slots of a role. Slots arrive through `PlacementRole.loaded`. Throws `in-use`
   * if this node has already joined the role, and `invalid-options`, also if it needs a registry and can expect none.
   */
  join(role: PlacementRole): PlacedRole;
  /**
   * Sends a call to the owner of a key and resolves with its response. While the key has no owner, the call waits until
   * its deadline.
   *
   * By default the handler runs at most once. Rejects with `unavailable` if it certainly did not run, because the key
   * had no owner in time; `overloaded` if too many calls are waiting; `link-lost` or `deadline-exceeded` if it may have
   * run; `not-found` if no node has had the role for a second. An error of the handler arrives with its own code.
   */
  call(request: KeyCall): Promise<Uint8Array>;
  /** Returns the owner of a key as this node knows it, and the reasons. */
  explain(role: string, key: string): KeyPlacement;
  /**
   * Returns only the `owner` of `explain`, and is cheap enough to call for each event. A node's placement always
   * implements it.
   */
  findOwner?(role: string, key: string): string | undefined;
  /** The roles of this node, with the number of slots in each state. */
  info(): readonly RoleInfo[];
}

/** A module's definition of a role: how it handles calls, and how its records are replicated and stored. */
export interface PlacementRole {
  /** The name of the role, the same on every node; 1 to 128 bytes of UTF-8. */
  readonly name: string;
  /** The newest record format that this node can read; an integer from 1. See `PlacedRole.format`. @defaultValue 1 */
  readonly format?: number;
  /**
   * The number of slots: a power of two up to 16,384. It must be the same on every node, and never change. @defaultValue
   * 256
   */
  readonly slots?: number;
  /**
   * Number of replicas of each record, including the owner's. With 3, a change waits for all replicas that respond, and
   * for at least two. Each owner applies its own value, so nodes may differ.
   * @defaultValue the number of replicas of the data nodes, but at least 2
   */
  readonly copies?: 1 | 2 | 3;
  /**
   * `true`: an owner responds only if another node has confirmed its ownership within the last half second, so that no
   * caller sees stale state. `false`: the owner responds immediately, after a pause possibly with stale state; this
   * suits values that are soon replaced.
   * @defaultValue true
   */
  readonly lease?: boolean;
  /** Stores the records in the data directory, on nodes that have one. @defaultValue true */
  readonly stored?: boolean;
  /**
   * The methods that `handle` supports, which matter while nodes run different versions of the program. If `handle`
   * rejects a call with `missingMethodError`, the call is not failed immediately. It waits for another owner for one
   * second, and after that for as long as any node of the role lists the method here.
   */
  readonly methods?: readonly string[];
  /** `false`: listeners for devices do not wait until every slot of the role has an owner. @defaultValue true */
  readonly delaysStartup?: boolean;
  /**
   * `false`: an owner confirms nothing while the role has no other node, so its changes wait.
   * @defaultValue true, but false for stored replicas on a node with two or three replicas
   */
  readonly confirmAlone?: boolean;
  /**
   * Guarantees that a key never has two owners, even in a partition. This needs a registry, and keys are unavailable
   * where it has no majority. A change needs two replicas, but only one if the data nodes keep one and
   * `copies` is not set. It cannot be
   * combined with `copies: 1` or `lease: false`. A role keeps its mode until all of its nodes request the other one,
   * see `PlacedRole.isStrict`. Only records from before that change are merged.
   *
   * `'default'` is for a user who has made no choice. The role is then strict unless the node has `strict: false`, or
   * no second owner is possible: on loopback without a registry, and on the only voter while it is alone in the role.
   * Without data nodes, one replica is enough.
   *
   * `'if-replicated'` makes the role strict if the data nodes keep two or three replicas. A node without a data
   * directory owns no slot until it knows whether they do.
   * @defaultValue false
   */
  readonly strict?: boolean | 'default' | 'if-replicated';
  /**
   * Keeps the replicas of a stored role on nodes with a data directory, if the cluster has any. Other nodes can own
   * slots, but do not count as replicas. With `'recruited'`, data nodes that do not run the role join it to hold
   * replicas. With `'joined'`, the module makes them join.
   * @defaultValue every node of the role counts as a replica
   */
  readonly onDataNodes?: 'recruited' | 'joined';
  /**
   * Runs a call on the node that owns its key. Calls to one key may run concurrently; ordering them is up to the
   * module. The returned changes are stored and confirmed before the caller gets the response.
   */
  handle(call: OwnedCall): CallResult | Promise<CallResult>;
  /**
   * Resolves a conflict after both sides of a partition changed a record. Returning `undefined` deletes the record. The
   * result MUST depend only on `sides`. Call `dropped` when changes are discarded, so that the operator is notified.
   * @defaultValue the first side
   */
  merge?(key: string, sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined;
  /** Declares that `merge` preserves the changes of all sides. This only informs the operator. @defaultValue false */
  readonly isLossless?: boolean;
  /**
   * The prefix of the keys of `writeSlot` that have the same, constant value in every slot. A node stores such a value
   * only once.
   */
  readonly sharedPrefix?: string;
  /**
   * Called when this node becomes the owner of a slot, and has all of its records. That can be before `join` has
   * returned.
   */
  loaded?(slot: number): void;
  /**
   * Called so that the module writes the state of a slot that it has only in memory. It MUST NOT throw. It is called in
   * three situations: before a handover, when no call is running; after a partition in which the slot had two owners,
   * before this node yields to the other one; and, unless the role is strict, before this node releases the slot because
   * its lease is over, as after a stall.
   */
  flush?(slot: number): void;
  /**
   * Called when this node no longer owns a slot, so that the module's in-memory state of it is invalid. `handed-over`:
   * running calls have ended. `lost`: another node took over; writes of calls that are still running are rejected.
   */
  released?(slot: number, reason: 'handed-over' | 'lost'): void;
  /**
   * @internal For a module that has taken the role for new, as a restarted seed can before its peers have found it.
   * Called if an older node turns out to have other `slots`. When `left` resolves, this node has left the role and
   * deleted its `records`, and the module should join again.
   */
  readonly rejoin?:
    | ((slots: number, records: readonly (readonly [key: string, value: Uint8Array])[], left: Promise<void>) => void)
    | undefined;
  /** @internal Called when this node leaves the role with records that no disk has, and no other node takes them. */
  abandoned?(records: number): void;
}

/** The number of slots with which to join a role. */
export interface SlotChoice {
  readonly slots: number;
  /** True if this is the default, and no data directory has confirmed it. See `PlacementRole.rejoin`. */
  readonly mayBeWrong?: boolean;
}

/** A role on a node that joined it. */
export interface PlacedRole {
  readonly name: string;
  readonly slots: number;
  /**
   * The format in which records are written now: the newest that every node of the role can read. It increases when the
   * last node with a lower format has gone.
   */
  readonly format: number;
  /** True if the role is strict now. When that changes, each slot is released and loaded again. */
  readonly isStrict: boolean;
  /** The slot of a key; the same on every node. */
  slotOf(key: string): number;
  /** Slots that this node owns now. */
  owned(): Iterable<number>;
  owns(key: string): boolean;
  /**
   * True if this node owns the slot and may act for it now; false during a handover. It reads the clock, so it is
   * accurate even directly after a pause of the process.
   */
  isServing(slot: number): boolean;
  /** @internal True if `isServing` is true for every owned slot. While that is so, it visits no slot. */
  isServingAll?(): boolean;
  /**
   * True while the calls that have waited for a slot are being run over several event-loop turns. Absent if the
   * implementation runs them all in one turn.
   */
  isBehind?(slot: number): boolean;
  /**
   * For a module that queues calls itself: it calls this before it starts one of them, and `calls` is the length of
   * that queue. Returns true if the slot is being handed over, so that no queued call may start. `resume` is called
   * when the handover is decided. If the slot has moved, `PlacementRole.released` is called too, and must fail the
   * queued calls with `ran: false`. Otherwise they may run on this node.
   */
  holdBack?(slot: number, calls: number, resume: () => void): boolean;
  /**
   * The fencing token of an owned slot, to send along with each external action. In a strict role each later owner has
   * a higher token. In other roles that is true only without a partition. Throws `unavailable` like `read`.
   */
  tokenOf(slot: number): number;
  /**
   * True if an owned slot began without the records of its last owner, because that node and its follower were both
   * gone.
   */
  isPartial(slot: number): boolean;
  /**
   * After a restart of all nodes: the nodes recorded in the data directory that have not returned yet. They may have
   * newer records of any slot. Empty if as many other nodes have joined under new names.
   */
  readonly missingNodes: readonly string[];
  /**
   * The record of a key that this node owns; its bytes MUST NOT be changed. It may be unconfirmed, but a response of
   * `handle` automatically waits until everything it could reveal is confirmed. Throws `unavailable` if this node does
   * not own the key.
   */
  read(key: string): Uint8Array | undefined;
  /**
   * Changes the record of a key that this node owns; `undefined` deletes it. The change can be read immediately.
   * Resolves when it is confirmed, which means that it survives the failure of any one node. Await it before an action
   * outside the cluster.
   *
   * Rejects with `unavailable` if this node does not own the key; `link-lost` if the slot was lost before the
   * confirmation, so that the change may or may not persist; `too-large` above 15 MiB; `overloaded` if too many changes
   * are waiting.
   */
  write(key: string, value: Uint8Array | undefined): Promise<WriteReceipt>;
  /**
   * Like `write`, but changes several records of one slot atomically. The keys need not hash to the slot; read them
   * with `records`. With no changes, it resolves when all earlier ones are confirmed. The limit is 15 MiB in total.
   */
  writeSlot(slot: number, changes: readonly (RecordChange & { readonly key: string })[]): Promise<WriteReceipt>;
  /**
   * Like `write`, for values that are soon replaced. Only the newest value is replicated, within 200 ms. Nothing waits
   * for that, and the value is lost if this node fails first. Throws `unavailable` and `too-large`.
   */
  writeUnconfirmed(key: string, value: Uint8Array | undefined): void;
  /**
   * Optional. Returns a `disk-full` error while the state store of any replica of an owned slot is full. A module
   * checks this before it lets a record grow, because placement cannot roll a change back. Placement stores what it is
   * given up to twice the limit; beyond that, changes that need more space wait.
   */
  findRoomFault?(slot: number): ClusterError | undefined;
  /** @internal False if no node of the role has a full state store, so that `findRoomFault` finds none for any slot. */
  hasFullNode?(): boolean;
  /**
   * @internal Returns the nodes that cannot store changes, if too few others are left to confirm a change of any slot.
   * Otherwise the list is empty.
   */
  listBlockingNodes?(): readonly string[];
  /** @internal True if the role is strict, and too few of the nodes that count as replicas are running. */
  readonly isShortOfReplicas?: boolean;
  /** @internal False if the role needs another node or the registry to confirm a change. */
  readonly confirmsAlone?: boolean;
  /** @internal The other nodes that are in the role only to hold replicas. */
  listReplicaOnlyNodes?(): readonly string[];
  /** @internal True if the other nodes of the role could serve all slots without this one. */
  readonly hasSuccessors?: boolean;
  /** @internal True if this node is stopping, and the nodes that it needs to confirm a change have all left the role. */
  readonly isLastToStop?: boolean;
  /**
   * @internal True if this node is stopping, the other nodes of this strict role have left gracefully, and it serves no
   * slot without them. No change can succeed then, so a shutdown need not wait for one.
   */
  readonly isUnwritable?: boolean;
  /** @internal Calls the listener at each tick at which `isUnwritable` is true. */
  listenUnwritable?(listener: () => void): Unlisten;
  /**
   * Iterates over the records of a slot that this node owns. Changes during the iteration may be visible. Throws
   * `unavailable` like `read`. With `test`, it yields only the records that pass; the others cause no allocation, which
   * suits a search through many.
   */
  records(slot: number, test?: RecordTest): Iterable<readonly [key: string, value: Uint8Array]>;
  /**
   * Hands all slots over to other nodes, and resolves when they have them, or immediately if the role has no other
   * node. Idempotent. Running calls get 10 s, or `drainMs` if that is longer.
   */
  leave(drainMs?: number): Promise<void>;
  /**
   * Leaves the role immediately, and deletes this node's records from memory and from its data directory. Use it for a
   * role that ends on every node.
   */
  erase(): Promise<void>;
}

/** A filter for `PlacedRole.records`. It runs lazily during the iteration, and MUST NOT retain or change `value`. */
export type RecordTest = (key: string, value: ValuePlace) => boolean;

/** The location of a record's value within a larger buffer. */
export interface ValuePlace {
  readonly block: Uint8Array;
  readonly start: number;
  readonly length: number;
}

/** Describes how widely a confirmed change is replicated. */
export interface WriteReceipt {
  /**
   * Number of nodes that have the change, including this one. It is 1 if no other node of the role could be reached, or
   * if `copies` is 1.
   */
  readonly copies: number;
}

/** A call to the owner of a key. */
export interface KeyCall {
  readonly role: string;
  readonly key: string;
  /** The input of the handler; it MUST NOT be changed afterwards. */
  readonly body: Uint8Array;
  /** Milliseconds until the call fails. @defaultValue 10000 */
  readonly timeoutMs?: number;
  /**
   * Resends the call if its response was lost. The handler may then run more than once, but a change of the record is
   * applied only once: up to 4,096 responses that their callers may not have received are stored with the record.
   * @defaultValue false: at most once
   */
  readonly repeat?: boolean;
  /**
   * Ordered calls from this node to one key reach the handler in the order in which they were made, even while the key
   * moves.
   * @defaultValue false
   */
  readonly ordered?: boolean;
  readonly cancel?: CancelToken;
}

/** A call as the handler on the owner sees it. */
export interface OwnedCall {
  readonly key: string;
  readonly slot: number;
  readonly body: Uint8Array;
  /** The name of the calling node. */
  readonly from: string;
  /** Milliseconds until the caller stops waiting. */
  readonly remainingMs: number;
}

/** The outcome of a call. */
export interface CallResult {
  readonly answer: Uint8Array;
  /** Changes the record of the key together with the response. If omitted, the record is unchanged. */
  readonly change?: RecordChange;
  /** Changes other records in the slot of the call, atomically. Their keys are not hashed: read them with `records`. */
  readonly others?: readonly (RecordChange & { readonly key: string })[];
  /** Called when the changes are confirmed. It MUST NOT throw, or call placement. */
  readonly confirmed?: () => void;
}

/** The new value of a record; `undefined` deletes it. */
export interface RecordChange {
  readonly value: Uint8Array | undefined;
}

/**
 * The version of a record on one side of a partition. Sides are ordered newest first, except that partial sides come
 * last.
 */
export interface RecordSide {
  readonly value: Uint8Array;
  /** The node that owned the key when the value was written. */
  readonly writer: string;
  /**
   * True if the writer began without records that another side has. Such a value should not replace that of the other
   * side.
   */
  readonly isPartial?: boolean;
}

/** The location of a key, as returned by `Placement.explain`. */
export interface KeyPlacement {
  readonly role: string;
  readonly slot: number;
  /** The owner; `undefined` while there is none. */
  readonly owner: string | undefined;
  /** The follower that holds the replica. Only the owner knows it; on other nodes it is `undefined`. */
  readonly copy: string | undefined;
  /** Nodes in the order in which they should own the slot. The first one gets it when it is ready. */
  readonly ranked: readonly string[];
  /**
   * `placed`: the first ranked node owns the slot. `moving`: another node owns it, and will hand it over.
   * `taking-over`: a node is about to become the owner, and waits for the others to agree. `no-nodes`: no node of the
   * role is present.
   */
  readonly state: 'placed' | 'moving' | 'taking-over' | 'no-nodes';
}

/** The state of a role on this node. */
export interface RoleInfo {
  readonly role: string;
  readonly slots: number;
  /** Slots that this node owns. */
  readonly owned: number;
  /** Owned slots whose follower is not in sync: the failure of this node would lose their last changes. */
  readonly incomplete: number;
  /** Owned slots that may be missing records, see `PlacedRole.isPartial`. */
  readonly partial: number;
  /** Slots of other owners of which this node holds a replica. */
  readonly copies: number;
  /** Owned slots that belong on another node and will be handed over. */
  readonly moving: number;
  /** Records in owned slots. */
  readonly records: number;
  /**
   * The replication settings in effect. They differ from the role's definition while other nodes have another
   * definition.
   */
  readonly kept: { readonly copies: number; readonly strict: boolean; readonly isLossless: boolean };
  /** The `zone` tag of the role's nodes, if they all have the same one. */
  readonly zone?: string;
  /** Strict slots that have stopped, and the nodes whose records they wait for. */
  readonly waiting: { readonly slots: number; readonly nodes: readonly string[] };
}
