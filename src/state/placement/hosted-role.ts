import { after, type MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import { countReplicas, findInSyncFollower } from './machine/confirmations.ts';
import { keyToSlot } from './machine/key-slot.ts';
import type { PlacementMachine } from './machine/placement-machine.ts';
import type { KeyChange } from './machine/placement-messages.ts';
import type { Candidate } from './machine/ranking.ts';
import type { RoleSettings } from './machine/role-context.ts';
import type { RoleMachine } from './machine/role-machine.ts';
import type { SlotState } from './machine/slot-state.ts';
import type { PlacedRole, RecordTest, RoleInfo, WriteReceipt } from './api.ts';
import type { SlotContents } from './machine/slot-contents.ts';
import { checkKey } from './check-role.ts';
import type { RoleStance } from './placement-rows.ts';
import { RoleCallbacks } from './role-callbacks.ts';
import { RoleHealth } from './role-health.ts';
import { RoleMode } from './role-mode.ts';
import type { RoleDefinition, HostedRoleDeps } from './hosted-role-deps.ts';
import { RoleOutsiders } from './role-outsiders.ts';
import { RolePhases } from './role-phases.ts';
import { chooseSettings, type RoleDisks } from './role-settings.ts';
import { RoleStanding } from './role-standing.ts';
import { RoleStore } from './stored/role-store.ts';
import { createFullError, findFullFollower } from './stored/store-capacity.ts';
import { OwnRows } from './own-rows.ts';
import type { ArrivedCall } from './arrived-call.ts';
import { SlotCalls } from './slot-calls.ts';
import { checkChanges, checkValue, SlotChanges } from './slot-changes.ts';
import { countRecords, countSlots, recordsOf, type SlotCounts } from './slot-counts.ts';

/**
 * Driver of one role on a node that has joined it, and the `PlacedRole` that the module holds. A *role* is one kind of
 * keys, such as the objects of one type, and the *module* is the code that defines it and handles its calls. Keys are
 * hashed into *slots*, each with one owner node and with *followers* that replicate its records. `NodePlacement`
 * creates this object, ticks it, and passes it the incoming calls.
 *
 * `RoleMachine` decides who owns and replicates each slot. This class connects it to the module (`RoleCallbacks`,
 * `SlotCalls`, `SlotChanges`), the data directory (`RoleStore`), this node's rows in the placement table (`OwnRows`)
 * and the registry (`RoleMode`). Only a *strict* role uses the registry: its *ledger* records a claim there for each
 * slot, so that no slot ever has two owners.
 *
 * The node's phase in the role starts as `new`, and becomes `settled` when it should get slots. It is `leaving` after
 * `leave`, and also, temporarily, while its disk is failing. `end` is final: it runs when all slots are handed over,
 * when the deadline for leaving has passed, or on `erase`.
 *
 * Only an owned slot can be read or written; for any other, those methods fail with `unavailable`.
 */
export class HostedRole implements PlacedRole {
  readonly name: string;
  readonly slots: number;
  /**
   * Resolves when each slot has an owner and this node's slots have their followers, or when this node leaves the role.
   */
  readonly ready: Promise<void>;
  /** Resolves `ready`. It is `undefined` once it has been called. */
  #resolveReady: (() => void) | undefined;
  #definition: RoleDefinition;
  readonly #deps: HostedRoleDeps;
  readonly #roleMachine: RoleMachine;
  readonly #ownRows: OwnRows;
  readonly #changes: SlotChanges;
  readonly #calls: SlotCalls;
  readonly #callbacks: RoleCallbacks;
  readonly #health: RoleHealth;
  readonly #phases: RolePhases;
  readonly #store: RoleStore | undefined;
  readonly #mode: RoleMode;
  /** Determines whether this node sees a majority of the role's nodes. */
  readonly #majorityTracker: RoleStanding;
  readonly #unwritableListeners = new Listeners<void>();
  /**
   * Contents of the slots that a leaving node has dropped from memory, but leaves in its data directory. When it
   * returns, it needs only the changes since then.
   */
  readonly #leftOnDisk = new Map<number, SlotContents>();
  /**
   * True if this node has changed records as an owner since the role last switched between strict and not strict. A
   * node that is not strict may find that the other nodes already are. Its changes are then discarded, and this flag
   * says whether the operator must be warned. It is not kept per slot, because the node may have lost its slots by
   * then.
   */
  #hasChangedSinceModeSwitch = false;
  #hasOwnedSlots = false;
  /** The number of replicas, which a node without a data directory learns from the data nodes of the role. */
  #replicas: ReplicationFactor | undefined;
  /** When the changes of `writeUnconfirmed` were last flushed. */
  #flushedAt = 0;
  /** Set once `leave` or `erase` was called: the promise of `leave`, and its deadline. */
  #leaving: { readonly left: Promise<void>; readonly untilMs: MonotonicMs } | undefined;
  /** Resolves the promise of `leave`. */
  #resolveLeft: (() => void) | undefined;

  constructor(definition: RoleDefinition, deps: HostedRoleDeps) {
    const { clock, machine: placementMachine, view: roleView, table, logger, state: stateStore } = deps;
    this.#definition = definition;
    this.#deps = deps;
    this.#replicas = deps.copies;
    this.name = definition.name;
    this.slots = roleView.slots;
    this.ready = new Promise((resolve) => {
      this.#resolveReady = resolve;
    });
    const { format = 1, stored = true, sharedPrefix } = definition;
    this.#health = new RoleHealth(this.name, deps.concerns);
    this.#callbacks = new RoleCallbacks(definition, logger, () => {
      deps.count('dropped-changes');
      this.#health.reportDroppedChanges();
    });
    if (stored && stateStore !== undefined) {
      this.#store = new RoleStore(definition, this.slots, { state: stateStore, clock, logger });
    }
    const ledgerDeps = () => ({ registry: deps.registry(), clock, logger });
    this.#mode = new RoleMode({
      view: roleView,
      requestsStrict: (isStrict) => this.#requestsStrict(isStrict),
      isPresumedStrict: definition.strict === true || deps.setup.missesRegistry,
      hasRegistry: () => deps.setup.hasRegistry,
      wasStrict: this.#store?.isStrict === true,
      ledgerDeps,
    });
    this.#majorityTracker = new RoleStanding(this.#store?.members.length ?? 0);
    this.#roleMachine = placementMachine.createRole(
      this.name,
      {
        settings: this.#createSettings(),
        effects: this.#createEffects(),
        directory: roleView.directory,
        ledger: this.#mode.ledger,
      },
      clock.now(),
    );
    const { context } = this.#roleMachine;
    context.peers = roleView.nodes;
    // An *outsider* is a member that is not running the role, but may have newer records of it on its disk. Nodes that
    // were declared lost are ignored.
    const isOutsider = (node: string): boolean =>
      !(roleView.nodes.has(node) && placementMachine.view.present.has(node)) && context.ledger?.isLost(node) !== true;
    context.outsiders = new RoleOutsiders({
      role: this.name,
      dataDirectories: deps.dataDirectories,
      logger,
      isOutside: isOutsider,
    });
    this.#store?.load(context);
    placementMachine.roles.set(this.name, this.#roleMachine);
    const awaited = { storedPeers: this.#store?.members ?? [], dataNode: this.#awaitsDataNode };
    this.#phases = new RolePhases(context, roleView, awaited, logger);
    const row = { slots: this.slots, copies: context.settings.copies, format, strict: this.isStrict };
    this.#ownRows = new OwnRows(
      this.name,
      { ...row, ...withoutUndefined({ sharedPrefix }), phase: 'new', stance: this.#createStatus('unknown') },
      { table, clock, slots: context.slots },
    );
    if (definition.methods !== undefined) this.#ownRows.setMethods(definition.methods);
    this.#changes = new SlotChanges(this.#roleMachine, clock);
    const role = (): RoleDefinition => this.#definition;
    this.#calls = new SlotCalls({ role, machine: this.#roleMachine, changes: this.#changes, clock });
  }

  get format(): number {
    const { format = 1 } = this.#definition;
    return Math.min(format, ...Array.from(this.#deps.view.nodes.values(), (row) => row.format));
  }

  get isStrict(): boolean {
    return this.#mode.ledger !== undefined;
  }

  /** False if the role needs a second node or the registry to confirm a change. */
  get confirmsAlone(): boolean {
    const mayBeStrict = this.#definition.strict === true || this.isStrict || this.#isModeUnknown;
    return !mayBeStrict && this.#roleMachine.context.settings.confirmAlone;
  }

  get isShortOfReplicas(): boolean {
    const { context } = this.#roleMachine;
    const count = context.otherReplicaNodes + Number(context.isReplicaNode(context.self));
    return this.isStrict && count < context.replicasMin;
  }

  /** True if the role cannot serve, because it is strict and no registry has appeared. */
  get missesRegistry(): boolean {
    return this.isStrict && this.#deps.setup.missesRegistry;
  }

  get hasSuccessors(): boolean {
    return this.#roleMachine.context.hasSuccessors;
  }

  /** False while the role is starting or ending on this node. */
  get isSteady(): boolean {
    return this.#ownRows.phase === 'settled' && this.#resolveReady === undefined;
  }

  get isLastToStop(): boolean {
    const { view, isPlannedStop } = this.#deps;
    return isPlannedStop() && view.nodes.size === 0 && !this.#roleMachine.context.settings.confirmAlone;
  }

  get isUnwritable(): boolean {
    if (!this.isLastToStop || !this.isStrict) return false;
    // While a slot is still served, its changes reach the data directory, even though nobody confirms them.
    return ![...this.owned()].some((slot) => this.#roleMachine.isServing(slot, this.#deps.clock.now()));
  }

  listenUnwritable(listener: () => void): Unlisten {
    return this.#unwritableListeners.add(listener);
  }

  hasMethod(method: string): boolean {
    return this.#definition.methods?.includes(method) === true;
  }

  get isCopyOnly(): boolean {
    return this.#definition.isCopyOnly === true;
  }

  /**
   * Replaces the definition of a role that owns no slot with one that has the same slots and format. The replicas are
   * retained.
   */
  redefine(definition: RoleDefinition): void {
    this.#definition = definition;
    this.#callbacks.role = definition;
    if (definition.methods !== undefined) this.#ownRows.setMethods(definition.methods);
    this.#ownRows.setMode(this.isStrict, this.#createStatus(this.#roleMachine.context.standing));
    this.nodesChanged();
  }

  slotOf(key: string): number {
    return keyToSlot(key, this.slots);
  }

  *owned(): Iterable<number> {
    for (const { index, ownership } of this.#roleMachine.context.slots) if (ownership !== undefined) yield index;
  }

  owns(key: string): boolean {
    return this.#slotState(this.slotOf(key)).ownership !== undefined;
  }

  isServing(slot: number): boolean {
    return (
      this.#slotState(slot).ownership?.handover === undefined &&
      this.#roleMachine.isServing(slot, this.#deps.clock.now())
    );
  }

  isServingAll(): boolean {
    return this.#roleMachine.context.servingCheck.isServingAll(this.#deps.clock.now());
  }

  isBehind(slot: number): boolean {
    return this.#calls.hasPostponedCalls(slot);
  }

  tokenOf(slot: number): number {
    return this.#requireOwned(slot).ownership?.term.counter ?? 0;
  }

  get missingNodes(): readonly string[] {
    return this.#phases.missingNodes;
  }

  isPartial(slot: number): boolean {
    return this.#slotState(slot).ownership?.isPartial === true;
  }

  read(key: string): Uint8Array | undefined {
    const { index, contents } = this.#requireOwned(this.slotOf(key));
    this.#changes.apply(index);
    return (this.#changes.findPending(index, key) ?? contents.records.get(key))?.value;
  }

  write(key: string, value: Uint8Array | undefined): Promise<WriteReceipt> {
    return this.writeSlot(this.slotOf(key), [{ key, value }]);
  }

  writeSlot(slot: number, changes: readonly KeyChange[]): Promise<WriteReceipt> {
    return new Promise((resolve, reject) => {
      const { ownership } = this.#requireOwned(slot);
      const waiting = ownership?.pendingConfirmations.length ?? 0;
      if (waiting >= this.#roleMachine.context.limits.waitingMax) {
        throw new ClusterError('overloaded', `${waiting} changes of slot ${slot} wait for their confirmation`);
      }
      checkChanges(changes);
      const onConfirmed = (replicaCount?: number): void => {
        if (replicaCount !== undefined) resolve({ copies: replicaCount });
        else {
          reject(new ClusterError('link-lost', `a change of ${this.name} was not confirmed; it may or may not stay`));
        }
      };
      this.#changes.flush(slot);
      if (changes.length > 0) this.#roleMachine.write(slot, changes, onConfirmed, this.#deps.clock.now());
      // Without changes, wait for the earlier ones. `whenConfirmed` returns true, and does not call back, if they are
      // confirmed already.
      else if (this.#roleMachine.whenConfirmed(slot, onConfirmed)) {
        onConfirmed(ownership && countReplicas(this.#roleMachine.context, ownership));
      }
    });
  }

  writeUnconfirmed(key: string, value: Uint8Array | undefined): void {
    const { index, ownership } = this.#requireOwned(this.slotOf(key));
    checkKey(key);
    checkValue(key, value);
    // An idle node stops its regular ticks. Wake it up, so that a tick flushes the change.
    this.#roleMachine.context.effects.woken?.();
    this.#changes.addUnconfirmed(index, { key, value: value === undefined ? undefined : new Uint8Array(value) });
    if (ownership?.handover !== undefined) this.#changes.flush(index);
  }

  findRoomFault(slot: number): ClusterError | undefined {
    const { self, view } = this.#deps;
    const node = this.#store?.isFull === true ? self : findFullFollower(this.#roleMachine.context, view, slot);
    return node === undefined ? undefined : createFullError(node);
  }

  hasFullNode(): boolean {
    return this.#store?.isFull === true || [...this.#deps.view.nodes.values()].some(({ stance }) => stance.isFull);
  }

  listBlockingNodes(): readonly string[] {
    return this.#phases.listBlockingNodes(this.#deps.self, this.#store?.isFailing(this.#deps.clock.now()) === true);
  }

  listReplicaOnlyNodes(): readonly string[] {
    return [...this.#deps.view.nodes].filter(([, { stance }]) => stance.isCopyOnly).map(([node]) => node);
  }

  records(slot: number, test?: RecordTest): Iterable<readonly [key: string, value: Uint8Array]> {
    const state = this.#requireOwned(slot);
    this.#changes.flush(slot);
    return recordsOf(state, test);
  }

  leave(drainMs = 0): Promise<void> {
    if (this.#leaving !== undefined) return this.#leaving.left;
    this.#roleMachine.context.drainUntil = this.#deps.clock.now() + drainMs;
    const untilMs = after(this.#deps.clock.now(), Math.max(leaveMsMax, drainMs));
    const left = new Promise<void>((done) => {
      this.#resolveLeft = done;
    });
    this.#leaving = { left, untilMs };
    this.#ownRows.setPhase('leaving');
    this.nodesChanged();
    this.#endIfHandedOver();
    return left;
  }

  erase(): Promise<void> {
    // Void the role's claims in the registry. They list the nodes that have each slot's records, and a later role of
    // this name would wait forever for those. If the role has already ended through `leave`, the ledger is closed, so
    // this does nothing and the claims stay.
    this.#mode.ledger?.endClaims();
    return this.#discard();
  }

  /**
   * Gives the role up because an older node has it with another number of slots, if the module can join it again. That
   * node's claims stay.
   */
  yieldTo(slots: number): void {
    if (this.#definition.rejoin === undefined || this.#leaving !== undefined) return;
    const records = [...this.owned()].flatMap((slot) => {
      this.#changes.flush(slot);
      return Array.from(this.records(slot), ([key, value]) => [key, value.slice()] as const);
    });
    this.#definition.rejoin(slots, records, this.#discard());
  }

  async #discard(): Promise<void> {
    this.#leaving ??= { left: Promise.resolve(), untilMs: this.#deps.clock.now() };
    if (this.#deps.machine.roles.get(this.name) === this.#roleMachine) this.end();
    await this.#deps.erase(async () => this.#store?.erase());
    if (this.#store !== undefined) await this.#deps.state?.stored();
  }

  serve(call: ArrivedCall): void {
    this.#roleMachine.context.effects.woken?.();
    const slot = this.slotOf(call.key);
    if (this.#leaving !== undefined) this.#roleMachine.expediteHandover(slot, this.#deps.clock.now());
    this.#calls.serve(slot, call);
  }

  holdBack(slot: number, calls: number, resume: () => void): boolean {
    if (this.#leaving === undefined) return false;
    this.#roleMachine.expediteHandover(slot, this.#deps.clock.now());
    return this.#slotState(slot).ownership?.handover?.to !== undefined && this.#calls.holdBack(slot, calls, resume);
  }

  /** Recomputes the candidates for ownership and the settings, after a node has joined, left or changed its phase. */
  nodesChanged(): void {
    const { self, view, hostOf, zoneOf, clock, machine: placementMachine } = this.#deps;
    const candidates: Candidate[] = [];
    const ownRow = { phase: this.#ownRows.phase, stance: this.#createStatus('unknown') };
    for (const [name, { phase, stance }] of [[self, ownRow] as const, ...view.nodes]) {
      const isPresent = name === self || placementMachine.view.present.has(name);
      if (!isPresent || phase === 'leaving') continue;
      candidates.push({
        name,
        host: hostOf(name),
        zone: zoneOf(name),
        isSettled: phase === 'settled',
        isCopyOnly: stance.isCopyOnly === true,
        isVolatile: stance.isVolatile === true,
      });
    }
    // Store which nodes to wait for after a restart. This call only adds nodes: with the phase `new`, absent ones are
    // not forgotten, and the format 1 leaves the stored record format as it is. `tick` updates both.
    this.#store?.setMetadata(this.#phases.updateKnownPeers('new'), 1);
    this.#roleMachine.context.settings = this.#createSettings();
    this.#roleMachine.context.isModeUnsettled = this.#mode.isMixed || this.#isModeUnknown;
    this.#roleMachine.setCandidates(candidates, clock.now());
  }

  /** Called when the registry has appeared or the data nodes have changed, before a slot can begin in the old mode. */
  setupChanged(now: MonotonicMs): void {
    this.#checkMode(now);
    this.nodesChanged();
  }

  tick(now: MonotonicMs): void {
    this.#checkMode(now);
    this.#checkDisk(now);
    const phase = this.#phases.nextPhase(this.#ownRows.phase, this.#checkDegraded(now), now);
    if (phase !== this.#ownRows.phase) {
      this.#ownRows.setPhase(phase);
      this.nodesChanged();
    }
    // The others wait to learn which slots a starved node has released, and each of its turns can take seconds.
    if (this.#roleMachine.context.starvedNodes.includes(this.#deps.self)) this.#ownRows.publishOwned();
    if (now - this.#flushedAt >= unconfirmedFlushMs) {
      this.#flushedAt = now;
      this.#changes.flushUnconfirmed();
      const missesRegistry = this.#definition.strict === 'default' && this.#deps.setup.missesRegistry;
      this.#health.check(this.#roleMachine.context, missesRegistry);
      this.#health.checkDefinitions([...this.#deps.view.mismatched], [...(this.#mode.ledger?.unreadable ?? [])]);
      // Store the role's nodes and the record format. The stored format never decreases, so 1 leaves it as it is until
      // this node has settled.
      this.#store?.setMetadata(this.#phases.updateKnownPeers(phase), phase === 'settled' ? this.format : 1);
    }
    if (this.#resolveReady !== undefined && this.#phases.isReady) this.#markReady();
    this.#calls.tick();
    this.#roleMachine.context.isLastToStop = this.isLastToStop;
    if (this.isUnwritable) this.#unwritableListeners.tell();
    this.#endIfHandedOver();
  }

  info(): RoleInfo {
    const { context } = this.#roleMachine;
    const { isLossless = false } = this.#definition;
    const effective = { copies: context.settings.copies, strict: this.isStrict, isLossless };
    const zone = context.ranking.onlyZone;
    const waiting = this.#health.findWaiting(context);
    return {
      ...this.countSlots(),
      records: countRecords(context),
      kept: effective,
      waiting,
      ...(zone !== undefined && { zone }),
    };
  }

  countSlots(): SlotCounts {
    return countSlots(this.name, this.#roleMachine.context);
  }

  /** The follower that has all confirmed changes of a slot which this node owns. */
  followerOf(slot: number): string | undefined {
    const { ownership } = this.#slotState(slot);
    return ownership === undefined ? undefined : findInSyncFollower(ownership)?.node;
  }

  rankedFor(slot: number): readonly string[] {
    const order = this.#roleMachine.context.ranking.orderOf(slot);
    return order.filter(({ isCopyOnly }) => isCopyOnly !== true).map(({ name }) => name);
  }

  /**
   * Ends the role on this node, which stops or has left it. Slots that it still owns are released as lost, and their
   * unconfirmed changes fail.
   */
  end(): void {
    const { machine: placementMachine, ended } = this.#deps;
    placementMachine.roles.delete(this.name);
    this.#ownRows.remove();
    ended();
    for (const state of this.#roleMachine.context.slots) {
      // Fail the unconfirmed changes that were carried over from an earlier period of ownership.
      state.failCarriedOverChanges();
      state.takeover = undefined;
      if (state.ownership === undefined) continue;
      const { pendingConfirmations: waiting } = state.ownership;
      state.ownership = undefined;
      this.#callbacks.released(state.index, 'lost');
      for (const { done } of waiting) done(undefined);
    }
    this.#store?.close();
    this.#mode.ledger?.close();
    this.#health.end();
    this.#calls.end();
    this.#markReady();
    this.#resolveLeft?.();
  }

  /**
   * Gives the state machine the nodes to avoid because they are degraded: they have a slow disk, are starved of CPU
   * time, or were just partitioned. Returns true if this node is one of them, and should leave its slots to the others.
   */
  #checkDegraded(now: MonotonicMs): boolean {
    const { self, degraded } = this.#deps;
    const { ranking } = this.#roleMachine.context;
    if (this.isStrict) degraded.check();
    const avoided = this.isStrict ? degraded.findAvoided(() => ranking.orderOf(0).map(({ name }) => name)) : [];
    // Changes normally stop waiting for a degraded replica. A cluster of five or more nodes must survive two failures,
    // though, and the role may run on only three of them, so that no node could replace that replica. There, changes
    // keep waiting for it.
    this.#roleMachine.setDegradedNodes(avoided.length > 0 && degraded.isLargeCluster ? [] : avoided, now);
    this.#roleMachine.setStarvedNodes(
      avoided.filter((name) => degraded.isStarved(name)),
      now,
    );
    return avoided.includes(self);
  }

  #checkDisk(now: MonotonicMs): void {
    if (this.#store === undefined || this.#leaving !== undefined) return;
    const isFailing = this.#store.isFailing(now);
    this.#ownRows.setFailing(isFailing);
    // A store that only waits for free space does not count as a failing disk.
    this.#health.setDiskFailing(isFailing && !this.#store.isHeld);
    const phase = this.#phases.nextPhaseByDiskHealth(this.#ownRows.phase, isFailing, now);
    if (phase === this.#ownRows.phase) return;
    this.#ownRows.setPhase(phase);
    // While the disk is failing, release all slots immediately, because a handover would wait for the disk forever.
    if (phase === 'leaving') this.#roleMachine.standBy(now);
    else this.#roleMachine.context.isStandingBy = false;
    this.nodesChanged();
  }

  #markReady(): void {
    this.#resolveReady?.();
    this.#resolveReady = undefined;
  }

  /** Switches between strict and not strict when the role's nodes agree on that, and publishes this node's status. */
  #checkMode(now: MonotonicMs): void {
    const { view } = this.#deps;
    const { context } = this.#roleMachine;
    const mode = this.#mode;
    // A node without any slot so far has nothing to merge, so it becomes strict as if it had just joined.
    const isBlank = !this.isStrict && !this.#hasOwnedSlots && this.#store === undefined;
    const hasModeChanged = mode.tick(this.#leaving === undefined && (isBlank || this.#phases.areAllPresent), now);
    if (hasModeChanged) {
      if (this.#hasChangedSinceModeSwitch && context.ledger === undefined && mode.isOverruled) {
        this.#health.reportOverruledChanges();
      }
      this.#hasChangedSinceModeSwitch = false;
      context.ledger = mode.ledger;
      this.#roleMachine.modeChanged(now);
      this.nodesChanged();
    }
    // Store the role as strict only once that is final (`hasListedReplicas`), which is when the registry has listed
    // replicas for a slot. Until then, the role can still leave strict mode without the registry.
    if (this.#store !== undefined) this.#store.isStrict = mode.hasListedReplicas;
    context.standing = this.#majorityTracker.update(view.nodes, context.mayOwn, now);
    this.#ownRows.setMode(this.isStrict, this.#createStatus(context.standing));
  }

  /**
   * The status that this node publishes in its row: whether it requests strict mode, whether its store is full, and its
   * `standing`, which says whether it sees a majority of the role's nodes.
   */
  #createStatus(standing: RoleStance['standing']): RoleStance {
    const { isCopyOnly } = this.#definition;
    return {
      wantsStrict: this.#mode.requestsStrict,
      isFirm: this.#mode.hasListedReplicas,
      standing,
      ...(isCopyOnly && { isCopyOnly }),
      ...(this.#store?.isFull === true && { isFull: true }),
      ...(this.#isVolatile && { isVolatile: true }),
      ...(this.#isRecruiting && { isRecruiting: true }),
      ...(this.#deps.copies !== undefined && { hasReplication: true }),
    };
  }

  /**
   * True if data nodes should join the role. A role that stays non-strict on this node's own disk gains nothing from
   * them, and would wait for them after each restart. So it only calls for them while a node with records is absent.
   */
  get #isRecruiting(): boolean {
    const { onDataNodes, stored, strict } = this.#definition;
    if (onDataNodes !== 'recruited' || stored === false) return false;
    if (strict !== 'if-replicated' || this.#store === undefined || this.#replicas !== undefined) return true;
    return this.missingNodes.length > 0 || this.#store.members.some((node) => !this.#deps.view.nodes.has(node));
  }

  #requestsStrict(isStrict: boolean): boolean {
    const { view, setup } = this.#deps;
    const { strict = false } = this.#definition;
    if (strict === 'if-replicated') return this.#isReplicated(isStrict);
    if (!this.isCopyOnly) return strict === 'default' ? setup.requestsStrict(isStrict, view.nodes.size > 0) : strict;
    // A node that only holds replicas follows the nodes that run the role.
    const running = [...view.nodes.values()].filter(({ stance }) => stance.isCopyOnly !== true);
    return running.length === 0 ? isStrict : running.some(({ stance }) => stance.wantsStrict);
  }

  /** True if the data nodes keep two or three replicas. A strict role assumes that while they are all down. */
  #isReplicated(isStrict: boolean): boolean {
    const { disks, replicas } = this.#findDisks();
    if (!isStrict) return replicas !== undefined;
    if (this.#replicas !== undefined) return true;
    return disks === 'others' && [...this.#deps.view.nodes.values()].every(({ stance }) => stance.isVolatile === true);
  }

  /**
   * True while a node without a data directory cannot rule out that the role has strict records, which would replace
   * whatever it stored. It learns the mode from a node that serves the role, or from a data node that has joined it.
   */
  get #isModeUnknown(): boolean {
    const { view, setup } = this.#deps;
    if (this.#definition.strict !== 'if-replicated' || this.#store !== undefined) return false;
    if (this.isStrict || this.#hasOwnedSlots) return false;
    const rows = [...view.nodes.values()];
    if (rows.some(({ phase, stance }) => phase === 'settled' && stance.isCopyOnly !== true)) return false;
    if (!this.#isVolatile) return setup.isDataUnknown;
    return this.#mode.requestsStrict || !rows.some(({ stance }) => stance.isCopyOnly === true);
  }

  /** True if this node must wait for a data node to bring the stored records before it owns slots. */
  get #awaitsDataNode(): boolean {
    return this.#isVolatile && !this.isStrict;
  }

  /** True if this node counts as no replica, because other nodes have data directories and it has none. */
  get #isVolatile(): boolean {
    const { onDataNodes, stored } = this.#definition;
    const { state, setup } = this.#deps;
    return onDataNodes !== undefined && stored !== false && state === undefined && setup.hasDataNodes;
  }

  #findDisks(): RoleDisks {
    const { view, setup } = this.#deps;
    const disks = this.#isVolatile ? 'others' : this.#store === undefined ? 'none' : 'own';
    for (const { stance, copies } of disks === 'others' ? view.nodes.values() : []) {
      if (stance.hasReplication === true && this.#replicas !== 3) this.#replicas = copies === 3 ? 3 : 2;
    }
    const awaitsUpgrade = this.#definition.onDataNodes !== undefined && setup.awaitsUpgrade(view.nodes);
    return { disks, replicas: awaitsUpgrade ? undefined : this.#replicas };
  }

  #createSettings(): RoleSettings {
    return {
      ...chooseSettings(this.#definition, this.#findDisks(), this.isStrict),
      isMemoryOnly: this.#definition.strict === 'default' && this.#deps.setup.isMemoryOnly,
      slots: this.slots,
      isCopyOnly: this.isCopyOnly,
      sharedPrefix: this.#definition.sharedPrefix,
      merge: (key, sides) => {
        this.#deps.count('merged-records');
        return this.#callbacks.merge(key, sides);
      },
    };
  }

  #createEffects(): Parameters<PlacementMachine['createRole']>[1]['effects'] {
    const { clock, count, machine: placementMachine, slotAcquired } = this.#deps;
    return {
      // The state machine has interrupted long work. Continue it after other events have had their turn.
      paused: () =>
        void clock.setTimer(after(clock.now(), 0.5), () => placementMachine.proceed(this.name, clock.now())),
      isRunning: (slot) => this.#calls.isRunning(slot),
      loaded: (slot) => {
        this.#hasOwnedSlots = true;
        this.#ownRows.slotChanged(slot);
        this.#callbacks.loaded(slot);
        this.#calls.resume(slot);
        slotAcquired();
      },
      released: (slot, reason) => {
        this.#ownRows.slotChanged(slot);
        this.#changes.drop(slot);
        this.#callbacks.released(slot, reason);
        this.#calls.resume(slot);
      },
      drain: (slot) => this.#calls.drain(slot),
      flush: (slot) => this.#calls.flush(slot),
      resume: (slot) => this.#calls.resume(slot),
      changed: (slot, key) => {
        this.#hasChangedSinceModeSwitch ||= slot.ownership !== undefined;
        this.#store?.changed(slot, key);
      },
      replaced: (slot, old) => {
        // The slot has new contents, and the store needs to know which ones it has on disk. If a leaving node has only
        // emptied the slot in memory, the disk is left as it is.
        const onDisk = this.#leftOnDisk.get(slot.index) ?? old;
        this.#leftOnDisk.delete(slot.index);
        if (this.#leaving !== undefined && slot.contents.isEmpty) this.#leftOnDisk.set(slot.index, onDisk);
        else this.#store?.replaced(slot, onDisk);
      },
      whenStored: (run) => (this.#store === undefined ? run() : this.#store.whenStored(run)),
      continuedWithoutReplicas: (nodes) => this.#health.reportLostReplicas(nodes),
      count: (event) => {
        if (event === 'no-holder') this.#health.noteUnavailableSlot();
        count(event);
      },
    };
  }

  #slotState(slot: number): SlotState {
    const state = this.#roleMachine.context.slots[slot];
    if (state !== undefined) return state;
    throw new ClusterError('not-found', `role ${this.name} has ${this.slots} slots, and no slot ${slot}`);
  }

  /** The state of a slot that this node owns. Throws `unavailable` for any other slot. */
  #requireOwned(slot: number): SlotState {
    const state = this.#slotState(slot);
    if (state.ownership === undefined) {
      throw new ClusterError('unavailable', `this node does not own slot ${slot} of ${this.name}`, { ran: false });
    }
    return state;
  }

  /** Ends the role once a leaving node has handed over all slots and stored everything, or at the deadline. */
  #endIfHandedOver(): void {
    if (this.#leaving === undefined) return;
    // If too few other nodes are left to take the slots, the records stay here, and need not be handed over.
    const { slots, isClosing: hasNoSuccessors } = this.#roleMachine.context;
    const hasHandedOverAll = slots.every(
      ({ ownership, contents }) => ownership === undefined && (hasNoSuccessors || contents.isEmpty),
    );
    if (!hasHandedOverAll || this.#store?.isIdle === false) {
      if (this.#deps.clock.now() < this.#leaving.untilMs) return;
      const message =
        'a handover did not end in time, so the other nodes continue from their replicas, as after a crash: ' +
        'start this node again with its data directory, and stop no other until scalebus_placement_incomplete is 0';
      this.#deps.logger.warn(message, { role: this.name });
    }
    if (hasNoSuccessors && this.#deps.setup.isMemoryOnly) this.#reportAbandoned();
    // The records end with this node, so a later one must not wait for them.
    const { isMemoryOnly = false } = this.#roleMachine.context.settings;
    if (hasNoSuccessors && isMemoryOnly && !this.#health.hasUnavailableSlots) this.#mode.ledger?.endClaims();
    this.end();
  }

  #reportAbandoned(): void {
    if (this.#definition.abandoned === undefined) return;
    const records = this.#roleMachine.context.slots.reduce((sum, slot) => sum + [...recordsOf(slot)].length, 0);
    if (records > 0) this.#definition.abandoned(records);
  }
}

/** Min interval between flushes of `writeUnconfirmed` changes. In effect they are sent at every second tick. */
const unconfirmedFlushMs = 150;
/** Max time that `leave` waits for the handovers, unless running calls were given longer. */
const leaveMsMax = 12_000;
