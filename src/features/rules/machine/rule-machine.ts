import { ClusterError } from '../../../base/errors.ts';
import { skewMsMax } from '../../devices/api/machine/report-order.ts';
import type { Alarm, AlarmRequest, RuleKeyInfo, RuleOutcome } from '../api/rule-state.ts';
import type { RuleMessage } from '../api.ts';
import { readInputs, windowToResults } from './aggregates.ts';
import { AlarmMachine, alarmTimers, findEventTenant } from './alarm-machine.ts';
import {
  findPosition,
  isOlderPosition,
  isClockReset,
  limitArrival,
  newestMs,
  recordLateEvent,
} from './device-clock.ts';
import { hold, oldestHeldMs, previewWindows, takeHeld } from './held-events.ts';
import {
  type HeldEvent,
  KeyState,
  type OpenWindow,
  type MessagePosition,
  toStoredMessage,
  valueBytesMax,
  estimateStoredBytes,
} from './key-state.ts';
import { addToWindows, createWindow, findEmptyEnd } from './open-windows.ts';
import { keyToMessage, type RuleEffects, type RuleEvent, type KeyOutput } from './rule-effects.ts';
import { type RulePlan, type WindowPlan, windowsMax } from './rule-plan.ts';
import { dayMs } from './window-calendar.ts';

/**
 * If the cron schedule of a rule (`at`) is overdue by more than this, it fires once instead of once per missed time.
 */
const catchUpMs = 60_000;

/**
 * Pure state machine of a stateful rule. State is kept per key, which is the result of the rule's `each`, such as a
 * device id. The driver passes in the `KeyState` of one key with an event (`take`) or with the current time
 * (`advance`). The machine mutates that state, and emits outputs for the rule's actions through `RuleEffects`. It has
 * no mutable state of its own.
 *
 * Depending on the plan, an event goes into windows, to the `AlarmMachine`, or only through the filter `where` and the
 * projection `select`. Window results can feed the alarm. A rule with `at` has no events, and runs on a cron schedule.
 * The outcome `'held'` means that an event was accepted without causing an output, whether or not it was buffered.
 *
 * Times are whole milliseconds since 1970. A rule with `time` takes the time of each event from the event itself. Each
 * key then has its own *key time*, which is the node clock plus `KeyState.skewMs`. Events wait in a reorder buffer for
 * `lateMs`, so that windows get them in order of event time. An event is late, and is dropped, if it precedes the end
 * of the last closed window or, without windows, the newest event.
 *
 * Invariants:
 * - Timers that are due fire in order of deadline, and before the next event is processed.
 * - Deadlines are derived from the state by `dueMs`. The driver schedules them.
 */
export class RuleMachine {
  readonly plan: RulePlan;
  readonly #effects: RuleEffects;
  readonly #alarm: AlarmMachine | undefined;
  /** True if the result of an event depends on the previous event, through `previous` or `elapsedMs`. */
  readonly #needsOrder: boolean;

  constructor(plan: RulePlan, effects: RuleEffects) {
    this.plan = plan;
    this.#effects = effects;
    this.#needsOrder = plan.keeps.previous || plan.keeps.elapsed;
    this.#alarm = plan.alarm === undefined ? undefined : new AlarmMachine(plan, plan.alarm, effects);
  }

  /** Fires the timers that are due, and then processes an event. Throws if an expression fails. */
  take(state: KeyState, event: RuleEvent, nowMs: number): RuleOutcome {
    const { window } = this.plan;
    this.advance(state, nowMs);
    state.usedMs = nowMs;
    const timeMs = this.#advanceKeyTime(state, event, nowMs);
    if (timeMs === undefined) return 'late';
    if (window !== undefined) {
      const outcome = this.#addOrBufferEvent(state, window, event, timeMs);
      if (outcome !== 'filtered') this.#effects.onEvaluated?.(event);
      return outcome;
    }
    if (this.#alarm !== undefined) return this.#evaluateAlarm(this.#alarm, state, event, timeMs);
    return this.#processPlainEvent(state, event, timeMs);
  }

  /** Fires all timers that are due, in order of deadline. */
  advance(state: KeyState, nowMs: number): void {
    const { window, nextAt } = this.plan;
    for (let dueMs = this.dueMs(state); dueMs <= nowMs; dueMs = this.dueMs(state)) {
      // First announce the alarms in `state.ended`, which a new version of the rule or a merge after a partition has
      // ended.
      if (state.ended !== undefined && this.#alarm !== undefined) {
        for (const output of this.#alarm.announceEnded(state, nowMs)) this.#emitFired(state, output);
      } else if (nextAt !== undefined) this.#fireSchedule(state, dueMs, nowMs);
      else if (window !== undefined && this.#windowDueMs(state) === dueMs) this.#fireWindowTimer(state, window, dueMs);
      else this.#emitFired(state, this.#alarm?.fire(state, dueMs, nowMs));
    }
  }

  /** Returns the next deadline of a key, or `Infinity` if no timer is running. */
  dueMs(state: KeyState): number {
    const { nextAt } = this.plan;
    // In a rule with `at`, `closedMs` is the last time that the schedule fired.
    if (nextAt !== undefined) return state.closedMs === undefined ? Infinity : nextAt(state.closedMs);
    const dueMs = this.#windowDueMs(state);
    if (this.#alarm === undefined) return dueMs;
    return state.ended === undefined ? Math.min(dueMs, this.#alarm.firstDueMs(state)) : 0;
  }

  /**
   * Starts the timer of a key that has had no event: the schedule of an `at` rule, or the `silent` timer of a device
   * that only a lookup table lists.
   */
  watch(state: KeyState, nowMs: number): void {
    if (this.plan.nextAt !== undefined) state.closedMs ??= nowMs;
    // The silence of the device counts from now.
    else if (state.alarm === undefined) state.heardMs ??= nowMs;
  }

  /** Acknowledges or clears the alarm of a key on behalf of a user. Throws `not-found`. */
  request(state: KeyState, action: 'acknowledge' | 'clear', request: AlarmRequest, nowMs: number): void {
    if (this.#alarm === undefined) throw new ClusterError('not-found', `rule ${this.plan.name} has no alarm`);
    this.#emitFired(state, this.#alarm.request(state, action, request, nowMs));
  }

  /** Returns the alarm of a key with its current mute, as it appears in a list. */
  showAlarm(state: KeyState, nowMs: number): Alarm | undefined {
    return this.#alarm?.show(state, nowMs);
  }

  /** Clears the alarm of a key whose device was removed, and returns a fresh state without timers. */
  forget(state: KeyState, request: AlarmRequest, nowMs: number): KeyState {
    if (state.alarm?.active === true) this.request(state, 'clear', request, nowMs);
    return Object.assign(new KeyState(state.key), { isStored: state.isStored, ended: state.ended });
  }

  /** Describes the state of a key for display. */
  describe(state: KeyState, nowMs: number): Omit<RuleKeyInfo, 'pending'> {
    const { name, window, nextAt } = this.plan;
    const { key, previous, published } = state;
    const timers: RuleKeyInfo['timers'] = [
      { kind: 'window', remainingMs: this.#windowDueMs(state) - nowMs },
      { kind: 'at', remainingMs: nextAt === undefined ? Infinity : this.dueMs(state) - nowMs },
      ...alarmTimers.map((kind) => ({ kind, remainingMs: (this.#alarm?.dueMs(state, kind) ?? Infinity) - nowMs })),
    ];
    const open = window === undefined ? [] : previewWindows(window, state);
    const windows = open.map((one) => withBounds(windowToResults(window?.aggregates ?? [], one), one));
    const running = timers.filter(({ remainingMs }) => remainingMs < Infinity);
    return { rule: name, key, timers: running, windows, alarm: this.showAlarm(state, nowMs), previous, published };
  }

  /**
   * Processes an event of a rule without window or alarm. Every event normally becomes the variable `previous` for the
   * next one. That is undone for a report that was filtered out or failed because it is missing a property, so that the
   * next report is compared with the last one that had the property.
   */
  #processPlainEvent(state: KeyState, event: RuleEvent, timeMs: number): RuleOutcome {
    // `usedMs` is the arrival time of the current event, which `take` has set.
    const { previous, eventMs, usedMs: nowMs } = state;
    let isMissingProperty = false;
    try {
      if (this.#prepareAndFilter(state, event, timeMs)) {
        return this.#emit(state, this.#select(state, event, nowMs), 'throttled');
      }
      isMissingProperty = this.#needsOrder && this.plan.isMissingProperty(event, undefined);
      return 'filtered';
    } catch (error) {
      isMissingProperty = this.plan.isMissingProperty(event, error);
      throw error;
    } finally {
      if (isMissingProperty) [state.previous, state.eventMs] = [previous, eventMs];
    }
  }

  #evaluateAlarm(alarm: AlarmMachine, state: KeyState, event: RuleEvent, timeMs: number): RuleOutcome {
    const { previous, eventMs, usedMs: nowMs } = state;
    const position = this.plan.ordersReadings ? findPosition(event, nowMs) : undefined;
    if (position !== undefined && this.#isOlder(state, position)) return 'late';
    const result = this.#prepareAndFilter(state, event, timeMs)
      ? alarm.evaluate(state, event, timeMs, nowMs)
      : 'filtered';
    if (typeof result !== 'string') {
      if (position !== undefined) {
        state.reading = position;
        state.lateRun = undefined;
      }
      this.#effects.onEvaluated?.(event);
      return this.#emit(state, result, 'held');
    }
    // Restore `previous`, so that the next report with the field is compared with the last one that had it.
    const missing = this.plan.alarm?.findMissing(event);
    if (missing !== undefined && this.plan.alarm?.servesAsPrevious(event) !== true) {
      state.previous = previous;
      state.eventMs = eventMs;
    }
    if (result === 'filtered') return result;
    this.#reportUnknown(event, alarm.wouldAffectAlarm(state, event));
    if (missing === undefined) this.#effects.count('unknown');
    else this.#effects.onMissingField?.(missing);
    return 'held';
  }

  /**
   * Reports an event that was ignored because it is missing a field. `wouldCount` says whether it would have had an
   * effect under the alarm option `ifMissing: evaluate`, and is `undefined` if it could not be evaluated then either.
   */
  #reportUnknown(event: RuleEvent, wouldCount: boolean | undefined): void {
    if (wouldCount === undefined) this.#effects.onUnknownResult?.();
    else if (wouldCount && this.plan.alarm?.warnsOfIgnored !== false) this.#effects.onIgnoredEvent?.(event);
  }

  /**
   * True if a device's message is older than the last evaluated one, and must be dropped. If the device clock was set
   * back, the key accepts the new clock instead.
   *
   * Index 1 of a position is the order of the message. In that tuple, index 1 is the sequence number from the gateway
   * (0 if the message passed none), 2 is the arrival time, and 3 is the device's own timestamp.
   */
  #isOlder(state: KeyState, position: MessagePosition): boolean {
    if (!isOlderPosition(position, state.reading)) return false;
    const { usedMs: nowMs, reading: last } = state;
    // The last message seems to have arrived in the future, so the clock of the node that received it was ahead.
    // Compare again without that arrival time.
    const wasAhead = last !== undefined && last[1][2] > nowMs + skewMsMax;
    if (wasAhead && !isOlderPosition(position, limitArrival(last, 0))) return false;
    // The last message passed no gateway, which would have checked its timestamp, and that timestamp is in the future.
    // Accept the new message, or all messages would be dropped until that time.
    if (last?.[1][1] === 0 && (last[1][3] ?? 0) > nowMs + skewMsMax) return false;
    const timeMs = position[1][3] ?? position[1][2];
    if (!isClockReset(state, timeMs) && !recordLateEvent(state, timeMs, nowMs)) return true;
    this.#effects.onClockReset(state.key, timeMs);
    state.reading = state.lateRun = undefined;
    return false;
  }

  /** Advances the key time and returns the time of the event, or `undefined` if the event is late. */
  #advanceKeyTime(state: KeyState, event: RuleEvent, nowMs: number): number | undefined {
    const { time } = this.plan;
    if (time === undefined) return Math.max(nowMs, state.closedMs ?? nowMs);
    const timeMs = this.#checkTime(state, time(event), nowMs);
    if (timeMs === undefined) return undefined;
    // The key time must not go back while a window is open, an event is buffered or an alarm timer is running.
    // Otherwise it restarts at the time of this event. If a device sends hours of old events, their windows then stay
    // open for the rest of those events, instead of closing immediately.
    const dependsOnKeyTime = state.windows.length > 0 || (state.held ?? state.holdsMs) !== undefined;
    state.skewMs = Math.max(timeMs - nowMs, dependsOnKeyTime ? (state.skewMs ?? 0) : -Infinity);
    this.advance(state, nowMs);
    return timeMs;
  }

  /** Validates the timestamp of an event. Returns the time to use for it, or `undefined` if the event is late. */
  #checkTime(state: KeyState, timestampMs: number, nowMs: number): number | undefined {
    // A timestamp that is near the present only when multiplied by 1000 is in seconds.
    if (Math.abs(timestampMs * 1000 - nowMs) < dayMs) {
      throw new ClusterError('handler-failed', 'time gives seconds, and needs milliseconds: multiply it by 1000');
    }
    if (timestampMs > nowMs + skewMsMax) {
      this.#effects.count('future');
      return Math.max(nowMs, newestMs(state));
    }
    // Without a window, any out-of-order event is late, because an old reading would undo a newer one.
    const isLate = timestampMs < ((this.plan.window === undefined ? state.eventMs : state.closedMs) ?? timestampMs);
    if (isClockReset(state, timestampMs) || (isLate && recordLateEvent(state, timestampMs, nowMs))) {
      this.#effects.onClockReset(state.key, timestampMs);
      return Math.max(nowMs, newestMs(state));
    }
    if (isLate) return undefined;
    state.lateRun = undefined;
    return timestampMs;
  }

  /** Sets the variables of an event and evaluates `where`. The event becomes `previous` even if it does not pass. */
  #prepareAndFilter(state: KeyState, event: RuleEvent, timeMs: number): boolean {
    const { keeps, time, window } = this.plan;
    const { key, previous = null, eventMs = timeMs } = state;
    const published = keeps.published ? (state.alarm ?? state.published ?? null) : null;
    const variables = { key, previous, elapsedMs: timeMs - eventMs, published };
    event.variables = variables;
    if (time === undefined || timeMs >= eventMs) {
      if (keeps.previous) state.previous = checkSize('previous', event.value);
      // `eventMs` is the time of the newest event. If the rule has `time` and a window, and needs neither `previous`
      // nor `elapsedMs`, it is set later, when the event leaves the reorder buffer.
      if (keeps.elapsed || (time !== undefined && (window === undefined || keeps.previous))) state.eventMs = timeMs;
    }
    this.#effects.join(event, variables);
    return this.#matches(event);
  }

  #matches(event: RuleEvent): boolean {
    const { where, evaluatedWhere } = this.plan;
    const passes = where === undefined || where(event);
    if (passes === undefined) this.#reportUnknown(event, evaluatedWhere?.(event));
    if (passes !== true) return false;
    this.#effects.count('matched');
    return true;
  }

  /**
   * Adds an event to its windows. With `time`, the event first waits in the reorder buffer, so that the windows get all
   * events in order of event time.
   */
  #addOrBufferEvent(state: KeyState, plan: WindowPlan, event: RuleEvent, timeMs: number): RuleOutcome {
    const { lateMs } = this.plan;
    const { usedMs: nowMs, skewMs = 0 } = state;
    // The buffer is bypassed if the rule does not wait for late events, or if the whole event would have to be buffered
    // and is too large.
    if (lateMs === 0 || (this.#needsOrder && estimateStoredBytes(event.value) > valueBytesMax)) {
      this.#releaseBuffered(state, plan, timeMs, nowMs);
      if (!this.#prepareAndFilter(state, event, timeMs)) return 'filtered';
      const isWindowFull = this.#addToWindows(
        state,
        plan,
        [timeMs, 0, readInputs(plan.aggregates, event), event],
        nowMs,
      );
      return isWindowFull ? this.#emit(state, this.#closeOldestWindow(state, plan, event, nowMs), 'held') : 'held';
    }
    // If expressions depend on the previous event, they can run only in the final order, so the whole event is
    // buffered. Otherwise they run now, and usually only the inputs of the aggregates are buffered.
    if (this.#needsOrder) hold(state, timeMs, undefined, event);
    else if (!this.#prepareAndFilter(state, event, timeMs)) return 'filtered';
    else {
      hold(
        state,
        timeMs,
        readInputs(plan.aggregates, event),
        this.#mustStoreEvent(event) ? toStoredMessage(event) : undefined,
      );
    }
    this.#releaseBuffered(state, plan, nowMs + skewMs - lateMs, nowMs);
    return 'held';
  }

  /** Releases the buffered events up to the key time `untilMs` to their windows. */
  #releaseBuffered(state: KeyState, plan: WindowPlan, untilMs: number, nowMs: number): void {
    for (let buffered = takeHeld(state, untilMs); buffered !== undefined; buffered = takeHeld(state, untilMs)) {
      const [timeMs, , inputs, storedEvent] = buffered;
      try {
        if (inputs === undefined && storedEvent !== undefined) {
          const event = { ...storedEvent, variables: undefined };
          if (!this.#prepareAndFilter(state, event, timeMs)) continue;
          buffered = [timeMs, 0, readInputs(plan.aggregates, event), event];
        }
        if (this.#addToWindows(state, plan, buffered, nowMs)) this.#fireWindow(state, plan, nowMs);
      } catch (error) {
        this.#effects.failed(error, storedEvent ?? keyToMessage(this.plan, state.key));
      }
    }
  }

  /**
   * Adds an event, given as `[timeMs, bytes, inputs, message]`, to its windows. Returns true if the oldest window has
   * now reached `count`, and the caller must close it.
   */
  #addToWindows(state: KeyState, plan: WindowPlan, buffered: HeldEvent, nowMs: number): boolean {
    const { 0: timeMs, 2: inputs = [], 3: event } = buffered;
    if (!addToWindows(plan, state, timeMs, inputs)) this.#effects.count('truncated');
    const isNewest = state.event === undefined || state.skewMs === undefined || timeMs === state.eventMs;
    if (event !== undefined && isNewest && this.#mustStoreEvent(event)) state.event = toStoredMessage(event);
    if (state.windows.length > windowsMax) this.#fireWindow(state, plan, nowMs);
    const full = plan.count === Infinity ? undefined : state.windows.find(({ count }) => count >= plan.count);
    if (full === undefined) return false;
    while (state.windows[0] !== full) this.#fireWindow(state, plan, nowMs);
    full.endMs = timeMs;
    return true;
  }

  /** True if the last event of a window must be stored: expressions use it, or the alarm takes its tenant from it. */
  #mustStoreEvent(event: RuleMessage): boolean {
    return this.plan.keeps.event || (this.#alarm !== undefined && findEventTenant(this.plan, event) !== undefined);
  }

  #windowDueMs(state: KeyState): number {
    const { window, lateMs } = this.plan;
    return window === undefined ? Infinity : this.#nextWindowActivityMs(state, window) + lateMs - (state.skewMs ?? 0);
  }

  /** Returns the key time at which the next window closes or the next buffered event is due. */
  #nextWindowActivityMs(state: KeyState, plan: WindowPlan): number {
    let oldestBufferedMs = oldestHeldMs(state);
    // In a calendar-aligned window, a buffered event has no effect before the window closes, so it needs no timer of
    // its own.
    if (oldestBufferedMs < Infinity && plan.calendar !== undefined && !this.#needsOrder) {
      oldestBufferedMs = plan.calendar.spansAt(oldestBufferedMs)[0]?.endMs ?? oldestBufferedMs;
    }
    const emptyMs = this.#alarm?.needsEmptyWindow(state) === true ? findEmptyEnd(plan, state) : Infinity;
    return Math.min(oldestBufferedMs, state.windows[0]?.endMs ?? Infinity, emptyMs);
  }

  /**
   * Does the next thing that is due: releases buffered events, closes a window, or lets the alarm evaluate an empty
   * window. A window excludes its end, so it closes before an event with exactly that time is released.
   */
  #fireWindowTimer(state: KeyState, plan: WindowPlan, nowMs: number): void {
    const activityMs = this.#nextWindowActivityMs(state, plan);
    const oldestBufferedMs = oldestHeldMs(state);
    if (oldestBufferedMs < activityMs) this.#releaseBuffered(state, plan, activityMs - 1, nowMs);
    else if (state.windows[0]?.endMs === activityMs) this.#fireWindow(state, plan, nowMs);
    else if (oldestBufferedMs === activityMs) this.#releaseBuffered(state, plan, activityMs, nowMs);
    else {
      const empty = createWindow(plan, state.closedMs ?? activityMs, activityMs);
      this.#emitFired(
        state,
        this.#alarm?.evaluateEmpty(state, windowToResults(plan.aggregates, empty), withBounds({}, empty), nowMs),
      );
    }
  }

  #fireWindow(state: KeyState, plan: WindowPlan, nowMs: number): void {
    const last = state.event ?? keyToMessage(this.plan, state.key);
    try {
      this.#emitFired(state, this.#closeOldestWindow(state, plan, last, nowMs));
    } catch (error) {
      this.#effects.failed(error, last);
    }
  }

  /** Closes the oldest window, and returns its output, if any. */
  #closeOldestWindow(state: KeyState, plan: WindowPlan, last: RuleMessage, nowMs: number): KeyOutput | undefined {
    const window = state.windows.shift();
    if (window === undefined) return undefined;
    if (state.windows.length === 0) state.event = undefined;
    state.closedMs = window.endMs;
    const output = windowToResults(plan.aggregates, window);
    const variables = withBounds({ ...last.variables, published: state.published ?? null, ...output }, window);
    const message = { ...last, variables, output };
    if (plan.having?.(message) === false) return undefined;
    if (this.#alarm !== undefined) {
      const result = this.#alarm.evaluate(state, message, window.endMs, nowMs);
      return result === 'unknown' ? undefined : result;
    }
    return this.#select(state, message, nowMs, plan.calendar === undefined ? undefined : window.endMs);
  }

  #fireSchedule(state: KeyState, dueMs: number, nowMs: number): void {
    state.closedMs = nowMs - dueMs > catchUpMs ? nowMs : dueMs;
    state.usedMs = nowMs;
    const event = { ...keyToMessage(this.plan, state.key), value: { timeMs: dueMs } };
    try {
      if (this.#prepareAndFilter(state, event, dueMs)) this.#emitFired(state, this.#select(state, event, dueMs, dueMs));
    } catch (error) {
      this.#effects.failed(error, event);
    }
  }

  /**
   * Applies the `everyMs` throttle and `select`, and assigns the id of the output. `alignedMs` is the end of a calendar
   * window or the time of a schedule. It makes the id the same on any node that computes this output.
   */
  #select(state: KeyState, message: RuleMessage, nowMs: number, alignedMs?: number): KeyOutput | undefined {
    const { name, everyMs, select, keeps } = this.plan;
    // Drop the output if the previous one, which passed at `toldMs`, is too recent.
    if (everyMs !== undefined && nowMs - (state.toldMs ?? -Infinity) < everyMs) return undefined;
    const output = select === undefined ? (message.output ?? message.value) : select(message);
    if (keeps.published) state.published = checkSize('published', output);
    if (everyMs !== undefined) state.toldMs = nowMs;
    if (alignedMs === undefined) state.serial = (state.serial ?? 0) + 1;
    return { ...message, id: `${name}/${state.key}/${alignedMs ?? `${nowMs}-${state.serial}`}`, output };
  }

  #emit(state: KeyState, output: KeyOutput | undefined, outcomeWithoutOutput: RuleOutcome): RuleOutcome {
    if (output === undefined) return outcomeWithoutOutput;
    this.#effects.output(state.key, output, false);
    return 'out';
  }

  /** Emits an output that a timer or a user has caused, as opposed to an event. */
  #emitFired(state: KeyState, output: KeyOutput | undefined): void {
    if (output !== undefined) this.#effects.output(state.key, output, true);
  }
}

function withBounds(fields: Record<string, unknown>, { startMs, endMs }: OpenWindow): Record<string, unknown> {
  return Object.assign(fields, { windowStartMs: startMs, windowEndMs: endMs });
}

function checkSize(name: string, value: unknown): unknown {
  if (estimateStoredBytes(value) <= valueBytesMax) return value;
  throw new ClusterError(
    'too-large',
    `${name} holds plain data of at most ${valueBytesMax} bytes; select a part in a rule before this one`,
  );
}
