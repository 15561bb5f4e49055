/**
 * Runs a stateful rule on the node that owns its state. The rule keeps state per *key*, such as a device. Keys are
 * grouped into *slots*, and *placement* assigns each slot to an owner node and replicates its records. An *output* is
 * what the rule passes to its actions, such as a raised alarm.
 *
 * Besides processing events, this file deals with six special cases:
 * - A report may arrive after a newer one, and must not undo its effect. The rule therefore tracks the *position* of
 *   each key's newest report, in the order of its device's reports.
 * - Many events change nothing. A *change query* is a read-only check for that, which saves their write.
 * - While the rule is stuck or paused, its events wait in a stream, its *backlog*. They keep their original times.
 * - While it is full, those of the keys that do not fit wait in another one, its *overflow* (`OverflowKeys`).
 * - Delayed reports from an edge count at the time when the edge received them. The commands of their key
 *   wait until it has caught up (`BacklogOutputs`).
 * - A rule that has just started gets a *backfill* (`PresentState`) with the conditions that already hold.
 */
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import { findReceivedMs } from '../../../cluster/access/system-names.ts';
import { must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { findOrder, type ReportOrder } from '../../devices/api/machine/report-order.ts';
import { overflowMark } from '../../../state/sinks/api/backlog-names.ts';
import type { RuleOutcome } from '../api/rule-state.ts';
import { reportEnd } from '../attributes/attribute-names.ts';
import { KeyState, type MessagePosition } from '../machine/key-state.ts';
import type { KeyOutput, RuleEffects, RuleEvent } from '../machine/rule-effects.ts';
import { RuleMachine } from '../machine/rule-machine.ts';
import { type RulePlan, singleKey } from '../machine/rule-plan.ts';
import { isAnnouncedReport, isOutdated, resolveOutdated, resolveUnheld } from '../outdated-messages.ts';
import type { KeyQueue } from '../scheduling/key-queue.ts';
import { keyCostBytes, NodeTurn } from '../scheduling/node-turn.ts';
import type { RuleScheduler } from '../scheduling/rule-scheduler.ts';
import { messageToHeapBytes } from '../quota/heap-bytes.ts';
import { stateKeyOf } from './alarm-topic.ts';
import { DryRun, isSameState, mayStayUnchanged, type UnchangedOutcome } from './dry-run.ts';
import type { ForwardedEvent, RuleOverflow } from './event-forwarder.ts';
import { EvaluatedReports } from './evaluated-reports.ts';
import { KeyStore, type KeyStoreDeps } from './key-store.ts';
import { KeyTimers, timerGraceMs } from './key-timers.ts';
import type { UnreadLatest } from './latest-values.ts';
import { isDisconnected, mayBeWill } from '../api/alarm-value.ts';
import { NewestReadings } from './newest-readings.ts';
import { Outbox, type OutboxDeps } from './outbox.ts';
import { OverflowKeys } from './overflow-keys.ts';
import type { OwnedSlot } from './owned-slot.ts';
import type { PresentEvent, PresentTopic, RuleHost } from './rule-host.ts';
import type { RuleJoins } from './rule-joins.ts';
import { isStateKey, outputMark, seenMark, type SlotChange } from './rule-role.ts';
import { RuleTime } from './rule-time.ts';
import { SeenIds } from './seen-ids.ts';
import { createFullError, findShortage, remedies } from './state-capacity.ts';

export interface RuleStateDeps
  extends
    KeyStoreDeps,
    Pick<RuleEffects, 'findMute' | 'findDevice' | 'findModel'>,
    Pick<RuleHost, 'openUptime'>,
    Pick<OutboxDeps, 'run' | 'createOutputs' | 'concurrency' | 'outputScheduler' | 'isHeld' | 'hasWaitingRequest'> {
  readonly clock: Clock;
  /**
   * `scheduler` and `queue` are set only for a rule without a tenant. `queue` has the events that wait for CPU budget.
   */
  readonly scheduler?: RuleScheduler | undefined;
  readonly queue?: Pick<KeyQueue, 'has' | 'oldestMs'> | undefined;
  /**
   * Returns the reports that make up the latest values of the device of a topic, newest first. Resolves with
   * `undefined` if the directory is unreachable.
   */
  readonly readReports?: ((topic: string) => Promise<readonly PresentEvent[] | undefined>) | undefined;
  /** Checks whether an event belongs to a key. A device can have several keys, such as one per channel. */
  readonly isOfKey?: (event: RuleEvent, key: string) => boolean;
  /** True while acknowledged reports may be waiting in the backlog of the rule. */
  readonly hasBacklog?: () => boolean;
  readonly overflow?: RuleOverflow | undefined;
  joins(): RuleJoins;
}

/** `skipped` means in favor of a newer report. `unfit` is the reason why the event must wait in the overflow. */
export type TakeResult = 'taken' | 'skipped' | { readonly unfit: string };

export const behindOverflow = { unfit: 'earlier events of its key wait in the overflow of the rule' } as const;

/** Delay before writing changes that have no output. */
const writeAfterMs = 150;
/**
 * With this many changed keys the write happens early. Changed keys stay decoded until then, and objects that die young
 * are cheaper for the garbage collector.
 */
const changedMax = 1024;
/** Cost of registering a record without decoding it, in equivalent bytes read. */
const registerCostBytes = 64;
/**
 * Timeout for reading the latest values of a device. The event is then evaluated without them, because an alarm must
 * not depend on the directory.
 */
const recoveryTimeoutMs = 3000;
/** Poll interval with which the timers check whether the backlog has ended. */
const backlogPollMs = 250;
/** A shorter delay of an event comes from the offset between the clocks of two nodes. */
const delayMsMin = 500;
/** Size above which the changes of a slot are split into several writes. */
const writeBytesMax = 8 * 1024 * 1024;

/**
 * The driver of a stateful rule on this node. `KeyedRule` passes it the events of the slots that this node owns. It
 * runs `RuleMachine` on the keys in `store`, writes the changes to placement, and releases the outputs through
 * `outbox`. One timer (`time`) serves all deadlines and writes.
 *
 * A slot starts as `new`. Loading first registers its keys as unread, and then converts them over several turns, or
 * when an event needs one. A new version of the rule, the end of a pause or a clock step makes the slots `stale`, and
 * they are loaded again.
 *
 * Invariants:
 * - An output is written together with the change that caused it, at the end of the turn. Its actions run only after
 *   that write is confirmed.
 * - Changes without an output are written after `writeAfterMs`, or earlier under memory pressure.
 * - No timer fires while the rule is paused, has a backlog, or loads the values of its joins.
 * - A change query (`evaluateQuery`) gets an outcome only from state that every later owner would find too.
 */
export class RuleState {
  readonly store: KeyStore;
  readonly outbox: Outbox;
  readonly time: RuleTime;
  readonly positions: NewestReadings;
  readonly evaluatedReports: EvaluatedReports;
  /**
   * Set during a round of `PresentState`: the keys whose alarm has evaluated an event since the round began, which is
   * newer than the backfill.
   */
  evaluatedKeys: Set<string> | undefined = undefined;
  /**
   * Set until the last round of `PresentState`: returns true for an event that is skipped now and left to that round.
   */
  isDeferredToBackfill: ((event: RuleEvent) => boolean) | undefined = undefined;
  /** Set by `PresentState`: returns true for an event whose effect the backfill of the next start would restore. */
  isRestoredAtStart: ((event: RuleEvent) => boolean) | undefined = undefined;
  /** Set while the values of the `latest` joins are loading. It never rejects. See `awaitJoins`. */
  joinsLoaded: Promise<void> | undefined = undefined;
  readonly #deps: RuleStateDeps;
  readonly #effects: RuleEffects;
  readonly #timers: KeyTimers;
  readonly #overflowKeys: OverflowKeys;
  #dryRun: DryRun | undefined;
  /** When the next delayed write is due, or `Infinity` if none is scheduled. */
  #writeMs = Infinity;
  /** True if a write of the slots with new outputs is scheduled for the end of the turn. */
  #isOutputWriteScheduled = false;
  /** When the current pause began, or `undefined` if the rule is not paused. */
  #pausedMs: number | undefined;
  /** The output of the event that is being processed, for people who watch the rule live. */
  #lastOutput: KeyOutput | undefined;

  constructor(deps: RuleStateDeps, plan: RulePlan) {
    const { monitor } = deps;
    this.#deps = deps;
    this.#effects = {
      join: (message, variables) => deps.joins().join(message, variables),
      output: (key, output, isFired) => this.#output(key, output, isFired),
      failed: (error, message) => monitor.outputFailed(error, message),
      count: (event) => void (monitor.counters[event] = (monitor.counters[event] ?? 0) + 1),
      onMissingField: (field) => monitor.recordMissingField(field),
      onUnknownResult: () => monitor.recordUnknownResult(),
      onIgnoredEvent: (event) => monitor.warnOfIgnoredEvent(event),
      onEvaluated: (event) => {
        monitor.recordSuccess(event);
        this.evaluatedKeys?.add(stateKeyOf(event));
      },
      onClockReset: (key, timeMs) => monitor.onClockReset(key, timeMs),
      findMute: deps.findMute,
      findDevice: deps.findDevice,
      findModel: deps.findModel,
      extendWait: (dueMs, waitMs, { key, cause }) => {
        const nowMs = this.time.now();
        // An edge has kept the reports that this cluster missed, so a `for` ends as if the cluster had been running.
        // `silent` is still extended, because an outage of both would otherwise raise it for every device.
        if (this.#timers.isDelayed(key, nowMs) && this.store.machine.plan.alarm?.silentMs === undefined) return dueMs;
        const overdueMs = nowMs - dueMs;
        const uptime = overdueMs < 0 ? undefined : deps.openUptime?.();
        if (uptime === undefined) return dueMs;
        const delayMs = uptime.findDelayMs(waitMs, overdueMs, isDisconnected(cause?.value));
        return dueMs + Math.max(delayMs, mayBeWill(cause) ? uptime.findWillDelayMs(overdueMs) : 0);
      },
    };
    const wake = (): void => NodeTurn.of(deps.clock).readDue(this.#runDueWork);
    this.time = new RuleTime(
      deps.clock,
      deps.quota ? tenantTurnsOf(deps.clock).toTimedWork(deps.quota.budget.tenant, wake) : wake,
    );
    this.store = new KeyStore(deps, new RuleMachine(plan, this.#effects));
    this.#overflowKeys = new OverflowKeys(deps.overflow, this.store, deps.keysMax);
    this.positions = new NewestReadings(plan.name, deps.keysMax, deps.quota);
    this.evaluatedReports = new EvaluatedReports(this.positions, deps.codec);
    this.outbox = new Outbox({
      ...deps,
      finished: () => this.scheduleWrite(),
      added: () => this.#scheduleOutputWrite(),
      expired: (slot, key, variables) => this.#onExpired(slot, key, variables),
    });
    this.#timers = new KeyTimers({
      ...deps,
      store: this.store,
      outbox: this.outbox,
      isPaused: () => this.#pausedMs !== undefined || this.hasBacklog || this.joinsLoaded !== undefined,
      changed: (nowMs) => this.#onTimer(nowMs),
    });
  }

  /**
   * True if change queries are useful. They are not if nearly every event changes its key, or while someone watches a
   * live trace of the rule, for which each event must really be processed.
   */
  get mayQuery(): boolean {
    return mayStayUnchanged(this.store.machine.plan) && this.#deps.monitor.watchers.size === 0;
  }

  get isPaused(): boolean {
    return this.#pausedMs !== undefined;
  }

  /**
   * True while acknowledged reports may be waiting for the rule. They count at their original time, so no timer and no
   * newer value may overtake them.
   */
  get hasBacklog(): boolean {
    return this.#deps.hasBacklog?.() === true;
  }

  /** True while events wait in the backlog or the overflow, so that the present state of a key may be unknown. */
  get isBehind(): boolean {
    return this.hasBacklog || this.#deps.overflow?.hasOverflow === true;
  }

  /** Returns how long the oldest output has been waiting on this node. */
  findOldestMs(): number {
    const { slots, clock } = this.#deps;
    const times = Array.from(slots.values(), ({ pending }) => pending.oldest?.sinceMs ?? Infinity);
    return Math.max(0, clock.now() - Math.min(...times));
  }

  /** Returns an owned slot, ready for events. Keys that are still unread are loaded on demand. */
  slot(index: number): OwnedSlot | undefined {
    if (this.#writeMs === Infinity) this.#handleClockJump();
    return this.#findLoaded(index);
  }

  #findLoaded(index: number): OwnedSlot | undefined {
    const slot = this.#deps.slots.get(index);
    if (slot !== undefined && slot.phase !== 'loaded') this.#load(slot);
    return slot;
  }

  /** Like `slot`, but loads all keys synchronously, however long that takes. */
  fullyLoadedSlot(index: number): OwnedSlot | undefined {
    const slot = this.slot(index);
    if (slot?.isRead === false) this.#readKeys(slot, Infinity);
    return slot;
  }

  /** Throws `overloaded` if the pending outputs have reached the fraction `fillMax` of their limit. */
  checkCapacity(fillMax: number): void {
    const outputs = this.#deps.quota?.outputs;
    if (outputs !== undefined && this.outbox.isTenantFull(fillMax)) throw outputs.refuse();
    if (this.outbox.fill < fillMax) return;
    throw new ClusterError('overloaded', `${this.outbox.size} outputs wait for the actions of the rule`);
  }

  /**
   * Processes an event that reached the rule at `takenMs`. For an event with an id, the caller MUST have called
   * `checkCapacity`, and must have it stored in the overflow if it does not fit.
   */
  take(slot: OwnedSlot, forwarded: ForwardedEvent): TakeResult {
    const { key, event, id } = forwarded;
    const isFromOverflow = id?.startsWith(overflowMark) === true;
    const mustWait = !isFromOverflow && this.#overflowKeys.mustWait(slot, key);
    const result = mustWait ? behindOverflow : this.#takeWithCommands(slot, forwarded);
    if (isFromOverflow || typeof result === 'object') this.#overflowKeys.add(slot, key);
    if (typeof result !== 'object' || isFromOverflow) return result;
    // The device is not silent, although its events wait.
    if (this.store.machine.plan.alarm?.silentMs !== undefined) {
      this.#timers.awaitDelayedEvents(key, 0, this.time.now(), true);
    }
    if (id === undefined && this.#deps.overflow?.redeliver(event) !== true) this.#deps.monitor.lost(1, result.unfit);
    return result;
  }

  #takeWithCommands(slot: OwnedSlot, forwarded: ForwardedEvent): TakeResult {
    const { backlog } = this.outbox;
    const { key, event } = forwarded;
    if (this.store.machine.plan.holdsCommands) backlog.beforeEvent(slot, key, event);
    const result = this.#take(slot, forwarded);
    if (typeof result === 'object') return result;
    if (findReceivedMs(event) === undefined) this.#timers.endDelay(key);
    if (backlog.isWaiting(key)) {
      const { machine } = this.store;
      const state = machine.plan.alarm && this.store.find(slot, key);
      backlog.afterEvent(key, event, state !== undefined && machine.dueMs(state) <= this.time.now());
    }
    return result;
  }

  #take(slot: OwnedSlot, forwarded: ForwardedEvent): TakeResult {
    const { key, event, id } = forwarded;
    const takenMs = this.#noteEventTime(forwarded);
    const { store } = this;
    const { monitor, scheduler } = this.#deps;
    if (this.isDeferredToBackfill?.(event) === true) {
      monitor.recordOutcome('filtered', event);
      return 'taken';
    }
    let isSkipped = false;
    let state: KeyState | undefined;
    let before: KeyState | undefined;
    let position: MessagePosition | undefined;
    try {
      if (id === undefined) this.checkCapacity(1);
      state = this.#open(slot, key, event, takenMs);
      position = state.reading;
      // Take a shallow copy, to detect afterwards that the event has changed nothing and needs no write.
      if (this.#mayStayUnchanged(slot, state, takenMs)) before = Object.assign({}, state);
      store.memory?.chargeDecoded(slot, messageToHeapBytes(event));
      scheduler?.open();
      // The time of a key must not go back, so the event is moved up to the key's last use, but by at most a minute.
      const outcome = store.machine.take(state, event, Math.max(takenMs, Math.min(state.usedMs, takenMs + 60_000)));
      if (this.#outdatesHeldOutput(key, event, outcome, takenMs)) {
        this.#forgetSkipped(state, this.outbox.backlog.outdate(key));
      }
      scheduler?.close();
      if (outcome === 'late') isSkipped = this.#noteLate(event);
      this.#recordOutcome(outcome, event);
    } catch (error) {
      scheduler?.close();
      if (this.#mayOverflow(error, id)) {
        this.scheduleWrite();
        return { unfit: withoutCode(errorText(error)) };
      }
      monitor.warnIfFull(key, error);
      monitor.failed(error, event, store.machine.plan.alarm !== undefined);
    }
    if (state !== undefined) {
      store.onEventApplied(state, event.value);
      this.#cachePosition(slot, state);
      this.#saveIfChanged(slot, state, before);
      this.evaluatedReports.record(slot, state, event, position);
    } else this.evaluatedReports.forget(slot, key);
    this.scheduleWrite();
    return isSkipped ? 'skipped' : 'taken';
  }

  #recordOutcome(
    outcome: Parameters<RuleStateDeps['monitor']['recordOutcome']>[0],
    event: ForwardedEvent['event'],
  ): void {
    this.#deps.monitor.recordOutcome(outcome, outcome === 'out' ? (this.#lastOutput ?? event) : event);
  }

  /** Whether an event has failed for lack of room, and somebody can store it in the overflow. */
  #mayOverflow(error: unknown, id: string | undefined): boolean {
    return findShortage(error) !== undefined && (id !== undefined || this.#deps.overflow?.canStoreEvents === true);
  }

  /** Returns the time at which an event counts. If an edge delivers it late, the timers of its key wait for the rest. */
  #noteEventTime({ key, event, takenMs }: ForwardedEvent): number {
    const receivedMs = findReceivedMs(event);
    if (receivedMs === undefined || receivedMs > takenMs - delayMsMin) return takenMs;
    const { plan } = this.store.machine;
    // An edge announces the next report of a topic, which has the same key only if the key comes from the topic.
    const mayCancelTimer = plan.keyCapture !== undefined && (plan.alarm?.forMs ?? plan.alarm?.clearForMs) !== undefined;
    const isNextAnnounced = mayCancelTimer && isAnnouncedReport(resolveOutdated(event, plan));
    this.#timers.awaitDelayedEvents(key, receivedMs, this.time.now(), isNextAnnounced);
    return receivedMs;
  }

  /**
   * A rule without an alarm has no output for the end of its condition. So the held result of a window is outdated by an
   * event from after its end, and any other by a report that would not have caused it, given the same `previous`.
   */
  #outdatesHeldOutput(key: string, event: RuleEvent, outcome: RuleOutcome, eventMs: number): boolean {
    const { alarm, window, where, everyMs, usedProperties } = this.store.machine.plan;
    const held = alarm === undefined ? this.outbox.backlog.findNewest(key) : undefined;
    // With `every`, the held output also stands for the throttled ones that may follow, so only a current event decides.
    if (held === undefined || (everyMs !== undefined && isOutdated(event))) return false;
    if (window !== undefined) return everyMs === undefined && Number(held.variables?.['windowEndMs']) < eventMs;
    const properties = readField(event.value, 'properties');
    const hasAll = [...usedProperties].every((name) => readField(properties, name) !== undefined);
    return outcome === 'filtered' && hasAll && where?.({ ...held, value: event.value }) === false;
  }

  /**
   * Outputs whose commands were skipped must not hold back the next one, through `every` or `published`. `variables` are
   * those of the first of them.
   */
  #forgetSkipped(state: KeyState, variables: KeyOutput['variables']): void {
    state.toldMs = undefined;
    if (this.store.machine.plan.window === undefined) state.published = variables?.['published'] ?? undefined;
  }

  /**
   * No event has told whether the skipped commands of a key are due. The next one is therefore compared with the same
   * `previous` as their cause, and causes them again if they are.
   */
  #onExpired(slot: OwnedSlot, key: string, variables: KeyOutput['variables']): void {
    const { store } = this;
    const state = store.find(slot, key);
    if (state === undefined) return;
    this.#forgetSkipped(state, variables);
    if (store.machine.plan.window === undefined) state.previous = variables?.['previous'] ?? undefined;
    store.save(slot, state);
  }

  /** Reports a late event. Returns true if it counts as skipped. */
  #noteLate(event: RuleEvent): boolean {
    const { time, ordersReadings } = this.store.machine.plan;
    if (time !== undefined) this.#deps.monitor.late(event);
    return ordersReadings;
  }

  #saveIfChanged(slot: OwnedSlot, state: KeyState, before: KeyState | undefined): void {
    if (before !== undefined && isSameState(before, state, this.store.machine.plan, this.#deps.codec)) {
      slot.usedMs.set(state.key, state.usedMs);
      if (state.trend !== before.trend) this.store.cacheTrend(slot, state);
    } else this.store.save(slot, state);
  }

  /**
   * True if this node serves a key, and the key needs a backfill: it has no state, or its state is older than
   * `sinceMs`, when the condition of its device began. If a person has cleared the alarm since then, the state is
   * newer, so a restart does not raise that alarm again. A key whose alarm has evaluated a fresh report needs none.
   */
  needsBackfill(key: string, present: PresentTopic): boolean {
    const { placed } = this.#deps;
    const slot = placed.isServing(placed.slotOf(key)) ? this.slot(placed.slotOf(key)) : undefined;
    if (slot === undefined || this.isPaused || this.evaluatedKeys?.has(key) === true) return false;
    const state = this.store.find(slot, key);
    if (state === undefined) return !this.evaluatedReports.has(slot, key, present);
    return (present.sinceMs ?? -Infinity) > Math.max(state.usedMs, state.alarm?.atMs ?? 0);
  }

  /**
   * Backfills a key for which `needsBackfill` is true with an event from before the rule started. The event is not
   * counted as received. Throws if its evaluation fails.
   */
  backfill(key: string, event: RuleEvent): void {
    const { store } = this;
    const { placed, scheduler, monitor } = this.#deps;
    const slot = must(this.slot(placed.slotOf(key)), 'the slot of a key that this node serves');
    const nowMs = this.time.now();
    let state: KeyState;
    try {
      state = this.#open(slot, key, event, nowMs);
    } catch (error) {
      monitor.warnIfFull(key, error);
      throw error;
    }
    store.memory?.chargeDecoded(slot, messageToHeapBytes(event));
    scheduler?.open();
    try {
      if (store.machine.take(state, event, nowMs) === 'out') monitor.fired(this.#lastOutput ?? event);
    } finally {
      scheduler?.close();
      store.onEventApplied(state, event.value);
      this.#cachePosition(slot, state);
      store.save(slot, state);
      this.scheduleWrite();
      this.writeIfMany();
    }
  }

  /**
   * True if a report would change its alarm, but an earlier owner of the key may have evaluated a newer report. The
   * report must then wait for `recoverPosition`.
   */
  mustRecoverPosition(slot: OwnedSlot, { key, event }: ForwardedEvent): boolean {
    const { readReports, scheduler, quota } = this.#deps;
    const isOrdered = this.store.machine.plan.ordersReadings && readReports !== undefined;
    if (!isOrdered || this.positions.isNewest(slot, key) || !event.topic.endsWith(reportEnd)) return false;
    if (this.isBehind) return false;
    const nowMs = this.time.now();
    // An arrival count (index 1) of 0 means that the report passed no gateway, so the latest values cannot order it.
    if ((findOrder(event, nowMs)?.[1] ?? 0) === 0) return false;
    // There is no CPU budget for a dry run, so assume that the report changes the alarm.
    if (scheduler?.mustYield === true || quota?.budget.isLowFor('work') === true) return true;
    const state = this.#copyState(slot, key);
    scheduler?.open();
    const changesAlarm = this.#getDryRun().changesAlarm(state, event, Math.max(nowMs, state.usedMs));
    scheduler?.close();
    return changesAlarm;
  }

  /** Recovers the position of the newest report of a key from the latest values of its device. Never rejects. */
  async recoverPosition(slot: OwnedSlot, { key, event }: ForwardedEvent): Promise<void> {
    const { readReports, isOfKey, clock, scheduler } = this.#deps;
    const pendingReports = Promise.resolve(readReports?.(event.topic));
    const reports = (await endsInTime(clock, recoveryTimeoutMs, pendingReports)) ? await pendingReports : undefined;
    if (reports === undefined || slot.phase === 'released') return;
    const nowMs = this.time.now();
    const eventOrder = findOrder(event, nowMs);
    let found;
    scheduler?.open();
    for (const report of reports) {
      const earlier = { ...event, ...report };
      if (isLaterOnConnection(findOrder(earlier, nowMs), eventOrder) || isOfKey?.(earlier, key) === false) continue;
      found ??= this.#getDryRun().findEvaluatedPosition(key, earlier, nowMs);
    }
    scheduler?.close();
    this.positions.adopt(slot, this.#copyState(slot, key), found);
  }

  /**
   * Serves a change query. Returns for each event its outcome if it changes nothing, so that it completes without a
   * write, and otherwise `null`.
   */
  evaluateQuery(events: readonly ForwardedEvent[]): readonly (UnchangedOutcome | null)[] {
    // The keys for which an event would change something. The sender forwards all events of such a key, so the rest are
    // not evaluated here. Evaluating a later report would advance the key's position, and the earlier report would then
    // be dropped as outdated when it is forwarded.
    const changed = new Set<string>();
    if (this.#writeMs === Infinity) this.#handleClockJump();
    const nowMs = this.time.now();
    return events.map((forwarded) => {
      const outcome = changed.has(forwarded.key) ? null : this.#evaluateQuery(forwarded, nowMs);
      if (outcome === null) changed.add(forwarded.key);
      return outcome;
    });
  }

  /** True if the commands or timers of a key wait for its next event, which must then be processed. */
  #awaitsBacklog(key: string, nowMs: number): boolean {
    return this.outbox.backlog.isWaiting(key) || this.#timers.isDelayed(key, nowMs);
  }

  #evaluateQuery({ key, event }: ForwardedEvent, nowMs: number): UnchangedOutcome | null {
    const { store } = this;
    const { scheduler } = this.#deps;
    const slot = this.#findSlotForQuery(key);
    // A query evaluates an event at the present time, which is wrong for one that an edge delivers late.
    if (slot === undefined || findReceivedMs(event) !== undefined) return null;
    if (isOutdated(event) || this.#awaitsBacklog(key, nowMs) || this.#overflowKeys.mustWait(slot, key)) return null;
    const state = store.find(slot, key) ?? new KeyState(key);
    if (state.isStored && !store.maySkipUseTimeWrite(state, nowMs)) return null;
    this.#restorePosition(slot, state);
    const { trend, reading } = state;
    scheduler?.open();
    const outcome = this.#getDryRun().evaluate(state, event, nowMs);
    scheduler?.close();
    if (outcome === undefined) return null;
    this.#cachePosition(slot, state);
    this.evaluatedReports.record(slot, state, event, reading);
    if (state.trend !== trend) store.cacheTrend(slot, state);
    if (state.isStored) slot.queriedMs.set(key, state.usedMs);
    return outcome;
  }

  #findSlotForQuery(key: string): OwnedSlot | undefined {
    return this.mayQuery && this.outbox.fill < 1 ? this.#findConfirmed(key) : undefined;
  }

  /**
   * Stores an event of a stateless rule until its actions have completed. The outbox deletes the records of one key
   * only in order, so each event gets its own key, and a slow event does not delay the deletion of others.
   */
  storeEvent(slot: OwnedSlot, event: KeyOutput): void {
    this.#addOutput(slot, event.id, event);
    this.scheduleWrite();
  }

  /** True if a key has an active alarm, or `undefined` if this node does not own the key. */
  hasAlarm(key: string): boolean | undefined {
    const slot = this.slot(this.#deps.placed.slotOf(key));
    return slot && this.store.find(slot, key)?.alarm?.active === true;
  }

  /** Returns the remaining time of the mute of a key's active alarm, or 0 if it is not muted. */
  findMutedMs(key: string): number {
    const slot = this.slot(this.#deps.placed.slotOf(key));
    const [state, nowMs] = [slot && this.store.find(slot, key), this.time.now()];
    const muted = state?.alarm?.active === true ? this.#deps.findMute?.(state, nowMs) : undefined;
    return muted === undefined ? 0 : muted.untilMs - nowMs;
  }

  /**
   * Stores an output now, and runs it after `waitMs`. `stepItemId` identifies the step and its `forEach` item, for
   * which a key has at most one delayed output. If the key has moved, its next owner reruns the original output.
   */
  delay(key: string, stepItemId: string, output: KeyOutput, waitMs: number): void {
    const slot = this.slot(this.#deps.placed.slotOf(key));
    if (slot !== undefined) this.outbox.delay({ slot, key, line: stepItemId, output }, waitMs);
    this.scheduleWrite();
  }

  /** Schedules a delayed write for changes that nobody waits for. */
  scheduleWrite(): void {
    if (this.#writeMs === Infinity) this.#writeMs = this.time.now() + writeAfterMs;
    this.#scheduleWake();
  }

  /** Writes immediately if many keys are decoded, to limit the memory of a burst. */
  writeIfMany(): void {
    if (this.store.changedCount >= changedMax || this.store.isHeavy) this.writeAll();
  }

  writeAll(): void {
    for (const slot of this.#deps.slots.values()) this.write(slot);
  }

  /** Writes the changes of a slot to placement, and releases its outputs once the replicas have them. */
  write(slot: OwnedSlot): void {
    this.store.memory?.onWritten(slot);
    if (slot.changed.size + slot.changes.length + slot.unconfirmed.length === 0) return;
    const outputs = slot.unconfirmed.splice(0);
    const { changes, confirmed } = this.store.takeChanges(slot);
    const writes = splitChanges(changes).map((part) => this.#deps.placed.writeSlot(slot.index, part));
    Promise.all(writes).then(
      () => {
        confirmed();
        return this.outbox.confirmed(outputs);
      },
      (error: unknown) => {
        // The next owner runs the outputs that it finds in the records.
        if (slot.phase === 'released') return;
        if (readField(error, 'code') !== 'link-lost') this.#deps.monitor.report(error);
        slot.unconfirmed = [...outputs, ...slot.unconfirmed];
        this.scheduleWrite();
      },
    );
  }

  /**
   * Like `write`, before another node or a later start reads the records. It includes the latest values that this node
   * received before it owned the slot, and the current values of alarms.
   */
  writeForOthers(slot: OwnedSlot): void {
    this.#deps.joins().latest?.readReceived(() => this.#deps.placed.records(slot.index));
    this.store.saveTrends(slot);
    this.write(slot);
  }

  release(slot: OwnedSlot): void {
    slot.phase = 'released';
    this.store.unload(slot);
    this.outbox.released(slot);
    slot.seen?.release();
  }

  /** Loads all keys again, for another version of the rule or to postpone the timers by `shiftMs`. */
  reload(plan: RulePlan, shiftMs = 0): void {
    this.evaluatedReports.forgetAll(this.time.now());
    this.writeAll();
    for (const slot of this.#deps.slots.values()) {
      if (slot.phase === 'new') continue;
      this.store.unload(slot);
      slot.phase = 'stale';
      slot.shiftMs += shiftMs;
      slot.ownedMs += shiftMs;
    }
    this.store.machine = new RuleMachine(plan, this.#effects);
    this.scheduleLoad();
  }

  /** Schedules loading the keys, a few per turn of the event loop. A key that an event needs is loaded earlier. */
  scheduleLoad(): void {
    NodeTurn.of(this.#deps.clock).scheduleLoad(this.#loadSome);
  }

  /** Sets `joinsLoaded`, and so holds the timers, until `work` and the work of earlier calls has settled. */
  awaitJoins(work: Promise<unknown>): void {
    const loaded: Promise<void> = Promise.allSettled([this.joinsLoaded, work]).then(() => this.#onJoinsLoaded(loaded));
    this.joinsLoaded = loaded;
  }

  #onJoinsLoaded(loaded: Promise<void>): void {
    if (this.joinsLoaded !== loaded) return;
    this.joinsLoaded = undefined;
    // The events that have waited run first, because they may cancel a timer.
    const graceEndMs = this.time.now() + timerGraceMs;
    for (const slot of this.#deps.slots.values()) slot.quietUntilMs = Math.max(slot.quietUntilMs, graceEndMs);
    this.#scheduleWake();
  }

  /** Adds the latest values that an owner has sent. They are decoded lazily, like keys. */
  adoptLatest(records: readonly (readonly [key: string, record: Uint8Array])[]): void {
    if (this.time.isStopped) return;
    const { latest } = this.#deps.joins();
    for (const [key, record] of records) {
      latest?.registerUnread({ slot: undefined, key, record, failed: this.#dropRecord });
    }
    this.scheduleLoad();
  }

  /**
   * Pauses or resumes the rule. No timer fires during a pause. If the rule `hasMissedEvents` in it, its timers skip that
   * time, or every device would count as silent. Otherwise the backlog tells what has happened.
   */
  pause(isPaused: boolean, hasMissedEvents: boolean = true): void {
    const nowMs = this.time.now();
    const sinceMs = this.#pausedMs ?? nowMs;
    this.#pausedMs = isPaused ? sinceMs : undefined;
    if (!isPaused) this.reload(this.store.machine.plan, hasMissedEvents ? nowMs - sinceMs : 0);
  }

  /**
   * Returns the slot of a key if a change query can be evaluated for it. That requires CPU budget, and that the key has
   * no queued event and no unconfirmed change, so that a later owner would find the same state.
   */
  #findConfirmed(key: string): OwnedSlot | undefined {
    const { placed, scheduler, queue } = this.#deps;
    const slot = queue?.has(key) === true ? undefined : this.#findLoaded(placed.slotOf(key));
    if (slot === undefined || !placed.isServing(slot.index) || scheduler?.mustYield === true) return undefined;
    return slot.changed.has(key) || slot.unconfirmedKeys.has(key) || slot.unread?.has(key) === true ? undefined : slot;
  }

  /**
   * Finds or creates the state for an event. Throws `overloaded` if the rule has no capacity for what the event would
   * add.
   */
  #open(slot: OwnedSlot, key: string, event: RuleEvent, nowMs: number): KeyState {
    const { scheduler } = this.#deps;
    // The search for idle keys pauses by the clock. The time of an event from a backlog is the same in each attempt.
    const clockMs = this.time.now();
    const hasCapacity = this.store.makeLargeSpace(clockMs);
    const state = this.store.open(slot, key, clockMs);
    this.#restorePosition(slot, state);
    if (hasCapacity) return state;
    scheduler?.open();
    const grown = this.#getDryRun().findGrownState(state, event, Math.max(nowMs, state.usedMs));
    scheduler?.close();
    if (grown === undefined) return state;
    // Check whether the event would have restarted the timer of a `silent` alarm.
    if (state.heardMs !== undefined && grown.heardMs !== state.heardMs) {
      // The event is refused, but it still shows that the device is not silent.
      state.heardMs = grown.heardMs;
      this.store.save(slot, state);
    }
    throw createFullError('has no memory left for large keys', remedies.large);
  }

  #restorePosition(slot: OwnedSlot, state: KeyState): void {
    if (this.store.machine.plan.ordersReadings) this.positions.restore(slot, state);
  }

  #cachePosition(slot: OwnedSlot, state: KeyState): void {
    if (this.store.machine.plan.ordersReadings) this.positions.update(slot, state);
  }

  #copyState(slot: OwnedSlot, key: string): KeyState {
    const state = Object.assign(new KeyState(key), this.store.find(slot, key));
    this.#restorePosition(slot, state);
    return state;
  }

  #getDryRun(): DryRun {
    const { plan } = this.store.machine;
    if (this.#dryRun?.plan !== plan) this.#dryRun = new DryRun(plan, this.#effects, this.#deps.codec);
    return this.#dryRun;
  }

  #mayStayUnchanged(slot: OwnedSlot, state: KeyState, nowMs: number): boolean {
    const { store } = this;
    if (!state.isStored || !mayStayUnchanged(store.machine.plan)) return false;
    return !slot.changed.has(state.key) && store.maySkipUseTimeWrite(state, nowMs);
  }

  readonly #loadSome = (bytesMax: number): number => {
    if (this.time.isStopped) return 0;
    this.#handleClockJump();
    let bytes = 0;
    for (const slot of this.#deps.slots.values()) {
      if (bytes >= bytesMax) break;
      if (slot.phase !== 'loaded') bytes += this.#load(slot);
      if (!slot.isRead) bytes += this.#readKeys(slot, bytesMax - bytes);
    }
    const { latest } = this.#deps.joins();
    if (latest === undefined) return bytes;
    this.scheduleWrite();
    return bytes + latest.readSome(bytesMax - bytes);
  };

  /** Loads about `bytesMax` of the unread keys of a slot, and returns the cost in bytes. */
  #readKeys(slot: OwnedSlot, bytesMax: number): number {
    const { store } = this;
    let bytes = 0;
    for (const key of slot.unread?.keys() ?? []) {
      if (bytes >= bytesMax) break;
      bytes += keyCostBytes + store.adopt(slot, key);
    }
    this.write(slot);
    const { changedCount } = store;
    if (slot.unread?.size === 0) {
      slot.unread = undefined;
      this.#startEventlessTimers(slot, this.time.now());
    }
    this.scheduleWrite();
    return bytes + (1 + store.changedCount - changedCount) * keyCostBytes;
  }

  /**
   * Registers the keys and latest values of a slot without decoding them, and reads all other records. Returns the cost
   * in bytes.
   */
  #load(slot: OwnedSlot): number {
    const { placed, cluster } = this.#deps;
    const isNew = slot.phase === 'new';
    const unread = new Map<string, number>();
    let bytes = 0;
    slot.phase = 'loaded';
    if (isNew) slot.ownedMs = this.time.now();
    this.#overflowKeys.refresh(slot);
    if (isNew && cluster !== undefined) slot.quietUntilMs = this.time.now() + timerGraceMs;
    for (const [key, record] of placed.records(slot.index)) {
      if (isStateKey(key)) unread.set(key, slot.shiftMs + (slot.unread?.get(key) ?? 0));
      else bytes += this.#loadAuxiliaryRecord(slot, key, record, isNew);
    }
    for (const key of this.store.restoredKeysOf(slot)) if (!unread.has(key)) unread.set(key, 0);
    slot.unread = unread;
    slot.shiftMs = 0;
    this.write(slot);
    return bytes;
  }

  /** Loads a record that is not the state of a key, and returns the cost in bytes. */
  #loadAuxiliaryRecord(slot: OwnedSlot, key: string, record: Uint8Array, isNew: boolean): number {
    const { codec, quota } = this.#deps;
    const { latest } = this.#deps.joins();
    try {
      if (key.startsWith(outputMark)) {
        if (isNew) this.outbox.adopt(slot, record);
      } else if (key.startsWith(seenMark)) {
        if (isNew) (slot.seen ??= new SeenIds(quota?.ids, this.#deps.clock)).adopt(codec, record);
      } else if (latest === undefined) slot.changes.push({ key, value: undefined });
      else {
        latest.registerUnread({ slot, key, record, failed: this.#dropRecord });
        return registerCostBytes;
      }
    } catch (error) {
      this.#dropRecord(error, { slot, key });
    }
    return record.length;
  }

  readonly #dropRecord = (error: unknown, { slot, key }: Pick<UnreadLatest, 'slot' | 'key'>): void => {
    this.#deps.monitor.report(error);
    slot?.changes.push({ key, value: undefined });
  };

  /**
   * Starts the timers of keys that need one without any event: those that a joined table lists, or the single key of a
   * scheduled rule.
   */
  #startEventlessTimers(slot: OwnedSlot, nowMs: number): void {
    const { store } = this;
    const { placed, monitor } = this.#deps;
    const keys = store.machine.plan.nextAt === undefined ? this.#deps.joins().watchedKeys() : [singleKey];
    try {
      for (const key of keys) {
        if (placed.slotOf(key) !== slot.index || !isStateKey(key)) continue;
        const state = store.open(slot, key, nowMs);
        store.machine.watch(state, nowMs);
        store.save(slot, state);
      }
    } catch (error) {
      monitor.warnIfFull(singleKey, error);
      monitor.report(error);
    }
  }

  #output(key: string, output: KeyOutput, isFired: boolean): void {
    const { slots, placed, monitor } = this.#deps;
    const slot = slots.get(placed.slotOf(key));
    if (isFired) monitor.fired(output);
    else this.#lastOutput = output;
    if (slot === undefined) return;
    this.#addOutput(slot, key, this.outbox.backlog.isWaiting(key) ? output : resolveUnheld(output));
  }

  #addOutput(slot: OwnedSlot, key: string, output: KeyOutput): void {
    try {
      if (this.outbox.backlog.isWaiting(key)) this.outbox.addAndHold(slot, key, output);
      else this.outbox.add(slot, key, output);
    } catch (error) {
      this.#deps.monitor.outputFailed(error, output);
    }
    this.#scheduleOutputWrite();
  }

  #scheduleOutputWrite(): void {
    const { slots, clock } = this.#deps;
    if (this.#isOutputWriteScheduled) return;
    this.#isOutputWriteScheduled = true;
    clock.afterTurn(() => {
      this.#isOutputWriteScheduled = false;
      for (const one of slots.values()) if (one.unconfirmed.length > 0) this.write(one);
    });
  }

  /** Shifts all times after a jump of the wall clock, so that the remaining durations stay the same. */
  #handleClockJump(): void {
    const jumpMs = this.time.adjust();
    if (jumpMs === 0) return;
    this.#writeMs += jumpMs;
    if (this.#pausedMs !== undefined) this.#pausedMs += jumpMs;
    for (const slot of this.#deps.slots.values()) {
      slot.quietUntilMs += jumpMs;
      this.store.compensateClockJump(slot, jumpMs);
    }
    this.reload(this.store.machine.plan, jumpMs);
  }

  readonly #runDueWork = (bytesMax: number): number => {
    if (this.time.isStopped) return 0;
    this.#handleClockJump();
    const nowMs = this.time.now();
    const bytes = this.#timers.fireDue(nowMs, bytesMax);
    if (this.#writeMs <= nowMs) {
      this.#writeMs = this.outbox.sweep() ? nowMs + writeAfterMs : Infinity;
      this.writeAll();
    } else this.writeIfMany();
    this.#scheduleWake();
    return bytes;
  };

  #onTimer(nowMs: number): void {
    this.#writeMs = Math.min(this.#writeMs, nowMs + writeAfterMs);
    if (this.store.isHeavy) this.writeAll();
  }

  #scheduleWake(): void {
    const timerMs = this.hasBacklog ? this.time.now() + backlogPollMs : this.#timers.nextMs;
    this.time.wakeAt(Math.min(this.#writeMs, timerMs));
  }
}

/**
 * True if `later` is a later report of the same connection: index 0 of an order is the connection, and index 1 the
 * arrival on it. Such a report can already be in the latest values while it is still on its way to the rule. It must
 * not be taken for one that was evaluated, or the earlier report would be dropped as outdated.
 */
function isLaterOnConnection(later: ReportOrder | undefined, first: ReportOrder | undefined): boolean {
  return later !== undefined && later[0] === first?.[0] && later[1] > first[1];
}

/**
 * Splits changes into writes of about `writeBytesMax`. Outputs precede keys, so a failure between two writes can repeat
 * an output but never lose one.
 */
function splitChanges(changes: SlotChange[]): SlotChange[][] {
  let bytes = 0;
  const end = changes.findIndex(({ value }, index) => (bytes += value?.length ?? 0) > writeBytesMax && index > 0);
  return end < 0 ? [changes] : [changes.slice(0, end), ...splitChanges(changes.slice(end))];
}
