/**
 * The shared state and the effects of the state machine for one *role*: one kind of keys, such as the objects of one
 * type. Its keys are grouped into *slots*, each with an owner node and with *followers* that replicate it. The *module*
 * is the code that defines the role and handles its calls. A *strict* role records owners and replicas in the registry
 * (the *ledger*), so that a slot never has two owners.
 */
import { invariant } from '../../../base/assert.ts';
import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { ClusterView } from './cluster-view.ts';
import type { ReplicaLeases } from './replica-leases.ts';
import type { Lease } from './lease.ts';
import type { Outsiders } from './outsiders.ts';
import type { OwnerDirectory } from './owner-directory.ts';
import { endsPartial } from './partial-terms.ts';
import type { PlacementLimits } from './placement-limits.ts';
import type { SlotMessage } from './placement-messages.ts';
import type { Ranking } from './ranking.ts';
import { RecordMemory } from './record-memory.ts';
import type { MergeRecords, Standing } from './record-union.ts';
import { ServingCheck } from './serving-check.ts';
import { responseAgeMsMax, type OtherNodes, SessionGap } from './session-gap.ts';
import type { SlotContents } from './slot-contents.ts';
import { SlotThrottle, unthrottledSlotsMax } from './slot-throttle.ts';
import { type Follower, type Ownership, SlotState } from './slot-state.ts';
import type { StrictLedger } from './strict-ledger.ts';

/** Effects that the driver performs for the state machine of a role. */
export interface RoleEffects {
  /** Sends a message. The driver MUST encode it synchronously, because its records can change afterwards. */
  send(node: string, message: SlotMessage): void;
  /** This node has become the owner of the slot, and has all of its records. */
  loaded(slot: number): void;
  /** This node no longer owns the slot. */
  released(slot: number, reason: 'handed-over' | 'lost'): void;
  /** Holds new calls back. The driver calls `drained` when no call is running any more. */
  drain(slot: number): void;
  /** True while the module is running a call of the slot. */
  isRunning?(slot: number): boolean;
  /** Writes the state that is only in memory, because another owner is about to take the slot and merge its records. */
  flush?(slot: number): void;
  /** Lets calls run again, because the handover was aborted or the replicas are listed. */
  resume(slot: number): void;
  /** A record changed. */
  changed(slot: SlotState, key: string): void;
  /** The contents of the slot were replaced: it has another history, and perhaps other records. */
  replaced(slot: SlotState, old: SlotContents): void;
  /** Runs a function when all changes so far would survive a power failure; synchronously if the role is not stored. */
  whenStored(run: () => void): void;
  /** Work is left. The driver calls `proceed` after other events have had their turn. */
  paused(): void;
  /** There was activity, so the driver must call `tick` regularly for a while. */
  woken?(): void;
  /** A strict slot continues without replicas that are declared lost, and that may have had more changes. */
  continuedWithoutReplicas?(nodes: readonly string[]): void;
  count(event: PlacementEvent): void;
}

/**
 * Events that a node counts. `partial`: a slot was owned by a node that is gone, and its last records may be missing
 * here.
 */
export type PlacementEvent =
  | 'taken-over'
  | 'handed-over'
  | 'lost'
  | 'merged-records'
  | 'dropped-changes'
  | 'partial'
  | 'copy-silent'
  | 'no-holder'
  | 'starved-skipped'
  | 'handover-failed';

/**
 * The state that the parts of a role's state machine share: the slots, this node's view of the cluster, the settings
 * and the effects. `PlacementMachine` creates it. The state machine changes the slots and its own bookkeeping; the
 * driver (`HostedRole` and its helpers) keeps the fields about the mode and the role's nodes up to date.
 */
export class RoleContext {
  readonly slots: SlotState[];
  /** The cluster's members, as this node sees them. */
  readonly view: ClusterView;
  /** This node's lease from its peers. Without it, others may have taken over its slots. */
  readonly lease: Lease;
  /** The leases that followers grant to the owner of a strict slot. */
  readonly replicaLeases: ReplicaLeases;
  /** The owner of each slot, as announced by the nodes. */
  readonly directory: OwnerDirectory;
  limits: PlacementLimits;
  readonly effects: RoleEffects;
  settings: RoleSettings;
  /** Set while the role is strict. */
  ledger: StrictLedger | undefined;
  /** Allocates the memory of record values. */
  readonly memory: RecordMemory;
  readonly throttle: SlotThrottle = new SlotThrottle();
  readonly servingCheck: ServingCheck = new ServingCheck(this);
  /** Orders the role's nodes for each slot. The first one should own it, and the next ones should replicate it. */
  ranking: Ranking;
  /** The time of the current input. */
  now: MonotonicMs;
  /**
   * Incremented when the nodes or settings change, so that each owned slot is checked again for the right owner and
   * followers.
   */
  revision = 0;
  /**
   * Until this time, a tick checks only the slots that are *due*: those that had an input or are waiting for something.
   * Then it scans all of them. 0 forces a scan.
   */
  idleUntil: number = 0;
  /** True while this node waits for the nodes recorded in its data directory, because they may have newer records. */
  isRestoring = false;
  /**
   * The nodes that started the role together with this one. Once this node has settled, it ranks first for their slots
   * until they settle too, which they normally do within a moment.
   */
  startingPeers: { readonly nodes: readonly string[]; readonly awaitedUntil: number } | undefined;
  /** True if some nodes recorded in the data directory did not return in time after a restart. */
  areRecordedMembersMissing = false;
  /** In a strict role with records: the absent nodes that may have records too. */
  absent: readonly string[] = [];
  /** Queries the *outsiders*: cluster members that have a data directory but have not joined the role. */
  outsiders: Outsiders | undefined;
  /** The outsiders that have kept a slot from getting an owner, because they may have later changes. */
  readonly outsidersAhead: Set<string> = new Set();
  /** True while this node leaves its slots to the others because its disk is failing. */
  isStandingBy = false;
  /**
   * A degraded (slow) follower of a strict role that no other node can replace. It gets all changes. But the registry
   * lists it, and confirmations wait for it, only if the other follower fails.
   */
  degradedFollower: string | undefined;
  /**
   * The nodes that a strict role avoids because they are starved of CPU time, which may include this one. Their
   * messages can wait for many seconds, although they remain members.
   */
  starvedNodes: readonly string[] = [];
  /**
   * True while another node of the role differs in `strict`, and one of the two is about to change; or while this node
   * cannot rule that out, because it has not met the data nodes.
   */
  isModeUnsettled = false;
  /** Whether this node was recently in the majority or the minority of a partition. */
  standing: Standing = 'unknown';
  readonly sessionGap: SessionGap = new SessionGap();
  /** The other nodes of the role. `stance` is the status that a node announces. */
  peers: ReadonlyMap<string, { readonly stance: { readonly standing: Standing } }> = new Map();
  #attempts = 0;
  /** On a stopping node, no handover times out before this time, so that a long call can finish. */
  drainUntil = -Infinity;
  /** True on a stopping node whose changes cannot be confirmed any more, because the other nodes have left. */
  isLastToStop = false;

  constructor(
    parts: Pick<
      RoleContext,
      | 'view'
      | 'lease'
      | 'replicaLeases'
      | 'directory'
      | 'limits'
      | 'effects'
      | 'settings'
      | 'ledger'
      | 'ranking'
      | 'now'
    >,
  ) {
    this.memory = new RecordMemory(parts.settings.sharedPrefix);
    this.ledger = parts.ledger;
    this.view = parts.view;
    this.lease = parts.lease;
    this.replicaLeases = parts.replicaLeases;
    this.directory = parts.directory;
    this.limits = parts.limits;
    this.effects = parts.effects;
    this.settings = parts.settings;
    this.ranking = parts.ranking;
    this.now = parts.now;
    this.slots = Array.from({ length: parts.settings.slots }, (_, index) => new SlotState(index));
  }

  get self(): string {
    return this.view.self.name;
  }

  /**
   * True if this node is leaving, so that it is no longer in the ranking, and the other nodes are too few to take over
   * its slots.
   */
  get isClosing(): boolean {
    return !this.ranking.has(this.self) && !this.hasSuccessors;
  }

  /** True if the other nodes could own all slots and confirm their changes. */
  get hasSuccessors(): boolean {
    return this.otherReplicaNodes >= this.replicasMin && this.ranking.hasOtherOwner(this.self);
  }

  /** The number of replicas that a change needs. */
  get replicasMin(): number {
    return this.settings.disksMin ?? (this.settings.confirmAlone ? 1 : 2);
  }

  /** The number of followers that an owner wants, not counting volatile ones in a strict role. */
  get followersWanted(): number {
    return this.settings.copies - (this.settings.disksMin === undefined ? 1 : 0);
  }

  /** The number of other nodes in the ranking that can be replicas. */
  get otherReplicaNodes(): number {
    const { ranking, self, ledger } = this;
    if (ledger === undefined) return ranking.size - Number(ranking.has(self));
    return ranking.durableCount - Number(ranking.has(self) && !ranking.isVolatile(self));
  }

  /** False for a node whose records do not count: one without a data directory, in a strict role on data nodes. */
  isReplicaNode(node: string): boolean {
    if (node === this.self) return this.settings.disksMin === undefined;
    return this.ledger === undefined || !this.ranking.isVolatile(node);
  }

  /** True if this node may become the owner of slots now. */
  get mayOwn(): boolean {
    const hasSession = this.ledger === undefined || this.ledger.session !== undefined;
    const isAble = !this.isRestoring && !this.isClosing && !this.isStandingBy && !this.isModeUnsettled;
    return this.view.isReady && isAble && hasSession && !this.isStale;
  }

  /**
   * Used while this node has no registry session, to judge whether the problem is its own. Returns `away` if this node
   * is isolated or in a minority, `same` if all nodes that respond have no session either, and otherwise `serving`. A
   * node announces itself as new while it has no session, so `ranking.isNew` identifies those nodes.
   */
  get otherNodes(): OtherNodes {
    const { peers, ranking, replicaLeases, now } = this;
    const sinceAt = after(now, -responseAgeMsMax);
    const responding = [...peers.keys()].filter((node) => ranking.has(node) && !replicaLeases.isBehind(node, sinceAt));
    if (responding.length === 0 || this.standing === 'minority') return 'away';
    return responding.every((node) => ranking.isNew(node)) ? 'same' : 'serving';
  }

  /** True if this node may have been replaced without knowing it. */
  get isStale(): boolean {
    const state = this.settings.lease ? this.lease.stateAt(this.now) : 'valid';
    return state === 'stale' || state === 'over';
  }

  /**
   * True if the takeover of a strict slot should wait for `startingPeers`. This node would otherwise claim slots that
   * it must hand over immediately, which doubles their messages and their writes to the registry.
   */
  awaitsStartingPeers(slot: number): boolean {
    const { startingPeers, ledger, ranking, throttle, now } = this;
    if (startingPeers === undefined || ledger === undefined || now >= startingPeers.awaitedUntil) return false;
    return !throttle.isPrioritized(slot) && startingPeers.nodes.some((node) => ranking.isNew(node));
  }

  /** True if the work for this slot is rate-limited by `SlotThrottle`. */
  isThrottled(slot: number): boolean {
    return this.ledger !== undefined && this.slots.length > unthrottledSlotsMax && !this.throttle.isPrioritized(slot);
  }

  /**
   * True for a background slot: one of thousands of empty slots that no call is waiting for. Its messages queue behind
   * those of the others, so a late response is normal, and repeating them would delay all responses further.
   */
  isBackground({ index, contents }: SlotState): boolean {
    const isLarge = this.ledger === undefined && this.slots.length > unthrottledSlotsMax;
    return isLarge && contents.records.size === 0 && !this.throttle.isPrioritized(index);
  }

  /** True if no other node can have taken an owned slot, as far as the role requires that guarantee. */
  isExclusiveOwner(ownership: Ownership, now: MonotonicMs): boolean {
    const { strict } = ownership;
    if (strict === undefined) {
      return this.ledger === undefined && (!this.settings.lease || this.lease.stateAt(now) === 'valid');
    }
    const { claim, listed, proposed } = strict;
    if (claim.session !== this.ledger?.session) return false;
    // While a new list is being written, the registry may have either list.
    if (proposed !== undefined && !this.#hasLeases(ownership, proposed, now)) return false;
    // If the claim is not leased, the owner relies on its session alone. Otherwise it needs a lease from every listed
    // follower.
    return !claim.isLeased || (listed.length > 0 && this.#hasLeases(ownership, listed, now));
  }

  standingOf(node: string): Standing {
    return node === this.self ? this.standing : (this.peers.get(node)?.stance.standing ?? 'unknown');
  }

  /**
   * True if a slot has run without the records of its earlier owners (since `partialAt`) for so long that merging those
   * records now would do more harm than good.
   */
  isPartialExpired({ partialAt }: SlotState): boolean {
    return partialAt !== undefined && this.now - partialAt > this.limits.partialMs && this.standing !== 'minority';
  }

  /** Notes an input that may affect every slot, so the next tick scans all of them. */
  wake(now: MonotonicMs): void {
    this.idleUntil = 0;
    this.stayAwake(now);
  }

  /** Notes an input that affects only the slots that are due. */
  stayAwake(now: MonotonicMs): void {
    this.now = now;
    this.effects.woken?.();
  }

  /** Replaces the records of a slot that this node does not own. */
  replace(slot: SlotState, contents: SlotContents): void {
    invariant(slot.ownership === undefined, 'that the records of an owner are never replaced');
    const old = slot.contents;
    slot.contents = contents;
    slot.partialAt = endsPartial(contents.history) ? (slot.partialAt ?? this.now) : undefined;
    this.effects.replaced(slot, old);
  }

  /** Returns a new ID for a replication or transfer attempt, so that responses to older attempts can be ignored. */
  nextAttempt(): number {
    this.#attempts += 1;
    return this.#attempts;
  }

  #hasLeases({ followers }: Ownership, replicas: readonly Follower[], now: MonotonicMs): boolean {
    for (const replica of replicas) {
      if (followers.get(replica.node) !== replica || !this.replicaLeases.isValid(replica.node, now)) return false;
    }
    return true;
  }
}

/** The settings in effect for a role, derived from its module's definition. */
export interface RoleSettings {
  readonly slots: number;
  /** The number of nodes that store each slot, including its owner. */
  readonly copies: 1 | 2 | 3;
  /** Whether owners need the node's lease. False in a strict role, which uses the leases of its replicas instead. */
  readonly lease: boolean;
  /** True if an owner without followers may confirm changes. */
  readonly confirmAlone: boolean;
  /** A change is confirmed only when two hosts have it, if the role has nodes on two. */
  readonly needsTwoHosts?: boolean;
  /** Set in a strict role if this node counts as no replica: the number of data nodes that a change needs. */
  readonly disksMin?: 1 | 2;
  /** In a role that is not strict: a change needs a follower with a data directory, because this node has none. */
  readonly needsDataNode?: boolean;
  /** No node has a data directory, so it is useless to wait for a replica that has returned without its records. */
  readonly isMemoryOnly?: boolean;
  /** This node only holds replicas for the others, and owns no slot. */
  readonly isCopyOnly?: boolean;
  /** The prefix of the keys that have the same constant value in every slot, which a node stores only once. */
  readonly sharedPrefix?: string | undefined;
  readonly merge: MergeRecords;
}
