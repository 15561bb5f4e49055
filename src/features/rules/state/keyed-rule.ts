/**
 * A stateful rule keeps one state per *key*, the result of its `each` expression, such as a device. An event can arrive
 * at any node, and must reach the one node that has the state of its key. Keys are grouped into *slots*, and
 * *placement*, the cluster's replicated store for small state, assigns each slot to an *owner* node. A *role* is one
 * named set of keys in placement, here those of one rule.
 *
 * An event has an id if its sender waits for an acknowledgement, and is otherwise called *plain*. A rule of the
 * *operator* is one that belongs to no tenant. *Steps* are the unit of the CPU budget for expressions.
 */
import { must } from '../../../base/assert.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, readField, withoutCode } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { withTrend } from '../machine/alarm-trend.ts';
import { KeyState } from '../machine/key-state.ts';
import type { RuleEvent } from '../machine/rule-effects.ts';
import { type RulePlan, singleKey } from '../machine/rule-plan.ts';
import type { CallResult, OwnedCall, PlacementRole } from '../../../state/placement/api.ts';
import type { SinkRole } from '../../../state/sinks/api.ts';
import { overflowMark } from '../../../state/sinks/api/backlog-names.ts';
import type { ReportOrder } from '../../devices/api/machine/report-order.ts';
import type { Alarm, AlarmRequest, RuleKeyInfo } from '../api/rule-state.ts';
import { KeyQueue } from '../scheduling/key-queue.ts';
import { findFillMax } from '../rule-hops.ts';
import { TenantQueue } from '../scheduling/tenant-queue.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import { type ChangeQueryResult, ChangeQueries } from './change-queries.ts';
import type { KeySnapshot, KeyUse } from './key-store.ts';
import {
  EventForwarder,
  type EventsResponse,
  type ForwardedEvent,
  forwardMsMax,
  readEvents,
} from './event-forwarder.ts';
import { firstKeys, type OwnAlarms, type PageSize } from './own-alarms.ts';
import { OwnedSlot } from './owned-slot.ts';
import { isOfOtherProduct } from './removed-devices.ts';
import {
  checkKey,
  createLocalRole,
  isStateKey,
  latestMark,
  readList,
  type RuleRole,
  seenMark,
  writeList,
} from './rule-role.ts';
import type { RoleName } from './role-names.ts';
import { behindOverflow, RuleState, type RuleStateDeps, type TakeResult } from './rule-state.ts';
import { SeenIds } from './seen-ids.ts';

export type KeyedRuleDeps = Omit<RuleStateDeps, 'placed' | 'slots' | 'queue'> & {
  /**
   * Adds missing device attributes to a forwarded event. Returns `undefined` if they must be read first. An event with
   * an id is then retried by its sender, and any other is passed to `take` again later.
   */
  readonly addAttributes?: (forwarded: ForwardedEvent) => RuleEvent | undefined;
  /** True while events that the rule has accepted wait for their device attributes. */
  readonly hasEventsAwaitingAttributes?: () => boolean;
  /**
   * Returns when an event entered the backlog, the stream in which reports wait while the rule is stuck, or `undefined`
   * if it did not.
   */
  readonly findBacklogTimeMs?: (id: string) => number | undefined;
};

/** The placement role of a rule. */
export interface KeyedRole extends Pick<PlacementRole, 'strict' | 'isLossless' | 'onDataNodes'> {
  readonly name: RoleName;
  /** True for a stateless rule that only stores its events. They go to the actions unchanged, see `StoredEvents`. */
  readonly storesEvents?: boolean;
}

/** The alarm keys of one slot, as captured by `snapshotAlarms`. */
export interface SlotSnapshot {
  readonly keys: readonly KeySnapshot[];
  readonly isServed: boolean;
}

/**
 * Maximum number of event ids that a slot retains for deduplication. A rule without `each` uses only one slot, and has
 * the higher limit `singleIdsMax`.
 */
const slotIdsMax = 2048;
const singleIdsMax = 65_536;

/**
 * The body of a call to the owner of a key. A `clear` with `removalTopic` means that the device of the key was removed.
 * `latest` fetches the stored values of the rule's `latest` joins.
 */
type OwnerRequest =
  | readonly ['events', clockId: number, events: Uint8Array]
  | readonly ['acknowledge' | 'clear', AlarmRequest, removalTopic?: string]
  | readonly ['describe']
  | readonly ['latest'];

/**
 * Distributes a stateful rule over the cluster, as a placement role. Each node that runs the rule has one instance,
 * which has two sides:
 *
 * - Sender (`take`, `request`, `describe`): routes events and requests to the owner of their key. A plain event for a
 *   local key is processed directly. Other events go through `ChangeQueries` and `EventForwarder`.
 * - Owner (`#handle`): serves those calls for the slots that placement has assigned to this node, and passes the events
 *   to `RuleState`.
 *
 * Invariants:
 * - Events of one key from this node stay in order. In a rule of the operator, nothing overtakes the queued events of a
 *   key.
 * - An event with an id takes effect once, because its id is stored in the same write as its effect.
 * - An overloaded owner refuses events with an id, which their senders repeat. Plain events are queued instead, as far
 *   as memory allows.
 */
export class KeyedRule {
  readonly state: RuleState;
  /** The description of the role that other nodes need to host replicas. */
  readonly role: SinkRole;
  readonly #deps: KeyedRuleDeps;
  readonly #slots = new Map<number, OwnedSlot>();
  readonly #role: RuleRole;
  readonly #forwarder: EventForwarder;
  /**
   * Checks whether events would change their keys before they are forwarded. Undefined for a tenant's rule, which would
   * be charged twice for the expressions of each event that does.
   */
  readonly #queries: ChangeQueries | undefined;
  readonly #stopServingQueries: Unlisten | undefined;
  /** Events that have reached this node as the owner of their keys, and wait for budget steps. */
  readonly #queue: TenantQueue<ForwardedEvent> | KeyQueue;
  /**
   * The same object as `#queue` for a rule of the operator, and otherwise undefined. Only a `KeyQueue` guarantees that
   * nothing overtakes its events.
   */
  readonly #keyQueue: KeyQueue | undefined;
  readonly #storesEvents: boolean;
  /** Number of slots that this node has lost without a handover. */
  #lostCount = 0;

  constructor(deps: KeyedRuleDeps, plan: RulePlan, { storesEvents = false, ...roleOptions }: KeyedRole) {
    const { cluster, quota } = deps;
    const { name } = roleOptions;
    this.#deps = deps;
    this.#storesEvents = storesEvents;
    this.#queue = this.#createQueue();
    this.#keyQueue = this.#queue instanceof KeyQueue ? this.#queue : undefined;
    const role = {
      ...this.#createRoleCallbacks(),
      ...roleOptions,
      slots: plan.nextAt === undefined ? (cluster?.slots ?? 1) : 1,
    };
    this.role = { name, slots: role.slots, strict: (roleOptions.strict ?? false) !== false };
    this.#role =
      cluster === undefined
        ? createLocalRole(role)
        : {
            placed: cluster.placement.join(role),
            call: (request) => cluster.placement.call({ role: name, ...request }),
          };
    this.state = new RuleState({ ...deps, placed: this.#role.placed, slots: this.#slots, queue: this.#keyQueue }, plan);
    this.#forwarder = new EventForwarder({
      ...deps,
      role: this.#role,
      clockId: cluster?.clockId ?? 0,
      isRestoredAtStart: (event) => this.state.isRestoredAtStart?.(event) === true,
    });
    // A change query is a read-only call that asks the owner whether an event would change its key, to avoid a write.
    const queryTransport = quota === undefined && !storesEvents ? cluster?.changeQueries : undefined;
    const evaluateQuery = (events: readonly ForwardedEvent[]): ChangeQueryResult =>
      deps.hasEventsAwaitingAttributes?.() === true || this.state.joinsLoaded !== undefined || this.state.time.isStopped
        ? []
        : this.state.evaluateQuery(events);
    this.#stopServingQueries = queryTransport?.serve(name, (bytes) => evaluateQuery(readEvents(deps.codec, bytes)));
    this.#queries =
      queryTransport &&
      new ChangeQueries({
        ...deps,
        forwarder: this.#forwarder,
        evaluate: evaluateQuery,
        findOwner: (key) => queryTransport.findOwner(name, key),
        query: (owner, events) => queryTransport.query(owner, name, events),
      });
  }

  get isStrict(): boolean {
    return this.#role.placed.isStrict;
  }

  /** Number of active alarms on this node. */
  get alarmCount(): number {
    let count = 0;
    for (const { alarms } of this.#slots.values()) count += alarms.size;
    return count;
  }

  /**
   * True once the keys of all owned slots are loaded. Until then, lists of alarms omit the slots that are still
   * loading.
   */
  get isRead(): boolean {
    return this.#findLoadedSlots().length === this.#slots.size;
  }

  /** True if this node owns a key and currently serves its slot. */
  serves(key: string): boolean {
    const { placed } = this.#role;
    return placed.isServing(placed.slotOf(key));
  }

  /** Returns the `ownership` token of each owned slot, with whether the slot is currently serving. */
  listOwned(): ReadonlyMap<symbol, boolean> {
    const { placed } = this.#role;
    return new Map(Array.from(this.#slots.values(), ({ ownership, index }) => [ownership, placed.isServing(index)]));
  }

  /** Returns one key for each slot, with which calls can be addressed to that slot. */
  findSlotKeys(): readonly string[] {
    const { placed } = this.#role;
    const keys = new Map<number, string>();
    for (let key = 0; keys.size < placed.slots; key += 1) keys.set(placed.slotOf(String(key)), String(key));
    return [...keys.values()];
  }

  /**
   * Routes an event to the owner of its key. With an id, the event counts once, and the promise resolves when its
   * effect is confirmed. `isOwn` means that this node created the id and has sent it nowhere else. Throws
   * `invalid-value`.
   */
  take(key: string, event: RuleEvent, id?: string, isOwn: boolean = false): Promise<void> | undefined {
    const { state } = this;
    const { placed } = this.#role;
    const index = placed.slotOf(checkKey(key));
    const slot = state.slot(index);
    const forwarded = { key, event, takenMs: this.#findReceivedMs(id), id };
    if (id === undefined && slot !== undefined) this.#queries?.abandon(key);
    const isRemote = slot === undefined || !placed.isServing(index);
    if (isRemote) this.#keyQueue?.flush(key);
    if (isRemote || id !== undefined || this.#forwarder.isBusy(index) || state.mustRecoverPosition(slot, forwarded)) {
      return this.#forward(index, forwarded, id === undefined || isOwn, !isRemote);
    }
    if (this.#mustWait(forwarded)) this.#queue.add(forwarded, messageToHeapBytes(event));
    else state.take(slot, forwarded);
    state.writeIfMany();
    return undefined;
  }

  /** Stores the latest value of a topic, for a `latest` join of the rule. Throws `too-large`. */
  takeLatest(topic: string, value: unknown, order?: ReportOrder): void {
    const { latest } = this.#deps.joins();
    if (latest === undefined || latest.hasNewer(topic, order)) return;
    const removed = latest.set(topic, value, order);
    for (const one of removed === undefined ? [topic] : [topic, removed]) {
      this.state.slot(this.#role.placed.slotOf(latestMark + one))?.changes.push(latest.toChange(one));
    }
    this.state.scheduleWrite();
  }

  /** Fetches the latest values from before this node started. Events and timers wait for them. Never rejects. */
  fetchLatest(): Promise<unknown> {
    const fetches = this.findSlotKeys().map(async (key) => {
      const [records] = await this.#callOwner<[[string, Uint8Array][]]>(key, ['latest']);
      this.state.adoptLatest(records);
    });
    const fetched = Promise.all(fetches).catch((error: unknown) => this.#deps.monitor.report(error));
    this.holdForJoins(fetched);
    return fetched;
  }

  /**
   * Evaluates nothing on this node until `work` has loaded values for the `latest` joins. Each node loads its own, so
   * an event also waits here if its sender already has them. The caller handles a rejection of `work`.
   */
  holdForJoins(work: Promise<unknown>): void {
    this.state.awaitJoins(work);
    this.holdEvents(work);
  }

  /** Holds back the events that this node receives until `work` has settled. The caller handles its rejection. */
  holdEvents(work: Promise<unknown>): void {
    this.#forwarder.holdDuring(work);
  }

  async describe(key: string): Promise<RuleKeyInfo | undefined> {
    return (await this.#callOwner<[RuleKeyInfo | undefined]>(key, ['describe']))[0];
  }

  async request(action: 'acknowledge' | 'clear', request: AlarmRequest): Promise<Alarm> {
    return (await this.#callOwner<[Alarm]>(request.key, [action, request]))[0];
  }

  /** Clears the alarm and the timers of a key whose device was removed. */
  async forget(key: string, removalTopic: string): Promise<void> {
    const request = { rule: this.state.store.machine.plan.name, key, note: 'the device was removed' };
    this.#queries?.abandon(key);
    await this.#forwarder.drain(this.#role.placed.slotOf(checkKey(key)));
    await this.#callOwner(key, ['clear', request, removalTopic]).catch((error: unknown) => {
      if (readField(error, 'code') !== 'not-found') throw error;
    });
  }

  /** Returns the state and last use of a key, if this node serves it. */
  findOwn(key: string): KeyUse | undefined {
    const slot = this.serves(key) ? this.state.slot(this.#role.placed.slotOf(key)) : undefined;
    const state = slot && this.state.store.find(slot, key);
    return slot && state && this.state.store.findUse(slot, state);
  }

  /** Returns up to `limit` keys with an active alarm that sort after `afterKey`. */
  findAlarmKeys(afterKey: string, limit: number): readonly string[] {
    return limit === 0 ? [] : firstKeys(this.#findLoadedSlots(), afterKey, limit);
  }

  /** Yields the alarms of `findAlarmKeys`, and decodes them one at a time. */
  *eachAlarm(afterKey: string, limit: number): Generator<Alarm> {
    for (const key of this.findAlarmKeys(afterKey, limit)) {
      const slot = this.#slots.get(this.#role.placed.slotOf(key));
      const state = slot && this.state.store.find(slot, key);
      const alarm = state && this.state.store.machine.showAlarm(state, this.state.time.now());
      if (alarm !== undefined) yield alarm;
    }
  }

  /**
   * Snapshots all keys with an active alarm, and all unread keys, without decoding them. The snapshots stay readable
   * after `erase`.
   */
  snapshotAlarms(): readonly SlotSnapshot[] {
    const { state } = this;
    if (state.store.machine.plan.alarm === undefined) return [];
    return [...this.#slots.keys()].map((index) => {
      const slot = must(state.slot(index), 'an owned slot');
      const keys = [...slot.alarms, ...(slot.unread?.keys() ?? [])].toSorted();
      return { keys: keys.map((key) => state.store.snapshot(slot, key)), isServed: this.#role.placed.isServing(index) };
    });
  }

  /** Returns a page of the alarms of `eachAlarm`. With `size`, the page ends early if the values are large. */
  ownAlarms(afterKey: string, limit: number, size?: PageSize): OwnAlarms {
    const { placed } = this.#role;
    const slots = this.#findLoadedSlots();
    const alarms: Alarm[] = [];
    let isCut = false;
    for (const alarm of this.eachAlarm(afterKey, limit)) {
      alarms.push(alarm);
      isCut = size?.add(alarm, this.#deps.capacity.decodedBytes) === false;
      if (isCut) break;
    }
    return {
      rule: this.state.store.machine.plan.name,
      alarms,
      ...(isCut && { isCut }),
      slots: placed.slots,
      served: slots.map((slot) => [slot.index, slot.alarms.size]),
      partial: this.state.isBehind || slots.some(({ index }) => placed.isPartial(index)),
      isStrict: placed.isStrict,
    };
  }

  /**
   * Waits up to `drainMs` for events and actions, and hands the keys over. With `isPermanent`, the local data is erased
   * once other nodes have all of it.
   */
  async leave(drainMs: number, isPermanent: boolean): Promise<void> {
    const { clock } = this.#deps;
    const { state } = this;
    const untilMs = after(clock.now(), drainMs);
    const isIdle = (): boolean =>
      this.#role.placed.isUnwritable === true || (this.#forwarder.isIdle && this.#queries?.isIdle !== false);
    while ((!isIdle() || state.outbox.size + this.#queue.size > 0) && clock.now() < untilMs) {
      await sleep(clock, 10);
    }
    this.#stopServingQueries?.();
    this.#queue.drop();
    state.outbox.stop();
    state.time.stop();
    for (const index of this.#slots.keys()) this.#flush(index);
    const lostCount = this.#lostCount;
    await this.#role.placed.leave();
    if (isPermanent && this.#lostCount === lostCount) await this.erase();
  }

  /** Deletes all state of the rule on this node. */
  erase(): Promise<void> {
    this.#stopServingQueries?.();
    this.#queue.drop();
    this.state.outbox.stop();
    this.state.time.stop();
    return this.#role.placed.erase();
  }

  /**
   * True if a local event must be queued. An event of a tenant has already waited for budget steps, so it is queued
   * only behind others.
   */
  #mustWait(forwarded: ForwardedEvent): boolean {
    return this.#keyQueue?.mustWait(forwarded) ?? this.#queue.size > 0;
  }

  #findLoadedSlots(): readonly OwnedSlot[] {
    return [...this.#slots.values()].filter(({ isRead }) => isRead);
  }

  #createQueue(): TenantQueue<ForwardedEvent> | KeyQueue {
    const { quota } = this.#deps;
    const run = (forwarded: ForwardedEvent, owned?: OwnedSlot): void => this.#takeDelayed(forwarded, owned);
    if (quota === undefined) {
      return new KeyQueue({ ...this.#deps, run, onOldestChanged: () => this.state.scheduleWrite() });
    }
    const mayRun = (): boolean => !quota.budget.isLowFor('work') && this.state.store.memory?.isHeavy !== true;
    return new TenantQueue({ ...this.#deps, quota, mayRun, run });
  }

  /**
   * Sends an event to the owner of slot `index`. With `mayQuery`, a read-only query may first check whether it changes
   * anything. `isServed` is true if that owner is this node.
   */
  #forward(index: number, forwarded: ForwardedEvent, mayQuery: boolean, isServed: boolean): Promise<void> | undefined {
    const refusal = isServed ? this.#findEarlyRefusal(index, forwarded) : undefined;
    if (refusal !== undefined) return Promise.reject(refusal);
    if (mayQuery && this.state.mayQuery && this.#queries !== undefined) {
      return this.#queries.add(index, forwarded, isServed);
    }
    this.#queries?.abandon(forwarded.key);
    return this.#forwarder.add(index, forwarded);
  }

  #createRoleCallbacks(): Omit<PlacementRole, 'name'> {
    return {
      handle: (call) => this.#handle(call),
      merge: (key, sides, dropped) => (isStateKey(key) ? this.state.store.merge(key, sides, dropped) : sides[0]?.value),
      loaded: (index) => {
        this.#slots.set(index, new OwnedSlot(index));
        this.#deps.clock.afterTurn(() => this.state.scheduleLoad());
      },
      flush: (index) => this.#flush(index),
      released: (index, reason) => {
        if (reason === 'lost') this.#lostCount += 1;
        const slot = this.#slots.get(index);
        this.#slots.delete(index);
        if (slot !== undefined) this.state.release(slot);
      },
    };
  }

  #flush(index: number): void {
    const slot = this.state.fullyLoadedSlot(index);
    // The outbox deletes the record of a finished output in its second sweep. Run both now, so that the next owner does
    // not repeat those outputs.
    if (this.state.outbox.sweep()) this.state.outbox.sweep();
    if (slot === undefined) return;
    // Run the queued events now. Later events go straight to the next owner, and would overtake them.
    this.#keyQueue?.flushAll((key) => this.#role.placed.slotOf(key) === index, slot);
    this.state.writeForOthers(slot);
  }

  async #callOwner<Result extends readonly unknown[]>(key: string, request: OwnerRequest): Promise<Result> {
    const { codec } = this.#deps;
    return readList<Result>(
      codec,
      await this.#role.call({ key: checkKey(key), body: writeList(codec, request), repeat: true }),
    );
  }

  /**
   * Serves a call as the owner. After this node has taken over a key, it does not know which report the earlier owner
   * evaluated last, and so cannot tell whether a report is outdated. The call then first waits until that is recovered
   * from the latest values of the device. Events also wait for the values of the joins. Later calls for the slot wait
   * behind such a call, to stay in order.
   */
  #handle({ key, slot: index, body }: OwnedCall): CallResult | Promise<CallResult> {
    const { codec } = this.#deps;
    const { state } = this;
    const slot = must(state.slot(index), 'the slot of a call');
    const request = readList<OwnerRequest>(codec, body);
    const events = request[0] === 'events' ? readEvents(codec, request[2]) : [];
    // A fetch must not wait behind events, because those may be waiting for it.
    if (request[0] === 'latest') return this.#run(slot, key, request, events);
    const ready = events.length === 0 ? undefined : this.#prepare(slot, events);
    if (ready === undefined && slot.lastCall === undefined) return this.#run(slot, key, request, events);
    const result = Promise.all([slot.lastCall, ready])
      .finally(() => {
        if (slot.lastCall === settled) slot.lastCall = undefined;
      })
      .then(() => {
        if (state.slot(index) === slot) return this.#run(slot, key, request, events);
        throw new ClusterError('link-lost', 'the key has moved while its event waited');
      });
    const settled: Promise<unknown> = Promise.allSettled([result]);
    slot.lastCall = settled;
    return result;
  }

  /** Returns a promise if the events must wait for the values of the joins, or for the positions of their keys. */
  #prepare(slot: OwnedSlot, events: readonly ForwardedEvent[]): Promise<unknown> | undefined {
    const { state } = this;
    // The check for a recovery evaluates the event, so it needs the joins too.
    if (state.joinsLoaded !== undefined) {
      return state.joinsLoaded.then(() => (state.slot(slot.index) === slot ? this.#prepare(slot, events) : undefined));
    }
    const recoveries = new Map<string, Promise<void>>();
    for (const forwarded of events) {
      if (!recoveries.has(forwarded.key) && state.mustRecoverPosition(slot, forwarded)) {
        recoveries.set(forwarded.key, state.recoverPosition(slot, forwarded));
      }
    }
    return recoveries.size === 0 ? undefined : Promise.all(recoveries.values());
  }

  #run(slot: OwnedSlot, key: string, request: OwnerRequest, events: readonly ForwardedEvent[]): CallResult {
    const { state } = this;
    const result =
      request[0] === 'events' ? this.#takeForwarded(slot, request[1], events) : [this.#execute(slot, key, request)];
    const response = writeList(this.#deps.codec, result);
    if (request[0] === 'describe' || request[0] === 'latest') return { answer: response };
    // The changes are stored with the response, so that a retried call counts once. The write at the end of the turn
    // releases their outputs.
    const { changes, confirmed } = state.store.takeChanges(slot);
    // `others` are the further record changes that placement writes together with the response.
    return { answer: response, others: changes, confirmed };
  }

  #execute(slot: OwnedSlot, key: string, request: Exclude<OwnerRequest, { 0: 'events' }>): unknown {
    const { store, time } = this.state;
    if (request[0] === 'latest') {
      this.state.writeForOthers(slot);
      // `latestMark` is the key prefix of latest values. The prefix of event ids, `seenMark`, begins with it.
      return [...this.#role.placed.records(slot.index)].filter(
        ([name]) => name.startsWith(latestMark) && !name.startsWith(seenMark),
      );
    }
    if (request[0] !== 'describe') this.#keyQueue?.flush(key, slot);
    const existing = store.find(slot, key);
    if (request[0] === 'describe') {
      const pending = slot.pending.all().filter((one) => one.key === key).length;
      return existing === undefined ? undefined : { ...store.machine.describe(existing, time.now()), pending };
    }
    // The request has a removal topic, so the device of the key was removed.
    if (request[2] !== undefined) {
      if (existing !== undefined && isOfOtherProduct(existing, request[2])) return undefined;
      this.state.positions.forget(key);
      if (existing === undefined) return undefined;
      return store.save(slot, store.machine.forget(existing, request[1], time.now()));
    }
    const state = existing ?? new KeyState(key);
    store.machine.request(state, request[0], request[1], time.now());
    store.save(slot, state);
    return state.alarm && withTrend(state.alarm, state.trend);
  }

  /**
   * Processes forwarded events. Returns the reason if it has refused events with an id. Their senders repeat those, so
   * a busy rule loses none. Nobody repeats the other events, so they are accepted regardless.
   *
   * An event keeps the time at which the first node received it, even if it has waited for a new owner.
   */
  #takeForwarded(slot: OwnedSlot, clockId: number, events: readonly ForwardedEvent[]): EventsResponse {
    const findTakenMs = this.#createTimeConverter(clockId);
    const withId = events.filter(({ id }) => id !== undefined);
    const fillMax = Math.max(...withId.map(({ event }) => findFillMax(event.headers)));
    const isDuplicate = this.#createDuplicateCheck(slot);
    const ids = new Set<string>();
    let refusal: string | undefined;
    const unfit = new UnfitEvents();
    for (const forwarded of events) {
      const { key, id } = forwarded;
      const event = this.#completeAttributes(forwarded);
      if (event === undefined) {
        refusal ??= id && 'the rule reads the device of the event';
        continue;
      }
      const storedId = withoutOverflowMark(id);
      if (storedId !== undefined) {
        if (ids.has(storedId) || isDuplicate(storedId)) continue;
        refusal ??= this.#admitEventWithId(slot, key, ids.size === 0, fillMax);
        if (refusal !== undefined) continue;
      }
      const timed = { key, event, id, takenMs: findTakenMs(forwarded) };
      const result = unfit.blocks(timed) ? behindOverflow : this.#takeOne(slot, timed);
      unfit.note(timed, result);
      // The id of a skipped report is not stored. A device that reconnects may send the same report again with that id,
      // and the retransmission must not be discarded as a duplicate.
      if (storedId !== undefined && result === 'taken') ids.add(storedId);
    }
    this.#storeIds(slot, [...ids], events);
    return refusal === undefined && unfit.why !== undefined ? [unfit.why, unfit.ids] : [refusal];
  }

  /** Returns a function that converts the time at which another node has taken an event to this node's clock. */
  #createTimeConverter(clockId: number): (event: ForwardedEvent) => number {
    const nowMs = this.state.time.now();
    const aheadMs = this.#deps.cluster?.aheadOf(clockId) ?? 0;
    return ({ takenMs, id }) => {
      const ageMs = nowMs - takenMs - aheadMs;
      return this.#isAgePlausible(ageMs, id) ? nowMs - ageMs : nowMs;
    };
  }

  #findReceivedMs(id: string | undefined): number {
    return (id === undefined ? undefined : this.#deps.findBacklogTimeMs?.(id)) ?? this.state.time.now();
  }

  /**
   * True if an event of this age keeps its original time. Forwarding takes at most `forwardMsMax`, so an older event
   * must come from the backlog. Any other age means that a clock is wrong, and the current time is used instead.
   */
  #isAgePlausible(ageMs: number, id: string | undefined): boolean {
    return ageMs >= 0 && (ageMs <= forwardMsMax || (id !== undefined && this.state.hasBacklog));
  }

  #completeAttributes(forwarded: ForwardedEvent): RuleEvent | undefined {
    const { addAttributes: complete } = this.#deps;
    return complete === undefined ? forwarded.event : complete(forwarded);
  }

  /**
   * Runs the queued events of a key before an event with an id. Returns the reason if that event must be refused.
   * `isFirst` is true until the call has accepted an event with an id. `fillMax` is the fill ratio of the outbox from
   * which the event is refused.
   */
  #admitEventWithId(slot: OwnedSlot, key: string, isFirst: boolean, fillMax: number): string | undefined {
    const { quota, scheduler } = this.#deps;
    // If events of the key remain after this, the rule must yield, and so refuses the event.
    this.#keyQueue?.flushUntilYield(key, slot);
    // Check again for later events, because a tenant's quota and the steps of a turn can run low within one call.
    return isFirst || quota !== undefined || scheduler?.mustYield === true ? this.#findRefusal(fillMax) : undefined;
  }

  /** Processes or queues one event. */
  #takeOne(slot: OwnedSlot, forwarded: ForwardedEvent): TakeResult {
    const { event, id } = forwarded;
    const queue = this.#queue;
    const mustWait = id === undefined && (queue instanceof KeyQueue ? queue.mustWait(forwarded) : queue.isBusy);
    if (mustWait) queue.add(forwarded, messageToHeapBytes(event));
    else if (this.#storesEvents && id !== undefined) this.state.storeEvent(slot, { ...event, id });
    else return this.state.take(slot, forwarded);
    return 'taken';
  }

  /** Adds the ids to the same write as the effects of their events. */
  #storeIds(slot: OwnedSlot, ids: readonly string[], [first]: readonly ForwardedEvent[]): void {
    if (ids.length === 0) return;
    const { codec, quota } = this.#deps;
    const idsMax = first?.key === singleKey ? singleIdsMax : slotIdsMax;
    slot.seen ??= new SeenIds(quota?.ids, this.#deps.clock);
    // While the rule has a backlog, events may still be redelivered, so their ids must not expire.
    if (this.state.hasBacklog) slot.seen.renew();
    slot.changes.push(...slot.seen.add(codec, ids, this.state.time.now(), idsMax));
  }

  #findRefusal(fillMax: number): string | undefined {
    const overloadError = this.#findOverloadError(fillMax);
    if (overloadError !== undefined) return withoutCode(overloadError.message);
    if (this.#deps.scheduler?.mustYield === true) return 'the rules of the node are busy';
    return this.state.store.memory?.isHeavy === true ? 'the keys of the rule wait for their write' : undefined;
  }

  /**
   * Refuses an event of an overloaded tenant without calling the owner. Even a refused call ends with a write, and a
   * tenant at its limit refuses thousands of events per second. Two kinds of events are left to the owner: one that is
   * already stored, which the owner acknowledges, and one behind other events of its slot, which must stay in order.
   */
  #findEarlyRefusal(index: number, { id, event }: ForwardedEvent): ClusterError | undefined {
    if (id === undefined || this.#deps.quota === undefined || this.#forwarder.isBusy(index)) return undefined;
    const isDuplicate = this.#slots.get(index)?.seen?.findRecord(id) !== undefined;
    return isDuplicate ? undefined : this.#findOverloadError(findFillMax(event.headers));
  }

  #findOverloadError(fillMax: number): ClusterError | undefined {
    try {
      this.state.checkCapacity(fillMax);
      this.#deps.quota?.budget.checkCapacity('work');
      return undefined;
    } catch (error) {
      if (!(error instanceof ClusterError) || error.code !== 'overloaded') throw error;
      this.#deps.monitor.report(error);
      return error;
    }
  }

  /** Returns a predicate that checks whether the event with an id has already taken effect. */
  #createDuplicateCheck(slot: OwnedSlot): (id: string) => boolean {
    let stored: ReadonlySet<string> | undefined;
    return (id) => {
      const record = slot.seen?.findRecord(id);
      if (record === undefined) return false;
      // Check that the record exists: if placement rejected its write, the effect of the event is gone too.
      stored ??= new Set(Array.from(this.#role.placed.records(slot.index), ([name]) => name));
      return stored.has(record);
    };
  }

  /**
   * Processes an event from the queue. A tenant's event counts at the current time, because the timers of its key have
   * kept running. In a rule of the operator, the timers have waited.
   */
  #takeDelayed({ key, event, takenMs }: ForwardedEvent, owned: OwnedSlot | undefined): void {
    const { state } = this;
    const { placed } = this.#role;
    const index = placed.slotOf(key);
    const slot = state.slot(index);
    const nowMs = state.time.now();
    const keepsTime = this.#keyQueue !== undefined && takenMs <= nowMs && nowMs - takenMs <= forwardMsMax;
    const forwarded = { key, event, takenMs: keepsTime ? takenMs : nowMs, id: undefined };
    // The caller writes the changes, possibly together with its response.
    if (owned !== undefined) return void state.take(owned, forwarded);
    if (slot === undefined || !placed.isServing(index)) return void this.#forwarder.add(index, forwarded);
    state.take(slot, forwarded);
    return state.writeIfMany();
  }
}

function withoutOverflowMark(id: string | undefined): string | undefined {
  return id?.startsWith(overflowMark) === true ? id.slice(overflowMark.length) : id;
}

/** The acknowledged events of one batch whose keys do not fit. Later events of such a key must follow them. */
class UnfitEvents {
  /** Why the first one does not fit. */
  why: string | undefined;
  readonly ids: string[] = [];
  #keys: Set<string> | undefined;

  blocks({ key, id }: ForwardedEvent): boolean {
    return id !== undefined && this.#keys?.has(key) === true;
  }

  note({ key, id }: ForwardedEvent, result: TakeResult): void {
    if (id === undefined || typeof result === 'string') return;
    this.why ??= result.unfit;
    this.ids.push(id);
    (this.#keys ??= new Set()).add(key);
  }
}
