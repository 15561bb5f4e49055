import { invariant } from '../../../base/assert.js';
import { after, type MonotonicMs } from '../../../base/clock.js';
import type { ClusterView } from './cluster-view.js';
import type { ReplicaLeases } from './replica-leases.js';
import type { Lease } from './lease.js';
import type { Outsiders } from './outsiders.js';
import type { OwnerDirectory } from './owner-directory.js';
import { endsPartial } from './partial-terms.js';
import type { PlacementLimits } from './placement-limits.js';
import type { SlotMessage } from './placement-messages.js';
import type { Ranking } from './ranking.js';
import { RecordMemory } from './record-memory.js';
import type { MergeRecords, Standing } from './record-union.js';
import { answerMsMax, type OtherNodes, SessionGap } from './session-gap.js';
import type { SlotContents } from './slot-contents.js';
import { SlotThrottle, unthrottledSlotsMax } from './slot-throttle.js';
import { type Follower, type Ownership, SlotState } from './slot-state.js';
import type { StrictLedger } from './strict-ledger.js';

/** What the state machine of a role asks of its driver. */
export interface RoleEffects {
  /** The driver MUST encode the message at once: its records can change afterwards. */
  send(node: string, message: SlotMessage): void;
  /** This node owns the slot, with all of its records. */
  loaded(slot: number): void;
  /** It does not own the slot any more. */
  released(slot: number, reason: 'handed-over' | 'lost'): void;
  /** Hold new calls back, and call `drained` when no call runs any more. */
  drain(slot: number): void;
  /** True while the module works on a call of the slot. */
  isRunning?(slot: number): boolean;
  /** Another owner takes the slot and will merge its records: write now what is only in memory. */
  flush?(slot: number): void;
  /** The handover was given up, or the replicas are listed: let calls run again. */
  resume(slot: number): void;
  /** A record changed. */
  changed(slot: SlotState, key: string): void;
  /** The slot has another history, and perhaps other records. */
  replaced(slot: SlotState, old: SlotContents): void;
  /** Runs a function when all changes so far survive a power failure; at once where nothing is stored. */
  whenStored(run: () => void): void;
  /** Work is left: call `proceed` after other events had their turn. */
  paused(): void;
  /** Something has happened, so `tick` must come regularly for a while. */
  woken?(): void;
  /** A strict slot goes on without replicas that are declared lost, and that may have had more changes. */
  gaveUp?(nodes: readonly string[]): void;
  count(event: PlacementEvent): void;
}

/** Events that a node counts. `partial`: a slot was owned by a node that is gone, and its last records may be missing here. */
export type PlacementEvent =
  | 'taken-over'
  | 'handed-over'
  | 'lost'
  | 'merged-records'
  | 'dropped-changes'
  | 'partial'
  | 'copy-silent'
  | 'no-holder'
  | 'handover-failed';

/** What the parts of a role's state machine share. */
export class RoleContext {
  readonly slots: SlotState[];
  readonly view: ClusterView;
  readonly lease: Lease;
  readonly replicaLeases: ReplicaLeases;
  readonly directory: OwnerDirectory;
  limits: PlacementLimits;
  readonly effects: RoleEffects;
  settings: RoleSettings;
  /** Set while the role is strict. */
  ledger: StrictLedger | undefined;
  readonly memory: RecordMemory;
  readonly throttle: SlotThrottle = new SlotThrottle();
  ranking: Ranking;
  /** The time of the current input. */
  now: MonotonicMs;
  /** Grows when a slot that was in order may need a change. */
  revision = 0;
  /** Before this time, only the slots that are due need a look. */
  idleUntil: number = 0;
  /** This node waits for the nodes that its data folder names, because they may have newer records. */
  isRestoring = false;
  /** Some of them have not come. */
  missesMembers = false;
  /** In a strict role with records: the nodes that may have some too, and are away. */
  absent: readonly string[] = [];
  outsiders: Outsiders | undefined;
  /** Those of them that have kept a slot from getting an owner. */
  readonly outsidersAhead: Set<string> = new Set();
  /** This node leaves its slots to the others until its disk works again. */
  isStandingBy = false;
  /** A degraded node that no other node can replace. It gets all changes, but it is listed and awaited only if the other replica fails. */
  trailing: string | undefined;
  /** Another node of the role differs in `strict`, and one of the two is about to change. */
  isMixed = false;
  standing: Standing = 'unknown';
  readonly sessionGap: SessionGap = new SessionGap();
  /** The other nodes of the role. Those of earlier releases have no stance. */
  peers: ReadonlyMap<string, { readonly stance?: { readonly standing: Standing } }> = new Map();
  #attempts = 0;
  /** On a node that stops: no handover is late before this time, so a long call can end. */
  drainUntil = -Infinity;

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
    this.memory = new RecordMemory(parts.settings.isShared);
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

  /** True if this node leaves, and the others are too few to go on with its slots. */
  get isClosing(): boolean {
    const { ranking, settings, self } = this;
    return !ranking.has(self) && (ranking.size < (settings.confirmAlone ? 1 : 2) || !ranking.hasOwner());
  }

  /** True if this node may become the owner of slots now. */
  get mayOwn(): boolean {
    const hasSession = this.ledger === undefined || this.ledger.session !== undefined;
    const isAble = !this.isRestoring && !this.isClosing && !this.isStandingBy && !this.isMixed;
    return this.view.isReady && isAble && hasSession && !this.isStale;
  }

  /** For a node without a session. Such a node shows itself as new. */
  get otherNodes(): OtherNodes {
    const { peers, ranking, replicaLeases, now } = this;
    const sinceAt = after(now, -answerMsMax);
    const answering = [...peers.keys()].filter((node) => ranking.has(node) && !replicaLeases.isBehind(node, sinceAt));
    if (answering.length === 0 || this.standing === 'minority') return 'away';
    return answering.every((node) => ranking.isNew(node)) ? 'same' : 'serving';
  }

  /** True if this node may have been replaced without knowing it. */
  get isStale(): boolean {
    const state = this.settings.lease ? this.lease.stateAt(this.now) : 'valid';
    return state === 'stale' || state === 'over';
  }

  /** True if the work for this slot takes turns with that for the others; see `SlotThrottle`. */
  isThrottled(slot: number): boolean {
    return this.ledger !== undefined && this.slots.length > unthrottledSlotsMax && !this.throttle.isWanted(slot);
  }

  /**
   * True for one of thousands of empty slots that no call waits for. Its messages queue behind those of the others, so a late answer is
   * normal, and repeating them would make all answers later still.
   */
  isBackground({ index, contents }: SlotState): boolean {
    const isLarge = this.ledger === undefined && this.slots.length > unthrottledSlotsMax;
    return isLarge && contents.records.size === 0 && !this.throttle.isWanted(index);
  }

  /** True if no other node can have taken an owned slot, as far as the role asks for that. */
  isSure(ownership: Ownership, now: MonotonicMs): boolean {
    const { strict } = ownership;
    if (strict === undefined) {
      return this.ledger === undefined && (!this.settings.lease || this.lease.stateAt(now) === 'valid');
    }
    const { entry, listed, proposed } = strict;
    if (entry.session !== this.ledger?.session) return false;
    // While a new list is on its way, the registry may have either of them.
    if (proposed !== undefined && !this.#hasLeases(ownership, proposed, now)) return false;
    return !entry.isLeased || (listed.length > 0 && this.#hasLeases(ownership, listed, now));
  }

  standingOf(node: string): Standing {
    return node === this.self ? this.standing : (this.peers.get(node)?.stance?.standing ?? 'unknown');
  }

  /** True if a slot has gone on without its earlier records for so long that they would do more harm than good. */
  hasOutgrown({ partialAt }: SlotState): boolean {
    return partialAt !== undefined && this.now - partialAt > this.limits.partialMs && this.standing !== 'minority';
  }

  /** An input has come that may concern every slot. */
  wake(now: MonotonicMs): void {
    this.idleUntil = 0;
    this.stayAwake(now);
  }

  /** An input has come that concerns only the slots that are due. */
  stayAwake(now: MonotonicMs): void {
    this.now = now;
    this.effects.woken?.();
  }

  replace(slot: SlotState, contents: SlotContents): void {
    invariant(slot.ownership === undefined, 'that the records of an owner are never replaced');
    const old = slot.contents;
    slot.contents = contents;
    slot.partialAt = endsPartial(contents.history) ? (slot.partialAt ?? this.now) : undefined;
    this.effects.replaced(slot, old);
  }

  nextAttempt(): number {
    this.#attempts += 1;
    return this.#attempts;
  }

  #hasLeases({ followers }: Ownership, copies: readonly Follower[], now: MonotonicMs): boolean {
    for (const copy of copies) {
      if (followers.get(copy.node) !== copy || !this.replicaLeases.isValid(copy.node, now)) return false;
    }
    return true;
  }
}

/** What the role's module chose. */
export interface RoleSettings {
  readonly slots: number;
  readonly copies: 1 | 2 | 3;
  /** False also in a strict role, which has the leases of its replicas. */
  readonly lease: boolean;
  readonly confirmAlone: boolean;
  /** A change is confirmed only when two hosts have it, if the role has nodes on two. */
  readonly needsTwoHosts?: boolean;
  /** This node keeps replicas for the others, and owns no slot. */
  readonly isCopyOnly?: boolean;
  readonly isShared?: ((key: string) => boolean) | undefined;
  readonly merge: MergeRecords;
}
