/**
 * Runs this node's share of the cluster's MQTT sessions and retained messages.
 *
 * Client ids and topics are hashed into _slots_. _Placement_ assigns each slot to one owner, replicates its records,
 * and gives the owner a lease to write them. Brokers send _commands_ to a slot. Besides changed records, a command can
 * have two kinds of _effects_: a _notice_ is a message to a broker, such as a packet for a client, and a _job_ is
 * stored work, such as publishing a will.
 *
 * The _route_ of a slot lists the filters that it needs messages for. A slot has a _gap_ while nodes with some of its
 * records are absent, and a _sweep_ removes its expired messages.
 */
import { must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { expectedAtStop } from '../../../base/expected-at-stop.ts';
import { isTransient } from '../../../base/failures.ts';
import type { LimitedLog } from '../../../base/limited-log.ts';
import { type Sliced, SliceQueue } from '../../../base/time/slices.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { applyCommands, needsRoute } from '../machine/slot/apply-commands.ts';
import { BrokerSlot } from '../machine/slot/broker-slot.ts';
import type { CommandsRequest, ListRequest, Matches, PeerReply, SlotRoute } from '../machine/slot/commands.ts';
import { slotFormat } from '../machine/slot/layout.ts';
import { type JobRecord, keyPrefixes, mergeRecords } from '../machine/slot/records.ts';
import type { SlotGaps } from '../machine/slot/slot-gaps.ts';
import type { RetainedKey, SlotHost } from '../machine/slot/slot-host.ts';
import { changesToWrites, findEndedClient, findQos2Sender, type SlotEffects } from '../machine/slot/slot-journal.ts';
import { readSlots } from '../machine/slot/slot-lists.ts';
import { loadStepsPerSlice } from '../machine/slot/slot-records.ts';
import type { PlacedRole, Placement } from '../../../state/placement/api.ts';
import type { BrokerCounters } from '../broker-counters.ts';
import type { ResolvedBrokerLimits } from '../options.ts';
import type { BroadcastBatches } from './broadcast-batches.ts';
import { type Effect, waitMsMax } from './effect-waits.ts';
import type { MissingNodes } from './missing-nodes.ts';
import type { NodeNotices } from './node-notices.ts';
import { type OfflineEvents, offlineMsMax } from './offline-events.ts';
import type { RevokedSessions } from './revoked-sessions.ts';
import { type ServedPart, serveInParts } from './serve-in-parts.ts';
import { type SessionReplication, toRoleSettings } from './session-replication.ts';
import { slotsToBits } from './slot-bits.ts';

export interface OwnedSlotsDeps {
  readonly clock: Clock;
  readonly log: LimitedLog;
  readonly limits: ResolvedBrokerLimits;
  /** How the slots are replicated. */
  readonly replication: SessionReplication;
  /** True on a node with a data directory. */
  readonly hasDisk: boolean;
  readonly counters: BrokerCounters;
  readonly placement: Placement;
  readonly host: SlotHost;
  readonly notices: NodeNotices;
  readonly batches: BroadcastBatches;
  readonly offline: OfflineEvents;
  readonly missing: MissingNodes;
  readonly revoked: RevokedSessions;
  /** Runs a job, and resolves when it is done. Jobs MUST begin in the order of the calls. */
  readonly runJob: (job: JobRecord, isLate: boolean) => Promise<void>;
  /** Called when this node gains or loses a slot, so the next tick has work. */
  readonly onMoved?: () => void;
  /** Called after commands have been applied to slots. */
  readonly onServed?: () => void;
}

/** A loaded slot of this node, with the state of its writes, jobs and deadlines. */
interface OwnedSlot {
  readonly index: number;
  readonly slot: BrokerSlot;
  /**
   * Jobs that are done, and whose records the next commit deletes. `onEnd` is called when the record is deleted, or
   * when this node can no longer delete it.
   */
  readonly finishedJobs: { readonly job: JobRecord; readonly onEnd: () => void }[];
  /**
   * Number of pending effects of ended connections (wills and offline events), by client id. The client's next
   * connection waits for them.
   */
  readonly endings: Map<string, number>;
  /** False until the first write is confirmed, which starts the stored jobs. */
  hasBegun: boolean;
  /** Number of QoS 2 messages that are being published, by the client id of their sender. */
  readonly receipts: Map<string, number>;
  /** The last write, while it is unconfirmed. Resolves with false if it fails. */
  writing: Promise<boolean> | undefined;
  /** The last route that was written. */
  route: SlotRoute | undefined;
  /** Resolves when every broker knows the members of shared subscriptions that a merge has restored. */
  membersKnown: Promise<unknown> | undefined;
  /** The `version` of the revocations (logins that are no longer valid) that the slot was last checked against. */
  checked: number;
  /** Wall time of the slot's next deadline as of its last visit, or 0 if the next tick must visit it again. */
  dueMs: number;
  /**
   * True if every tick must visit the slot, because it has a gap or members of shared subscriptions. Those must react
   * to changes on other nodes, such as a node that returns or a member that connects, for which no deadline can be
   * computed.
   */
  isPolled: boolean;
}

/** Some slots, and their indexes as bits. */
interface SlotSet {
  readonly slots: readonly OwnedSlot[];
  readonly bits: Uint8Array;
}

/**
 * Driver of the `BrokerSlot` state machines that this node owns. Placement assigns the slots, brokers send commands
 * through `serve`, and `tick` handles deadlines.
 *
 * A slot is in one of these states:
 * - arrived: placement has its records, but they are not read yet.
 * - loading: its records are being read over several turns of the event loop.
 * - loaded: its records are read, and it waits for the lease.
 * - owned: it serves commands while this node holds the lease.
 *
 * A failed write returns the slot to arrived, so it is rebuilt from its stored records.
 *
 * Invariants:
 * - The responses, notices and jobs of a change are dispatched only after placement has confirmed its write. The
 *   exception is the response to a plain `close`, whose change is written by the next commit, tick or handover.
 * - The effects of a slot are dispatched in the order of its commits.
 * - The record of a job is deleted only after the job is done, so the next owner repeats unfinished jobs.
 */
export class OwnedSlots {
  /** This node's membership in placement, through which it reads and writes the records of its slots. */
  readonly placedRole: PlacedRole;
  /** Wall time before which no tick has work, as computed by the last tick. */
  dueMs = 0;
  readonly #deps: OwnedSlotsDeps;
  readonly #owned = new Map<number, OwnedSlot>();
  /** Owned slots whose records are not read yet. */
  readonly #arrived = new Set<number>();
  /**
   * Slots that are too large to load in one turn, each with a function that cancels the load. They are not served yet.
   */
  readonly #loading = new Map<number, () => void>();
  /** Slots in `#loading` that are fully read and wait for the lease, without which this node may not write. */
  readonly #loaded = new Map<number, BrokerSlot>();
  /** Runs the loads that take several turns. */
  readonly #loadQueue: SliceQueue;
  /**
   * Schedules the later parts of long requests. It is separate from `#loadQueue`, so that requests do not wait for a
   * slot to load.
   */
  readonly #requestQueue: SliceQueue;
  /** Limits the load steps per turn. All slots share it, because many can arrive in the same turn. */
  readonly #loadBudget: TurnBudget;
  /**
   * For each node that the slots refer to and that is not a broker now, the monotonic time at which a tick first
   * noticed that.
   */
  #missingSince = new Map<string, number>();
  /** Index of the slot that was swept last. Sweeps go round robin. */
  #sweepIndex = 0;
  /** Monotonic time at which a tick next visits every slot with clients, due or not. */
  #checkClientsAt = Number.NEGATIVE_INFINITY;
  /** The slots that the next tick visits, because they have changed, are polled, or could not be served. */
  readonly #due = new Set<OwnedSlot>();
  /** No slot outside `#due` has a deadline before this wall time. */
  #deadlineMs = Number.POSITIVE_INFINITY;
  /** The `version` of the revocations at the last tick. */
  #revokedVersion = 0;
  /** Cache of the slots whose first write is confirmed. It is cleared when that set changes. */
  #searchable: SlotSet | undefined;

  constructor(deps: OwnedSlotsDeps) {
    const { placement, limits, clock, notices } = deps;
    this.#deps = deps;
    this.#loadQueue = new SliceQueue(clock);
    this.#requestQueue = new SliceQueue(clock);
    this.#loadBudget = new TurnBudget(clock, loadStepsPerSlice);
    this.placedRole = placement.join({
      name: 'mqtt',
      format: slotFormat,
      slots: limits.slots,
      ...toRoleSettings(deps.replication, limits, deps.hasDisk),
      merge: mergeRecords,
      sharedPrefix: keyPrefixes.message,
      handle: () => {
        throw new ClusterError('not-found', 'the role mqtt takes no calls; use an MQTT client');
      },
      loaded: (index) => {
        this.#unload(index);
        this.#arrived.add(index);
        clock.afterTurn(() => this.#findServable(index));
      },
      flush: (index) => {
        const owned = this.#owned.get(index);
        if (owned?.slot.journal.releasePostponed() === true) this.#commit(owned);
      },
      released: (index, reason) => {
        this.#unload(index);
        // `lost` means that another node has the slot without a handover. Normally a new owner announces the move. But
        // after a partition in which both sides had an owner, the winner may continue unchanged and announce nothing,
        // so this node must tell the brokers that have been using it.
        if (reason === 'lost') void notices.sendToAll({ kind: 'moved', slot: index });
      },
    });
  }

  serve(request: CommandsRequest, node: string): Promise<PeerReply> {
    return serveInParts(request, {
      serve: (part) => this.#servePart(part, node),
      isCurrent: (owned) => this.#findServable(owned.index) === owned,
      awaitTurn: () => this.#requestQueue.awaitTurn(),
    });
  }

  #servePart(request: CommandsRequest, node: string): ServedPart<OwnedSlot> {
    const wallMs = this.#deps.clock.wallMs();
    const served: OwnedSlot[] = [];
    const slots = new Map<number, BrokerSlot>();
    for (const index of request.slots) {
      const owned = this.#findServable(index);
      if (owned === undefined) continue;
      owned.slot.setTime(wallMs);
      served.push(owned);
      slots.set(index, owned.slot);
    }
    if (!this.#deps.revoked.isEmpty) this.#checkRevoked(request);
    const answers = applyCommands(request, node, slots, this.#deps.host);
    const confirm = this.#commitSoon(served, request);
    // A slot with a gap buffers messages for the absent sessions. If that buffer is full, publishers must wait, so
    // signal that now instead of at the next tick.
    if (served.some(({ slot }) => slot.gaps.isCrowded)) this.#deps.missing.isBufferFull = true;
    for (let at = 0; at < answers.length; at += 1) {
      const { command, slot } = must(request.commands[at], 'a command for each answer');
      if (command.kind === 'close') this.#deps.offline.onClose(command.clientId, node);
      else if (command.kind === 'open') this.#awaitOffline(slot, command.clientId, node);
      else if (answers[at] === needsRoute) answers[at] = { ...needsRoute, route: this.#owned.get(slot)?.route };
    }
    this.#deps.onServed?.();
    return { answers, served, confirmed: confirm() };
  }

  /**
   * Commits the slots, and returns a function that waits for the indexes of the confirmed ones. A very large change,
   * such as the end of a large session, has already made this turn long, so it is committed in a later turn.
   */
  #commitSoon(served: readonly OwnedSlot[], { commands }: CommandsRequest): () => Promise<number[]> {
    const isLong = served.some(({ slot }) => slot.journal.changeCount > sameTurnChangesMax);
    // The response to `subscribe` needs the route, which only a commit updates.
    if (isLong && commands.every(({ command }) => command.kind !== 'subscribe')) return () => this.#commitLater(served);
    for (const owned of served) this.#commit(owned);
    return () => whenConfirmed(served);
  }

  /**
   * Commits in a later turn. A slot that has moved away by then is not confirmed, so the sender resends its commands.
   */
  async #commitLater(served: readonly OwnedSlot[]): Promise<number[]> {
    // If a slot has no lease in that turn, a tick commits it.
    for (const owned of served) this.#due.add(owned);
    await this.#requestQueue.awaitTurn();
    const remaining = served.filter((owned) => this.#findServable(owned.index) === owned);
    for (const owned of remaining) this.#commit(owned);
    return whenConfirmed(remaining);
  }

  /** The slots that this node may serve now. */
  served(): readonly BrokerSlot[] {
    return [...this.placedRole.owned()].flatMap((index) => this.#findServable(index)?.slot ?? []);
  }

  /**
   * Runs a search of the node's index of retained topics, which may take several turns, and adds the slots that it
   * covers. Such a slot has its lease at the start, and stays loaded until the end. Its first write must also be
   * confirmed, because it may have loaded a deletion that a failover would undo.
   */
  async search(find: () => Promise<Matches['slotsByFilter']>): Promise<Matches> {
    const role = this.placedRole;
    const all = this.#getSearchable();
    const leased = role.isServingAll?.() === true ? all.slots : all.slots.filter(({ index }) => role.isServing(index));
    const slotsByFilter = await find();
    const covered =
      leased === this.#searchable?.slots
        ? all
        : this.#toSlotSet(leased.filter((owned) => this.#owned.get(owned.index) === owned));
    return { kind: 'matches', servedSlots: covered.bits, slotsByFilter };
  }

  #getSearchable(): SlotSet {
    return (this.#searchable ??= this.#toSlotSet([...this.#owned.values()].filter(({ hasBegun }) => hasBegun)));
  }

  #toSlotSet(slots: readonly OwnedSlot[]): SlotSet {
    const indexes = slots.map(({ index }) => index);
    return { slots, bits: slotsToBits(indexes, this.placedRole.slots) };
  }

  /** True if a slot of this node cannot grow, because the state store of one of its replicas is full. */
  hasFullStore(): boolean {
    return this.placedRole.hasFullNode?.() !== false && this.served().some(({ journal }) => journal.isStoreFull);
  }

  /**
   * Lists sessions or retained messages. Ticks skip idle slots, whose time may therefore be old. It is updated first,
   * so that expired messages are omitted.
   */
  list(request: ListRequest): PeerReply {
    const slots = this.served();
    for (const slot of slots) slot.setTime(this.#deps.clock.wallMs());
    return readSlots(slots, request);
  }

  /**
   * True if this node owns the client id, and nothing of the given kind is pending for it. "wills" refers to the will
   * and the offline event of its previous connection, and "receipts" to the publication of its QoS 2 messages.
   */
  isDone(effect: Effect, clientId: string): boolean {
    const owned = this.#findServable(this.placedRole.slotOf(clientId));
    if (owned?.hasBegun !== true) return false;
    return !(effect === 'wills' ? owned.endings : owned.receipts).has(clientId);
  }

  /** Applies `edit` to a slot and commits the change. Does nothing unless this node serves the slot now. */
  change(index: number, edit: (slot: BrokerSlot) => void): void {
    const owned = this.#findServable(index);
    if (owned === undefined) return;
    owned.slot.setTime(this.#deps.clock.wallMs());
    edit(owned.slot);
    this.#commit(owned);
  }

  /** Called when the set of brokers changes. Any slot may have lost clients, so the next tick checks them. */
  onBrokers(): void {
    this.#checkClientsAt = Number.NEGATIVE_INFINITY;
  }

  /** Visits the slots that have changed or are due, and sweeps the next `sweepCount` slots. */
  tick(sweepCount = 1): void {
    const { clock, host, revoked } = this.#deps;
    revoked.tick();
    const [now, wallMs] = [clock.now(), clock.wallMs()];
    const missingSince = new Map<string, number>();
    const isNodeLost = (node: string): boolean => {
      if (host.isBroker(node)) return false;
      const since = this.#missingSince.get(node) ?? now;
      missingSince.set(node, since);
      return now - since >= missingGraceMs;
    };
    for (const index of [...this.#arrived, ...this.#loaded.keys()]) this.#findServable(index);
    this.#markDue(now, wallMs);
    const swept = this.#nextSwept(sweepCount);
    for (const owned of swept) this.#due.add(owned);
    let dueMs = this.#deadlineMs;
    const gaps: SlotGaps[] = [];
    for (const owned of this.#due) {
      if (owned.slot.gaps.state !== 'closed') gaps.push(owned.slot.gaps);
      const isServing = this.placedRole.isServing(owned.index);
      owned.dueMs = isServing ? this.#visit(owned, wallMs, isNodeLost, swept.includes(owned)) : 0;
      dueMs = Math.min(dueMs, owned.dueMs);
      if (owned.dueMs <= wallMs || owned.isPolled) continue;
      this.#due.delete(owned);
      this.#deadlineMs = Math.min(this.#deadlineMs, owned.dueMs);
    }
    // 0 keeps the ticks running while anything is loading or waits for an absent node.
    this.dueMs = this.#arrived.size + this.#loading.size + gaps.length + missingSince.size > 0 ? 0 : dueMs;
    this.#missingSince = missingSince;
    this.#deps.missing.update(gaps);
  }

  /**
   * Adds slots to `#due`: those whose deadline has come, all after a revocation, and those with clients if a node may
   * have been lost.
   */
  #markDue(now: number, wallMs: number): void {
    const { version } = this.#deps.revoked;
    const isRevoked = version !== this.#revokedVersion;
    const checksClients = now >= this.#checkClientsAt || this.#missingSince.size > 0;
    if (!isRevoked && !checksClients && wallMs < this.#deadlineMs) return;
    if (checksClients) this.#checkClientsAt = now + checkClientsMs;
    this.#revokedVersion = version;
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    for (const owned of this.#owned.values()) {
      const mayHaveLostClients = checksClients && owned.slot.clients.all.size > 0;
      if (isRevoked || mayHaveLostClients || wallMs >= owned.dueMs) this.#due.add(owned);
      else this.#deadlineMs = Math.min(this.#deadlineMs, owned.dueMs);
    }
  }

  /** Advances the sweep by `count` slots, and returns those of them that this node owns. */
  #nextSwept(count: number): readonly OwnedSlot[] {
    const swept: OwnedSlot[] = [];
    for (let left = count; left > 0; left -= 1) {
      this.#sweepIndex = (this.#sweepIndex + 1) % this.placedRole.slots;
      const owned = this.#owned.get(this.#sweepIndex);
      if (owned !== undefined) swept.push(owned);
    }
    return swept;
  }

  /** Runs the timeouts of a slot and commits the result. Returns the new `dueMs` of the slot. */
  #visit(owned: OwnedSlot, wallMs: number, isNodeLost: (node: string) => boolean, isSwept: boolean): number {
    const { revoked } = this.#deps;
    const { slot } = owned;
    slot.setTime(wallMs);
    if (owned.checked !== revoked.version) revoked.sweep(slot);
    owned.checked = revoked.version;
    slot.clients.tick(isNodeLost);
    slot.gaps.tick();
    slot.delayed.tick();
    if (isSwept) slot.sweep();
    slot.journal.releasePostponed();
    this.#commit(owned);
    owned.isPolled = slot.clients.subscriptions.members.size > 0 || slot.gaps.nodes.length > 0;
    return slot.gaps.state === 'closed' ? Math.min(slot.clients.dueAt, slot.delayed.dueAt) : 0;
  }

  /**
   * Delays a new connection until the offline event of the client's previous connection has reached its subscribers.
   */
  #awaitOffline(index: number, clientId: string, node: string): void {
    const owned = this.#owned.get(index);
    if (owned === undefined) return;
    const arrived = this.#deps.offline.onOpen(clientId, node);
    if (arrived !== undefined) void this.#delayNextConnection(owned, clientId, arrived, offlineMsMax);
  }

  #checkRevoked({ commands }: CommandsRequest): void {
    for (const { slot, command } of commands) {
      if (command.kind !== 'open' && command.kind !== 'close') continue;
      const clients = this.#findServable(slot)?.slot.clients;
      if (clients !== undefined) this.#deps.revoked.check(clients, command.clientId);
    }
  }

  /** Returns the slot if this node can serve it now. Starts to load a slot that has just arrived. */
  #findServable(index: number): OwnedSlot | undefined {
    const { host, clock, missing } = this.#deps;
    if (index >= this.placedRole.slots || !this.placedRole.isServing(index)) return undefined;
    if (!this.#arrived.delete(index)) return this.#owned.get(index) ?? this.#startServingLoaded(index);
    const start = { records: this.placedRole.records(index), absence: missing.findAbsence(this.placedRole, index) };
    const slot = new BrokerSlot(index, host, clock.wallMs());
    // The load yields when the callback reports that this turn's budget is spent.
    const work = slot.load(start, (steps = 1) => !this.#loadBudget.take(steps));
    if (work.next().done === true) return this.#startServing(index, slot);
    const cancelLoad = this.#loadQueue.add(this.#loadRest(index, slot, work));
    this.#loading.set(index, () => {
      cancelLoad();
      slot.unload();
    });
    return undefined;
  }

  *#loadRest(index: number, slot: BrokerSlot, work: Sliced<void>): Sliced<void> {
    yield* work;
    this.#loaded.set(index, slot);
    this.#findServable(index);
  }

  #startServingLoaded(index: number): OwnedSlot | undefined {
    const slot = this.#loaded.get(index);
    if (slot === undefined) return undefined;
    this.#loaded.delete(index);
    this.#loading.delete(index);
    slot.setTime(this.#deps.clock.wallMs());
    return this.#startServing(index, slot);
  }

  #startServing(index: number, slot: BrokerSlot): OwnedSlot {
    const owned = {
      index,
      slot,
      finishedJobs: [],
      endings: new Map<string, number>(),
      hasBegun: false,
      receipts: new Map<string, number>(),
      writing: undefined,
      route: undefined,
      membersKnown: undefined,
      checked: 0,
      dueMs: 0,
      isPolled: false,
    };
    this.#owned.set(index, owned);
    this.#commit(owned);
    return owned;
  }

  #unload(index: number): void {
    this.#deps.onMoved?.();
    this.#loading.get(index)?.();
    this.#loading.delete(index);
    this.#loaded.delete(index);
    const owned = this.#owned.get(index);
    owned?.slot.unload();
    for (const { onEnd } of owned?.finishedJobs.splice(0) ?? []) onEnd();
    if (owned !== undefined) this.#due.delete(owned);
    this.#searchable = undefined;
    this.#owned.delete(index);
    this.#arrived.delete(index);
  }

  /** Writes the pending changes of a slot, and dispatches its effects once the write is confirmed. */
  #commit(owned: OwnedSlot): void {
    const { journal, clients, retained } = owned.slot;
    this.#due.add(owned);
    const finished = owned.finishedJobs.length === 0 ? undefined : owned.finishedJobs.splice(0);
    if (finished !== undefined) for (const { job } of finished) journal.finishJob(job);
    const { route } = clients.subscriptions;
    const effects = journal.take();
    const previousRoute = owned.route;
    if (effects === undefined && route === previousRoute) return;
    owned.route = route;
    const changes = effects?.changes ?? new Map<string, Uint8Array>();
    const writes = changesToWrites(changes).map((write) => this.placedRole.writeSlot(owned.index, write));
    // `Promise.all` is used even for a single write. With a shorter promise chain, its effects could overtake those of
    // an earlier commit with several writes.
    const writing = Promise.all(writes).then(
      (writeResults) => {
        const copies = writeResults.at(-1)?.copies ?? 1;
        if (owned.writing === writing) owned.writing = undefined;
        if (changes.size > 0 && copies === 1 && this.#deps.replication.copies > 1) {
          this.#deps.counters.storedOnOneNode += 1;
        }
        if (route !== previousRoute) this.#announce(owned, route, previousRoute);
        if (previousRoute === undefined && owned.slot.gaps.hasReturnedMembers) {
          owned.membersKnown = this.#deps.notices.sendToAll({ kind: 'route', route });
        }
        if (!owned.hasBegun) this.#searchable = undefined;
        owned.hasBegun = true;
        if (effects !== undefined) this.#dispatchEffects(owned, effects);
        return true;
      },
      (error: unknown) => this.#onFailedWrite(owned, error),
    );
    owned.writing = writing;
    if (finished !== undefined) for (const { onEnd } of finished) void writing.then(onEnd);
    const removed = retained.takeRemoved();
    if (removed !== undefined) void writing.then(() => this.#deleteFromIndex(removed));
  }

  #deleteFromIndex(entries: readonly RetainedKey[]): void {
    for (const entry of entries) this.#deps.host.retainedIndex.delete(entry);
  }

  /**
   * Discards the slot's state, so that it is reloaded from its records, unless it has moved away. The senders resend
   * their commands.
   */
  #onFailedWrite(owned: OwnedSlot, error: unknown): false {
    if (this.#owned.get(owned.index) !== owned) return false;
    const fields = expectedAtStop({ error: ClusterError.from(error, 'internal') }, isTransient(error));
    this.#deps.log.warn('MQTT sessions could not be stored; their clients wait', fields);
    this.#unload(owned.index);
    this.#arrived.add(owned.index);
    return false;
  }

  /**
   * Sends a new route to all brokers. The first one after a load is announced as `moved`, which makes each broker fetch
   * it and report its connections.
   */
  #announce(owned: OwnedSlot, route: SlotRoute, previous: SlotRoute | undefined): void {
    const { stamp } = route;
    const { notices } = this.#deps;
    const sent =
      previous === undefined
        ? notices.sendToAll({ kind: 'moved', slot: owned.index })
        : this.#broadcastRoute(owned, route, previous);
    // The callback holds only the stamp, so that a route that is replaced meanwhile can be collected.
    const markKnown = (): void => {
      if (owned.route?.stamp === stamp) owned.slot.clients.subscriptions.knownStamp = stamp;
    };
    void sent.then(markKnown);
  }

  /**
   * A change of the filters can wait for a batch, because the node of the subscriber broadcasts it too before the
   * SUBACK. Only the owner announces a gap and the connections of members, so those are sent immediately.
   */
  #broadcastRoute(owned: OwnedSlot, route: SlotRoute, previous: SlotRoute): Promise<unknown> {
    const { notices, batches } = this.#deps;
    const mayWait = route.hashes !== undefined && route.members.length + previous.members.length === 0;
    const batch = mayWait ? batches.join() : undefined;
    if (batch === undefined) return notices.broadcastRoute(route);
    // If the slot was unloaded meanwhile, its next owner makes all brokers fetch the route.
    return batch.then(() => (this.#owned.get(owned.index) === owned ? notices.broadcastRoute(route) : undefined));
  }

  #dispatchEffects(owned: OwnedSlot, { notices, jobs }: SlotEffects): void {
    for (const { node, notice, delaysReconnectOf: holdsBack } of notices) {
      // `holdsBack` is a client id whose next connection must wait until this disconnect notice has taken effect.
      if (holdsBack === undefined) this.#deps.notices.send(node, notice);
      else {
        const arrived = new Promise<boolean>((resolve) => this.#deps.notices.send(node, notice, resolve));
        const announced = arrived.then((hasArrived) => hasArrived && this.#deps.offline.whenArrived(node));
        void this.#delayNextConnection(owned, holdsBack, announced, offlineMsMax);
      }
    }
    // If the slot has moved away, its next owner runs the jobs.
    if (this.#owned.get(owned.index) === owned) for (const job of jobs) void this.#runJob(owned, job);
  }

  async #runJob(owned: OwnedSlot, job: JobRecord): Promise<void> {
    const clientId = findEndedClient(job.job);
    const sender = findQos2Sender(job.job);
    if (sender !== undefined) addCount(owned.receipts, sender, 1);
    const ended = this.#deps.runJob(job, sender !== undefined && owned.slot.isLate(job)).then(() => {
      if (sender !== undefined) addCount(owned.receipts, sender, -1);
      return this.#finishJob(owned, job);
    });
    // The wait includes the deletion of the job's record, because until then the next owner would publish the will
    // again.
    if (clientId !== undefined && !(await this.#delayNextConnection(owned, clientId, ended, waitMsMax))) {
      this.#deps.log.warn('the will of an MQTT client is late and may follow messages of its next connection', {
        clientId: clientId.slice(0, 200),
      });
    }
    await ended;
  }

  /** Schedules the deletion of a finished job's record. Jobs that finish in the same turn share one commit. */
  #finishJob(owned: OwnedSlot, job: JobRecord): Promise<void> | undefined {
    if (this.#owned.get(owned.index) !== owned) return undefined;
    this.#due.add(owned);
    return new Promise((onEnd) => {
      if (owned.finishedJobs.push({ job, onEnd }) > 1) return;
      this.#deps.clock.afterTurn(() => {
        if (this.#findServable(owned.index) === owned) this.#commit(owned);
      });
    });
  }

  /** Makes the client's next connection wait for `work`, for at most `msMax`. Resolves with false on timeout. */
  async #delayNextConnection(
    { endings }: OwnedSlot,
    clientId: string,
    work: Promise<unknown>,
    msMax: number,
  ): Promise<boolean> {
    addCount(endings, clientId, 1);
    const isInTime = await endsInTime(this.#deps.clock, msMax, work);
    addCount(endings, clientId, -1);
    return isInTime;
  }
}

/** Waits for the pending writes, and returns the indexes of the slots whose changes so far are confirmed. */
async function whenConfirmed(served: readonly OwnedSlot[]): Promise<number[]> {
  const writes = served.map(({ writing }) => writing);
  const confirmed: number[] = [];
  for (let at = 0; at < served.length; at += 1) {
    if (writes[at] === undefined || (await writes[at])) confirmed.push(must(served[at], 'a served slot').index);
  }
  for (const { membersKnown } of served) if (membersKnown !== undefined) await membersKnown;
  return confirmed;
}

function addCount(counts: Map<string, number>, clientId: string, change: 1 | -1): void {
  const count = (counts.get(clientId) ?? 0) + change;
  if (count > 0) counts.set(clientId, count);
  else counts.delete(clientId);
}

/**
 * Time for which a node may be missing from the brokers before its clients count as lost. A new node does not know all
 * brokers immediately.
 */
const missingGraceMs = 1000;
/**
 * Interval at which a tick visits every slot with clients. It bounds the delay of work that no deadline or change has
 * signalled.
 */
const checkClientsMs = 5000;
/** Number of changed records above which a commit is deferred to a later turn. */
const sameTurnChangesMax = 5000;
