import type { ZoneOf } from '../../host/zones.ts';
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.ts';
import type { ByteReader } from '../../base/bytes.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { Clock, MonotonicMs } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { WarningLog } from '../../base/warning-log.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { Ticker } from '../../base/time/ticker.ts';
import { waitFor } from '../../base/time/waiting.ts';
import { leaseMs } from './machine/lease.ts';
import { keyToSlot } from './machine/key-slot.ts';
import { PlacementMachine, tickMs } from './machine/placement-machine.ts';
import { readItem } from './machine/placement-wire.ts';
import type { Links } from '../../cluster/link/api.ts';
import type { Membership } from '../../cluster/membership/api.ts';
import type { KeyCall, KeyPlacement, PlacedRole, Placement, RoleInfo, SlotChoice } from './api.ts';
import type { Registry } from '../registry/api.ts';
import type { SinkRole } from '../sinks/api.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import type { Startup } from '../../host/startup.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import type { SharedTable, TableChange } from '../../cluster/table/api.ts';
import type { DegradedNodes } from './api/degraded-nodes.ts';
import { acceptCall, type ArrivingCallsDeps } from './arriving-calls.ts';
import { checkKey, checkRole } from './check-role.ts';
import { type ClusterSetup, missingRegistryRemedy } from './cluster-setup.ts';
import { hasStoredRole } from './api/stored-roles.ts';
import { RecruitedReplicas } from './recruited-replicas.ts';
import { KeyCaller } from './key-caller.ts';
import { PeerChannels } from './peer-channels.ts';
import { nodeRowKey, nodeRowValue } from '../../host/placement-node-row.ts';
import { readRoleKey, readRoleRow } from './placement-rows.ts';
import { PresentNodes } from './present-nodes.ts';
import { HostedRole } from './hosted-role.ts';
import type { RoleDefinition } from './hosted-role-deps.ts';
import type { MemberDataDirectories } from './role-outsiders.ts';
import type { SlotCounts } from './slot-counts.ts';
import { lookUpSlots, slotsDefault } from './slot-count-lookup.ts';
import { findSlots, RoleView } from './role-view.ts';
import { StoreCapacity } from './stored/store-capacity.ts';
import type { RetainedRecords } from './api/retained-records.ts';

export interface NodePlacementDeps {
  readonly links: Links;
  readonly membership: Membership;
  /** The table `placement`. */
  readonly table: SharedTable;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly exposeStacks: boolean;
  readonly transferBytesPerSecond: number;
  /** Raises health warnings. */
  readonly health: Pick<NodeHealth, 'raise'>;
  readonly degraded: DegradedNodes;
  readonly startup: Pick<Startup, 'add'>;
  readonly stopRequested: CancelToken;
  /** The state store; `undefined` on a node without a data directory. */
  readonly state: StateStore | undefined;
  /** Holds the records of removed roles for a while, so that they can be restored. */
  readonly retainedRecords?: RetainedRecords | undefined;
  readonly dataDirectories: MemberDataDirectories;
  readonly zoneOf: ZoneOf;
  readonly setup: ClusterSetup;
  /** The number of replicas of this node, if it has a data directory and more than one. */
  readonly copies: ReplicationFactor | undefined;
  /** Returns the registry. Called only for strict roles. */
  readonly registry: () => Registry;
}

/** How often each event has occurred since the start, by name. */
export type PlacementCounts = Readonly<Record<string, number>>;

/**
 * The placement service of one node. Placement gives each key an owner node, routes calls to that owner, and replicates
 * the key's records. A *role* is one kind of keys, such as the objects of one type, and its keys are grouped into
 * *slots*, which move between nodes as a whole.
 *
 * This class is the driver of `PlacementMachine`: it feeds it with ticks, messages, and changes of the members and of
 * the shared table in which nodes publish their roles and slots. It has a `HostedRole` for each role that this node has
 * joined, and a `RoleView` (the role's nodes and slot owners) for each role that it has joined or calls.
 */
export class NodePlacement implements Placement {
  readonly #deps: NodePlacementDeps;
  readonly #self: string;
  readonly #machine: PlacementMachine;
  readonly #present: PresentNodes;
  readonly #channels: PeerChannels;
  readonly #caller: KeyCaller;
  readonly #views = new Map<string, RoleView>();
  readonly #hostedRoles = new Map<string, HostedRole>();
  /**
   * Roles whose records are being deleted. They cannot be joined: the new role would load some of the old records, and
   * then lose its own.
   */
  readonly #erasing = new Set<string>();
  /** Roles that this node will join as soon as `chooseSlots` has their number of slots. */
  readonly #joining = new Set<string>();
  readonly #recruited: RecruitedReplicas | undefined;
  readonly #counts: Record<string, number> = {};
  readonly #unlisten: readonly Unlisten[];
  readonly #ticker: Ticker;
  /** When the last tick ran. A long gap shows that the process was paused. */
  #tickedAt: MonotonicMs;
  /**
   * The extra delay of the next tick that the idle state machine has allowed. It does not count as a pause of the
   * process.
   */
  #idleDelayMs = 0;
  readonly #warningLog: WarningLog;
  readonly #capacity: StoreCapacity;
  /** The promise of `stop`, once that was called. */
  #stopping: Promise<void> | undefined;
  /** True after `close`. */
  #isClosed = false;

  constructor(deps: NodePlacementDeps) {
    const { links, membership, table, clock } = deps;
    this.#deps = deps;
    this.#warningLog = new WarningLog(deps.clock, deps.logger);
    this.#capacity = new StoreCapacity(deps.state, deps.health, this.#warningLog);
    this.#self = links.self.name;
    this.#tickedAt = clock.now();
    this.#ticker = new Ticker(clock, {
      tickMs,
      tick: () => this.#tick(clock.now()),
      idlePeriodMs: () => this.#computeIdleDelay(),
    });
    this.#present = new PresentNodes(deps);
    this.#machine = new PlacementMachine(
      {
        name: this.#self,
        get epoch() {
          return membership.ownEpoch ?? membership.self.epoch;
        },
      },
      {
        sendNode: (node, message) => this.#channels.sendNode(node, message),
        sendSlot: (node, role, message) => this.#channels.sendSlot(node, role, message),
        woken: () => this.#ticker.wake(),
      },
      clock.now(),
      deps.transferBytesPerSecond,
    );
    this.#channels = new PeerChannels({
      links,
      clock,
      receive: (from, item) => this.#receive(from, item),
      opened: (node) => this.#machine.reconnected(node, clock.now()),
      overflowed: () => this.#count('overflowed'),
    });
    this.#caller = new KeyCaller({
      self: links.self,
      clock,
      links,
      findHosted: (role) => this.#hostedRoles.get(role),
      findView: (role) => this.#findView(role),
      isJoining: (role) => this.#joining.has(role),
      table,
      requestTakeover: (node, role, slot) => this.#channels.sendSlot(node, role, { kind: 'want', slot }),
      listStarved: () => deps.degraded.listStarvedPeers(),
    });
    this.#recruited = deps.state && this.#createRecruited(deps.state);
    this.#unlisten = this.#listen();
    this.#refresh();
    this.#ticker.start();
  }

  #listen(): readonly Unlisten[] {
    const { links, membership, table, clock, exposeStacks, setup } = this.#deps;
    const incomingCallDeps: ArrivingCallsDeps = {
      clock,
      links,
      origin: { node: this.#self, exposeStacks },
      serve: (role, call) => {
        const hosted = this.#hostedRoles.get(role);
        hosted?.serve(call);
        return hosted !== undefined;
      },
    };
    return [
      setup.listen(() => {
        for (const hosted of this.#hostedRoles.values()) hosted.setupChanged(clock.now());
      }),
      links.serve('placement', (incoming) =>
        incoming.interaction === 'channel' ? this.#channels.accept(incoming) : acceptCall(incoming, incomingCallDeps),
      ),
      links.listen(() => {
        this.#ticker.wake();
        this.#channels.update(this.#present.names);
      }),
      membership.listen(() => this.#refresh()),
      table.listen((change) => this.#tableChanged(change)),
    ];
  }

  #createRecruited(state: StateStore): RecruitedReplicas {
    const { table, logger, copies, stopRequested } = this.#deps;
    return new RecruitedReplicas(table, {
      logger,
      hasReplication: copies !== undefined,
      findView: (role) => this.#findView(role),
      mayJoin: (role) => !stopRequested.cancelled && !this.#hostedRoles.has(role),
      isStored: (role) => hasStoredRole(state, role),
      join: (name, { slots, format, strict, sharedPrefix }) =>
        void this.join({ ...replicaOnly, name, slots, format, strict, ...withoutUndefined({ sharedPrefix }) }),
    });
  }

  get counts(): PlacementCounts {
    return this.#counts;
  }

  /**
   * Joins the role of a rule or bridge that runs on other nodes, only to hold replicas of its records. If this node
   * already does so, the definition is updated. Returns false while this node is a full member of the role, or is
   * deleting its records.
   */
  holdReplicas({ name, slots, strict }: SinkRole): boolean {
    if (this.#hostedRoles.get(name)?.isCopyOnly === false || this.#erasing.has(name)) return false;
    this.join({ ...replicaOnly, name, slots, strict });
    return true;
  }

  findReplicaOnly(role: string): HostedRole | undefined {
    const hosted = this.#hostedRoles.get(role);
    return hosted?.isCopyOnly === true ? hosted : undefined;
  }

  chooseSlots(role: string): Promise<SlotChoice | undefined> {
    this.#joining.add(role);
    return beginOutsideCalls(() => lookUpSlots(this.#deps, role)).finally(() => this.#joining.delete(role));
  }

  join(role: RoleDefinition): PlacedRole {
    if (this.#stopping !== undefined) throw new ClusterError('stopped', `node ${this.#self} was stopped`);
    checkRole(role);
    const { name, slots = slotsDefault } = role;
    const replicaRole = this.findReplicaOnly(name);
    if (role.strict === 'default' && this.#deps.setup.expectsNoRegistry) {
      const reason = `other machines can reach this node, so ${name} needs a registry to keep its state in a network partition`;
      throw new ClusterError('invalid-options', `${reason}: ${missingRegistryRemedy}`);
    }
    if (replicaRole?.slots === slots && role.stored !== false) {
      replicaRole.redefine(role);
      return replicaRole;
    }
    replicaRole?.end();
    return beginOutsideCalls(() => this.#createHosted(role, slots));
  }

  #createHosted(role: RoleDefinition, slots: number): PlacedRole {
    const { name } = role;
    if (this.#hostedRoles.has(name)) throw new ClusterError('in-use', `this node has joined the role ${name} already`);
    if (this.#erasing.has(name)) {
      throw new ClusterError('unavailable', `the old records of ${name} are still being deleted`);
    }
    const existingView = this.#findView(name);
    // A cached view with another slot count is obsolete if no node has the role any more, and proves nothing if the
    // other nodes disagree themselves.
    const isUsable =
      existingView !== undefined &&
      (existingView.slots === slots || (existingView.nodes.size > 0 && existingView.mismatched.size === 0));
    const view = isUsable ? existingView : this.#createView(name, slots);
    if (view.slots !== slots) {
      const message = `role ${name} has ${view.slots} slots on other nodes, and ${slots} here: it must be the same on every node`;
      throw new ClusterError('invalid-options', message);
    }
    const { table, clock, logger, state, registry, health, copies, dataDirectories, degraded } = this.#deps;
    this.#deps.retainedRecords?.prepare(name);
    const hosted = new HostedRole(role, {
      self: this.#self,
      clock,
      logger,
      concerns: health,
      degraded,
      table,
      view,
      state,
      dataDirectories,
      registry,
      copies,
      setup: this.#deps.setup,
      machine: this.#machine,
      hostOf: (node) => this.#hostOf(node),
      zoneOf: this.#deps.zoneOf,
      count: (event) => {
        this.#count(event);
        this.#warn(name, event);
      },
      isPlannedStop: () => this.#deps.stopRequested.cancelled && this.#present.lastDeparture !== 'lost',
      slotAcquired: () => this.#caller.scheduleRetry(name),
      ended: () => {
        this.#hostedRoles.delete(name);
        this.#recruited?.roleLeft(view);
        if (this.#recruited?.isCheckDue === true) this.#ticker.wake();
      },
      erase: (run) => {
        this.#views.delete(name);
        if (this.#deps.retainedRecords?.retainRole(name) === true) return Promise.resolve();
        this.#erasing.add(name);
        return run().finally(() => this.#erasing.delete(name));
      },
    });
    if (this.#hostedRoles.size === 0) this.#present.joined(clock.now());
    this.#machine.view.isReady = this.#present.isReady(clock.now());
    this.#hostedRoles.set(name, hosted);
    table.set(nodeRowKey, nodeRowValue(true));
    hosted.nodesChanged();
    // A role that needs a second node or the registry must not keep the first node of a cluster from becoming ready.
    if (hosted.confirmsAlone && role.delaysStartup !== false) {
      this.#deps.startup.add(`placement of ${name}`, hosted.ready);
    }
    return hosted;
  }

  call(request: KeyCall): Promise<Uint8Array> {
    try {
      this.#checkRunning();
      checkKey(request.key);
      this.#ticker.wake();
      return this.#caller.call(request);
    } catch (error) {
      return Promise.reject(ClusterError.from(error, 'internal'));
    }
  }

  explain(role: string, key: string): KeyPlacement {
    const hosted = this.#hostedRoles.get(role);
    const view = this.#findView(role);
    const slot = keyToSlot(key, view?.slots ?? slotsDefault);
    const ranked = (hosted ?? view)?.rankedFor(slot) ?? [];
    const owner = this.findOwner(role, key);
    return { role, slot, owner, copy: hosted?.followerOf(slot), ranked, state: stateOf(owner, ranked) };
  }

  findOwner(role: string, key: string): string | undefined {
    if (this.#hostedRoles.get(role)?.owns(key) === true) return this.#self;
    const view = this.#findView(role);
    return view?.directory.ownerOf(keyToSlot(key, view.slots))?.node;
  }

  info(): readonly RoleInfo[] {
    return Array.from(this.#hostedRoles.values(), (hosted) => hosted.info());
  }

  /** Like `info`, without the records: for metrics. */
  countSlots(): readonly SlotCounts[] {
    return Array.from(this.#hostedRoles.values(), (hosted) => hosted.countSlots());
  }

  /** Hands all slots over. Calls to other nodes work until `close`. Idempotent. */
  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    const { table, clock } = this.#deps;
    await Promise.all(Array.from(this.#hostedRoles.values(), (hosted) => hosted.leave()));
    table.set(nodeRowKey, nodeRowValue(false));
    // Calls keep arriving until the other nodes know that this node owns nothing, so wait until they have received its
    // rows.
    await waitFor(clock, leaseMs, (done) => table.whenHeld(table.revision, done));
    // If all other nodes have stopped too, no owner is left to respond.
    if (this.#present.epochs.size === 0 && this.#present.lastDeparture === 'stopped') return;
    await waitFor(clock, ownCallsWaitMs, (done) => this.#caller.drain(done));
  }

  close(): void {
    this.#isClosed = true;
    for (const unlisten of this.#unlisten) unlisten();
    this.#ticker.stop();
    this.#channels.stop();
    this.#caller.stop();
  }

  #checkRunning(): void {
    if (this.#isClosed) throw new ClusterError('stopped', `node ${this.#self} was stopped`);
  }

  #tick(now: MonotonicMs): void {
    if (now - this.#tickedAt > leaseMs + this.#idleDelayMs) this.#present.resumed(this.#tickedAt, now);
    this.#tickedAt = now;
    this.#idleDelayMs = 0;
    this.#machine.view.isReady = this.#present.isReady(now);
    this.#recruited?.tick();
    this.#machine.tick(now);
    for (const hosted of this.#hostedRoles.values()) hosted.tick(now);
    this.#capacity.check();
    this.#caller.retryAll();
  }

  /** Returns how long the next tick may be delayed because nothing is going on; `undefined` if it may not. */
  #computeIdleDelay(): number | undefined {
    if (this.#recruited?.isCheckDue === true) return undefined;
    for (const hosted of this.#hostedRoles.values()) if (!hosted.isSteady) return undefined;
    const idleDelayMs = this.#machine.tryIdle(this.#deps.clock.now());
    this.#idleDelayMs = idleDelayMs ?? 0;
    return idleDelayMs;
  }

  /** Handles a batch of messages from a node. Returns false if it is malformed. */
  #receive(from: NodeId, batch: ByteReader): boolean {
    const now = this.#deps.clock.now();
    const epoch = this.#present.epochOf(from.name);
    // An epoch identifies one run of a node. Drop the messages of another run of the sender than the one known here;
    // the sender repeats them. If no run of the sender is known, its slot messages are still handled.
    const isCurrentEpoch = epoch === from.epoch;
    let lastRole = '';
    let isMismatched = false;
    return readItem(batch, {
      node: (message) => {
        if (isCurrentEpoch) this.#machine.receiveNode(from.name, message, now);
      },
      slot: (role, message) => {
        // Drop the slot messages of a node that defines the role differently. Check that once for consecutive messages
        // of the same role.
        if (role !== lastRole) {
          isMismatched = this.#hostedRoles.has(role) && this.#views.get(role)?.mismatched.has(from.name) === true;
        }
        lastRole = role;
        if (!isMismatched && (isCurrentEpoch || epoch === undefined)) {
          this.#machine.receiveSlot(from.name, role, message, now);
        }
      },
    });
  }

  /** Recomputes which nodes take part in placement, and passes any change on to the state machine and the roles. */
  #refresh(): void {
    const now = this.#deps.clock.now();
    this.#ticker.wake();
    const { gone, stopped, isChanged } = this.#present.refresh();
    this.#machine.view.isReady = this.#present.isReady(now);
    if (!isChanged) return;
    for (const node of gone) {
      for (const view of this.#views.values()) view.remove(node);
      this.#machine.nodeGone(node, now);
    }
    for (const node of stopped) this.#machine.view.endLease(node);
    const { names, epochs } = this.#present;
    this.#machine.setPresent(epochs, now);
    this.#channels.update(names);
    for (const hosted of this.#hostedRoles.values()) hosted.nodesChanged();
  }

  #tableChanged(change: TableChange): void {
    const { node } = change;
    if (change.kind === 'gone') {
      for (const view of this.#views.values()) view.remove(node.name);
      this.#recruited?.nodeGone();
      this.#refresh();
      return;
    }
    if (change.key === nodeRowKey) {
      this.#refresh();
      return;
    }
    const value = change.kind === 'set' ? change.value : undefined;
    this.#recruited?.rowChanged(change.key, value);
    if (this.#recruited?.isCheckDue === true) this.#ticker.wake();
    this.#roleRowChanged(node, change.key, value);
  }

  #roleRowChanged(node: TableChange['node'], rowKey: string, value: Uint8Array | undefined): void {
    const key = readRoleKey(rowKey);
    const view = key === undefined ? undefined : this.#views.get(key.role);
    if (key === undefined || view === undefined) return;
    this.#ticker.wake();
    // A key without `part` is the node's main row for the role. The others each list a part of the slots that it owns.
    if (key.part === undefined) {
      view.setNode(node.name, value);
      if (view.mismatched.has(node.name)) this.#resolveMismatch(key.role, node, value);
      if (value === undefined) this.#machine.roles.get(key.role)?.nodeGone(node.name, this.#deps.clock.now());
      this.#hostedRoles.get(key.role)?.nodesChanged();
      // A node that only calls the role follows its hosts to another number of slots.
      const isObsolete = view.nodes.size === 0 && view.mismatched.size > 0 && !this.#hostedRoles.has(key.role);
      if (isObsolete) this.#views.delete(key.role);
    } else view.setOwned(node.name, key.part, value);
    this.#caller.scheduleRetry(key.role);
  }

  /** Of two nodes that differ in the slots of a role, the one that has started later gives way, if it can. */
  #resolveMismatch(role: string, node: NodeId, row: Uint8Array | undefined): void {
    const slots = row && readRoleRow(row)?.slots;
    const hosted = this.#hostedRoles.get(role);
    if (slots !== undefined && node.epoch < this.#deps.links.self.epoch) hosted?.yieldTo(slots);
    if (this.#views.has(role)) this.#warn(role, 'misfit');
  }

  /** The nodes and slot owners of a role, loaded from the table on first use; `undefined` if no node has the role. */
  #findView(role: string): RoleView | undefined {
    const cachedView = this.#views.get(role);
    if (cachedView !== undefined) return cachedView;
    const slots = findSlots(role, this.#deps.table);
    return slots === undefined ? undefined : this.#createView(role, slots);
  }

  #createView(role: string, slots: number): RoleView {
    const { table } = this.#deps;
    const view = new RoleView(role, slots);
    for (const node of table.nodes()) view.load(node, table);
    this.#views.set(role, view);
    return view;
  }

  #hostOf(node: string): string {
    const { membership } = this.#deps;
    const address = membership.findMember(node)?.address ?? '';
    return address.slice(0, address.lastIndexOf(':'));
  }

  /**
   * Logs the warning for an event, if it has one. The log is rate-limited, so that many affected slots cause one line.
   */
  #warn(role: string, event: string): void {
    const message = warnings[event];
    if (message !== undefined) this.#warningLog.warn(message, role, { role });
  }

  #count(event: string): void {
    this.#counts[event] = (this.#counts[event] ?? 0) + 1;
  }
}

/** Only owners merge records after a partition, so a node that only holds replicas never drops changes. */
const replicaOnly = { isLossless: true, isCopyOnly: true, onDataNodes: 'joined', handle: refuseCall } as const;

function refuseCall(): never {
  throw new ClusterError('unavailable', 'this node only keeps replicas of the role', { ran: false });
}

function stateOf(owner: string | undefined, ranked: readonly string[]): KeyPlacement['state'] {
  if (owner === undefined) return ranked.length === 0 ? 'no-nodes' : 'taking-over';
  return (ranked[0] ?? owner) === owner ? 'placed' : 'moving';
}

/** How long a stopping node waits for the responses to its own calls. */
const ownCallsWaitMs = 2000;
const warnings: Readonly<Record<string, string>> = {
  partial:
    'some keys continue without their records, because no node that had them is here: they are merged if one returns',
  'dropped-changes':
    'separated nodes changed the same records, and the changes of one side were dropped: check these keys',
  misfit: 'nodes differ in the slots of a role, so its keys cannot move: give all nodes the same slots',
  'no-holder': 'some strict keys have stopped, because no node that has their records is here: start the missing nodes',
};
