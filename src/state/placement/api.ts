import type { CancelToken } from '../../base/cancel.js';
import type { ClusterError } from '../../base/errors.js';

/**
 * Placement: for each key one node that owns it, and one or two that keep a replica. It hands keys over when nodes come and go, so that a module
 * finds its records on whichever node owns them now.
 *
 * A *role* is one kind of keys, such as the objects of one type. The keys of a role fall into *slots*, and slots are what moves. Only nodes that
 * joined the role own slots; every node can call.
 */
export interface Placement {
  /**
   * Lets this node own slots of a role, and keep replicas. Slots arrive later, see `PlacementRole.loaded`. Throws `in-use` if this node has joined
   * the role already, and `invalid-options`.
   */
  join(role: PlacementRole): PlacedRole;
  /**
   * Sends a call to the owner of a key and resolves with its answer. While the key has no owner, the call waits until its deadline.
   *
   * By default the handler runs at most once. Rejects with `unavailable` if it surely did not run, because the key had no owner in time;
   * `overloaded` if too many calls wait; `link-lost` or `deadline-exceeded` if it may have run; `not-found` if no node has had the role for a second.
   * An error of the handler arrives with its own code.
   */
  call(request: KeyCall): Promise<Uint8Array>;
  /** Who owns a key, as this node knows it, and why. */
  explain(role: string, key: string): KeyPlacement;
  /** Only the `owner` of `explain`. It is cheap enough for each event. The placement of a node has it. */
  findOwner?(role: string, key: string): string | undefined;
  /** The roles of this node, with the number of slots in each state. */
  info(): readonly RoleInfo[];
}

/** What a module registers: how it handles calls, and what its records need. */
export interface PlacementRole {
  /** The name of the role, the same on every node; 1 to 128 bytes of UTF-8. */
  readonly name: string;
  /** The newest format of records that this node reads; an integer from 1. See `PlacedRole.format`. @defaultValue 1 */
  readonly format?: number;
  /** The number of slots: a power of two up to 16,384, the same on every node and for ever. @defaultValue 4096 */
  readonly slots?: number;
  /**
   * Nodes that hold each record, the owner included. With 3, a change waits for all replicas that answer, and for two at least. Each owner
   * follows its own value, so nodes may differ. @defaultValue the option `copies` of the node, else 2
   */
  readonly copies?: 1 | 2 | 3;
  /**
   * `true`: only a node that another one confirmed as the owner within the last half second answers, so that nobody sees old state. `false`: the
   * owner answers at once, and after a pause perhaps with old state; for values that are soon replaced. @defaultValue true
   */
  readonly lease?: boolean;
  /** Keeps the records in the data folder, on nodes that have one. @defaultValue true */
  readonly stored?: boolean;
  /** The methods that `handle` knows. If it refuses another one with `missingMethodError`, that call waits for a second, and then while any node of the role lists the method. */
  readonly methods?: readonly string[];
  /** `false`: listeners for devices do not wait until every slot of the role has an owner. @defaultValue true */
  readonly delaysStartup?: boolean;
  /** `false`: an owner without another node of the role confirms nothing, so its changes wait. @defaultValue true, but false for stored replicas on a node with the option `copies` */
  readonly confirmAlone?: boolean;
  /**
   * A key never has two owners, also in a partition. It needs a registry, and two nodes of the role. Keys stop where the registry has no
   * majority. Not with `copies: 1` or `lease: false`. A role keeps its mode until all of its nodes ask for the other one, see `PlacedRole.isStrict`.
   * Only records from before that change are merged. @defaultValue false
   */
  readonly strict?: boolean;
  /**
   * Runs a call on the node that owns its key. Calls of one key may run at the same time: the module puts them in order. What it returns is stored
   * and confirmed before the caller gets the answer.
   */
  handle(call: OwnedCall): CallResult | Promise<CallResult>;
  /**
   * Both sides of a partition changed a record: decides what stays. `undefined` deletes the record. It MUST depend on the sides alone. It
   * calls `dropped` if it gives up changes, so that the operator learns of it.
   * @defaultValue the first side
   */
  merge?(key: string, sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined;
  /** Says that `merge` keeps the changes of all sides. It only informs the operator. @defaultValue false */
  readonly isLossless?: boolean;
  /** True if a key of `writeSlot` has the same value in every slot, and never another one. A node then keeps the value once. */
  isShared?(key: string): boolean;
  /** This node owns the slot from now on, and has all of its records. */
  loaded?(slot: number): void;
  /**
   * The module writes what it has only in memory. It MUST NOT throw. Either the slot is about to be handed over, and no call runs, or it goes
   * to the other owner after a partition.
   */
  flush?(slot: number): void;
  /**
   * This node does not own the slot any more: what the module has in memory of it is void. `handed-over`: running calls have ended.
   * `lost`: another node took over; writes of calls that still run are refused.
   */
  released?(slot: number, reason: 'handed-over' | 'lost'): void;
  /** @internal This node leaves the role with records, and no other node is left to take them. */
  abandoned?(records: number): void;
}

/** A role on a node that joined it. */
export interface PlacedRole {
  readonly name: string;
  readonly slots: number;
  /** The format in which records are written now: the newest that every node of the role reads. It grows when the last old node has gone. */
  readonly format: number;
  /** True if the role is strict now. When that changes, each slot is released and loaded again. */
  readonly isStrict: boolean;
  /** The slot of a key; the same on every node. */
  slotOf(key: string): number;
  /** Slots that this node owns now. */
  owned(): Iterable<number>;
  owns(key: string): boolean;
  /** True if this node owns the slot and may act for it now; false during a handover. It reads the clock, so it is right also directly after a pause of the process. */
  isServing(slot: number): boolean;
  /** True while calls that have waited for a slot run over several turns. A placement that runs them at once does not have it. */
  isBehind?(slot: number): boolean;
  /**
   * Asked before a call begins that has waited inside the module, with the number of calls in that queue. True if the slot leaves this node and
   * none of them may begin. Then `released` comes, where they must fail with `ran: false`, or the slot stays. `resume` is called after both.
   */
  holdBack?(slot: number, calls: number, resume: () => void): boolean;
  /**
   * The fencing token of an owned slot, to send along with each action outside. In a strict role each later owner has a higher one. In other
   * roles that holds only without a partition. Throws `unavailable` like `read`.
   */
  tokenOf(slot: number): number;
  /** True if an owned slot began without the records of its last owner, because that node and its replica were both gone. */
  isPartial(slot: number): boolean;
  /** After a restart of all nodes: those that the data folder names, and that have not come back since; none if as many others came under new names. They may have later records of any slot. */
  readonly missingNodes: readonly string[];
  /**
   * The record of a key that this node owns; its bytes MUST NOT be changed. It may be unconfirmed: an answer of `handle` waits by itself until what
   * it shows is confirmed. Throws `unavailable` if this node does not own the key.
   */
  read(key: string): Uint8Array | undefined;
  /**
   * Changes the record of a key that this node owns; `undefined` deletes it. It can be read at once. Resolves when it is confirmed: then it
   * survives the failure of any one node. Wait for it before an action outside the cluster.
   *
   * Rejects with `unavailable` if this node does not own the key; `link-lost` if the slot was lost before the confirmation, so that the change may
   * or may not stay; `too-large` above 15 MiB; `overloaded` if too many changes wait.
   */
  write(key: string, value: Uint8Array | undefined): Promise<WriteReceipt>;
  /**
   * Like `write`, for several records of one slot: all changes stay, or none. The keys need not fall into the slot; `records` reads them. Without
   * changes it resolves when all earlier ones are confirmed. At most 15 MiB together.
   */
  writeSlot(slot: number, changes: readonly (RecordChange & { readonly key: string })[]): Promise<WriteReceipt>;
  /**
   * Like `write`, for values that are soon replaced. Only the newest value goes to the replica, within 200 ms. Nothing waits for it, and it is lost
   * if this node fails before. Throws `unavailable` and `too-large`.
   */
  writeUnconfirmed(key: string, value: Uint8Array | undefined): void;
  /**
   * Optional. Checks the free space, and returns the error `disk-full` while the state store of a replica of an owned slot is full. A module asks before it lets a record grow,
   * because only the module can take its change back. Placement stores what it gets up to twice the limit; then growth waits.
   */
  findRoomFault?(slot: number): ClusterError | undefined;
  /**
   * The records of a slot that this node owns. Changes during the walk may be seen. Throws `unavailable` like `read`. With `test`, only those that
   * pass it. The others cost no object, so that suits a search through many.
   */
  records(slot: number, test?: RecordTest): Iterable<readonly [key: string, value: Uint8Array]>;
  /**
   * Hands all slots over to other nodes, and resolves when they have them. Without another node of the role it resolves at once. Idempotent.
   * Running calls get 10 s, or `drainMs` if that is longer.
   */
  leave(drainMs?: number): Promise<void>;
  /** Leaves at once, and deletes this node's records from memory and from its data folder. For a role that ends on every node. */
  erase(): Promise<void>;
}

/** It runs as the walk goes on, and MUST NOT keep or change `value`. */
export type RecordTest = (key: string, value: ValuePlace) => boolean;

/** Where the value of a record lies among other bytes. */
export interface ValuePlace {
  readonly block: Uint8Array;
  readonly start: number;
  readonly length: number;
}

/** What a confirmed change is worth. */
export interface WriteReceipt {
  /** Nodes that have the change, this one included. 1: no other node of the role could be reached, or `copies` is 1. */
  readonly copies: number;
}

/** A call to the owner of a key. */
export interface KeyCall {
  readonly role: string;
  readonly key: string;
  /** What the handler gets; it MUST NOT be changed afterwards. */
  readonly body: Uint8Array;
  /** Milliseconds until the call fails. @defaultValue 10000 */
  readonly timeoutMs?: number;
  /**
   * Sends the call again if its answer was lost. The handler then may run more than once, but a change of the record counts once: the record keeps
   * up to 4,096 answers that their callers may not have yet. @defaultValue false: at most once
   */
  readonly repeat?: boolean;
  /** Such calls of this node to one key reach the handler in the order in which they were made, also while the key moves. @defaultValue false */
  readonly ordered?: boolean;
  readonly cancel?: CancelToken;
}

/** A call as the handler on the owner sees it. */
export interface OwnedCall {
  readonly key: string;
  readonly slot: number;
  readonly body: Uint8Array;
  /** The node that sent it. */
  readonly from: string;
  /** Milliseconds until the caller stops waiting. */
  readonly remainingMs: number;
}

/** The outcome of a call. */
export interface CallResult {
  readonly answer: Uint8Array;
  /** Changes the record of the key together with the answer. Without it the record stays. */
  readonly change?: RecordChange;
  /** Changes other records in the slot of the call, all or none. Their keys are not hashed: read them with `records`. */
  readonly others?: readonly (RecordChange & { readonly key: string })[];
  /** Called when the changes are confirmed. It MUST NOT throw, or call placement. */
  readonly confirmed?: () => void;
}

/** The new value of a record; `undefined` deletes it. */
export interface RecordChange {
  readonly value: Uint8Array | undefined;
}

/** What one side of a partition has of a record. Partial sides come last; apart from that, the first side is the newest. */
export interface RecordSide {
  readonly value: Uint8Array;
  /** The node that owned the key when the value was written. */
  readonly writer: string;
  /** True if the writer began without records that another side has. Such a value should not replace that of the other side. */
  readonly isPartial?: boolean;
}

/** Where a key is. */
export interface KeyPlacement {
  readonly role: string;
  readonly slot: number;
  /** The owner; `undefined` while there is none. */
  readonly owner: string | undefined;
  /** The node that keeps the replica, as far as this node knows: the owner does. */
  readonly copy: string | undefined;
  /** Nodes in the order in which they should own the slot. The first one gets it when it is ready. */
  readonly ranked: readonly string[];
  /**
   * `placed`: the first node owns it. `moving`: another one owns it, and hands it over. `taking-over`: a node asks the others before it becomes the
   * owner. `no-nodes`: no node of the role is there.
   */
  readonly state: 'placed' | 'moving' | 'taking-over' | 'no-nodes';
}

/** The state of a role on this node. */
export interface RoleInfo {
  readonly role: string;
  readonly slots: number;
  /** Slots that this node owns. */
  readonly owned: number;
  /** Of these, slots whose replica is not in sync: the failure of this node would lose their last changes. */
  readonly incomplete: number;
  /** Owned slots that may lack records, see `PlacedRole.isPartial`. */
  readonly partial: number;
  /** Slots of other owners of which this node keeps a replica. */
  readonly copies: number;
  /** Owned slots that belong on another node and will be handed over. */
  readonly moving: number;
  /** Records in owned slots. */
  readonly records: number;
  /** How the role is kept now. That differs from its definition while other nodes have another one, or an earlier release. */
  readonly kept: { readonly copies: number; readonly strict: boolean; readonly isLossless: boolean };
  /** Set if all nodes of the role have the same tag `zone`. */
  readonly zone?: string;
  /** Strict slots that have stopped, and the nodes whose records they wait for. */
  readonly waiting: { readonly slots: number; readonly nodes: readonly string[] };
}
