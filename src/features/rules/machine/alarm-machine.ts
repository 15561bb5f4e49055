import { ClusterError } from '../../../base/errors.ts';
import { findBusTenant, findTenant } from '../../../base/tenant-names.ts';
import { findReconnectDeadlineMs, reconnectGraceMs } from '../../devices/api/machine/reconnect-grace.ts';
import type { Alarm, AlarmRequest, RuleKeyInfo } from '../api/rule-state.ts';
import type { RuleMessage, RuleValue } from '../api.ts';
import { recoverTrend, updateTrend, withTrend } from './alarm-trend.ts';
import { unsetBeforeMs } from './device-clock.ts';
import { type KeyState, toStoredMessage, valueBytesMax, estimateStoredBytes } from './key-state.ts';
import { keyToMessage, type RuleEffects, type KeyOutput } from './rule-effects.ts';
import type { AlarmPlan, AlarmWait, RulePlan } from './rule-plan.ts';
import { alarmToChangeId, supersedeAlarm } from './superseded-changes.ts';

type Timer = RuleKeyInfo['timers'][number]['kind'];

/**
 * An event with its time. `isHit` is the result of `raise`, or `undefined` if that is unknown because a field is
 * missing.
 */
type EvaluatedEvent = Readonly<{ message: RuleMessage; isHit: boolean | undefined; timeMs: number }>;

/** The timers of an alarm. If two have the same deadline, the one listed first fires first. */
export const alarmTimers: readonly Timer[] = ['for', 'silent', 'clearFor', 'within', 'mute', 'escalate', 'repeat'];

/**
 * State machine for the alarm of one key of a rule, such as one device. `RuleMachine` feeds it events, window results,
 * timers and user requests. All state is in the `KeyState`. A method that changes the alarm returns the change as an
 * output, for which the rule's actions run. For example, this alarm is raised after 30 s above 80, and clears after a
 * minute below 75:
 *
 * ```yaml
 * alarm: { raise: value.t > 80, for: 30s, clear: value.t < 75, clearFor: 1m }
 * ```
 *
 * With `times: 3` and `within: 10m` in place of `for`, `raise` must be true for three events in ten minutes. An event
 * for which it is true is called a *hit*. With `silent: 10m` in place of `raise`, the alarm is raised after ten minutes
 * without an event.
 *
 * A device that its own node has disconnected, as for a restart, gets a grace period to reconnect. The `for` timer runs
 * at least until its end, even in a rule without `for`.
 *
 * States:
 * - Inactive: there is no alarm, or a cleared one.
 * - Active: the alarm repeats and escalates until a user acknowledges it, which sets `alarm.seen`. Its severity can
 *   change. It clears when its cause ends, or on request.
 * - Active and muted, as during maintenance: nothing repeats or escalates. The end of the mute announces the alarm.
 *
 * Invariants:
 * - `atMs` increases with each change of a key, so output ids are unique.
 * - Each change adds the one before it to `state.superseded`.
 * - No action may run for an output that has `muted`.
 * - Deadlines are derived from the state by `dueMs`.
 *
 * `nowMs` is the clock of the node. *Key time* follows the timestamps of the key's events: it is `nowMs + skewMs` in a
 * rule with `time`, and otherwise equals `nowMs`.
 *
 * The timers count from these fields of the state:
 * - `for` and `clearFor` from `holdsMs`, the key time since which their condition has been true.
 * - `silent` from `heardMs`, when the device was last seen.
 * - `repeat` from `toldMs`, the last notification.
 * - `escalate` from `unseenMs`, which is set by the raise.
 * - `within` from the last hit.
 *
 * A timer has no event of its own, so its output is based on `state.cause`, the last relevant message.
 */
export class AlarmMachine {
  readonly #rule: RulePlan;
  readonly #plan: AlarmPlan;
  readonly #effects: RuleEffects;

  constructor(rule: RulePlan, plan: AlarmPlan, effects: RuleEffects) {
    this.#rule = rule;
    this.#plan = plan;
    this.#effects = effects;
  }

  /**
   * Evaluates an event or the result of a window, whose key time is `timeMs`. Returns `unknown` if the conditions have
   * no result for it.
   */
  evaluate(state: KeyState, message: RuleMessage, timeMs: number, nowMs: number): KeyOutput | 'unknown' | undefined {
    const { raise, times, silentMs } = this.#plan;
    const { alarm } = state;
    state.isQuiet = false;
    if (silentMs !== undefined) {
      if (this.#isNoSignOfLife(state, message)) return undefined;
      // Record the sign of life first: the device is not silent, even if the `silent` expression throws.
      if (state.waitMs !== undefined) state.heardMs = nowMs;
      computeWait(state, silentMs, message);
      state.heardMs = nowMs;
    }
    const isHit = raise === undefined ? false : raise(message);
    if (isHit === true && times !== undefined) {
      const recent = (state.hits ?? []).filter((hitMs) => hitMs > timeMs - times.withinMs);
      state.hits = [...recent, timeMs].slice(-times.count);
    }
    if (isHit === true || silentMs !== undefined) state.cause = toStoredMessage(message);
    const evaluated = { message, isHit, timeMs };
    if (alarm?.active !== true) return this.#evaluateInactive(state, evaluated, nowMs);
    this.#updateTrend(state, alarm, evaluated);
    return this.#evaluateActive(state, alarm, evaluated, nowMs);
  }

  #updateTrend(state: KeyState, alarm: Alarm, event: Omit<EvaluatedEvent, 'timeMs'>): void {
    const { window, hasOwnKeys } = this.#rule;
    if (alarm.readings === undefined || findEventTenant(this.#rule, event.message) !== alarm.tenant) return;
    if (state.trend?.raisedMs !== alarm.raisedMs) {
      // Without its trend, an alarm does not say which aggregate or which of several devices its readings came from.
      if (window !== undefined || !hasOwnKeys) return;
      state.trend = recoverTrend(alarm, event.message.topic);
    }
    state.trend = updateTrend(state.trend, alarm, event, this.#plan.readTracked);
  }

  /**
   * Called for an event that was ignored because it is missing a field. Returns whether it would have affected the
   * alarm or its `for` timer under the option `ifMissing: evaluate`, which evaluates such events where possible.
   * Returns `undefined` if the conditions would have no result then either.
   */
  wouldAffectAlarm({ alarm, holdsMs }: KeyState, message: RuleMessage): boolean | undefined {
    const { raise, clear } = this.#plan.evaluated;
    const isActive = alarm?.active === true;
    if (isActive && clear !== undefined) return clear(message);
    const isHit = raise?.(message);
    if (isHit === undefined) return undefined;
    return isActive ? this.#shouldClear(message, isHit) : isHit || holdsMs !== undefined;
  }

  #evaluateInactive(
    state: KeyState,
    { message, isHit, timeMs }: EvaluatedEvent,
    nowMs: number,
  ): KeyOutput | 'unknown' | undefined {
    if (isHit === undefined) return 'unknown';
    const shouldRaise = this.#shouldRaise(state, isHit ? message : undefined, timeMs);
    return shouldRaise ? this.#raise(state, message, nowMs) : undefined;
  }

  #evaluateActive(
    state: KeyState,
    alarm: Alarm,
    { message, isHit, timeMs }: EvaluatedEvent,
    nowMs: number,
  ): KeyOutput | 'unknown' | undefined {
    const shouldClear = this.#shouldClear(message, isHit);
    if (shouldClear === true) {
      if (this.#waitsToClear(state, message, timeMs)) return undefined;
      return this.#clear(state, this.#updateFromEvent(alarm, message), message, this.#toChangeTimeMs(state, nowMs));
    }
    if (shouldClear === false || isHit === true) state.holdsMs = undefined;
    if (isHit !== undefined) return this.#evaluateSeverity(state, alarm, message, nowMs);
    return shouldClear === undefined ? 'unknown' : undefined;
  }

  /**
   * True if an empty window could clear the alarm or cancel the `for` wait. With `times` and no `clear`, the `within`
   * timer clears the alarm instead.
   */
  needsEmptyWindow({ alarm, holdsMs, isQuiet }: KeyState): boolean {
    const { times, clear } = this.#plan;
    return !isQuiet && (alarm?.active === true ? times === undefined || clear !== undefined : holdsMs !== undefined);
  }

  /**
   * Evaluates the first window without events. An active alarm clears unless the conditions say that it stays. An empty
   * window never raises an alarm. If the alarm stays as it is, `isQuiet` is set, because further empty windows would
   * give the same result. `bounds` has the variables for the start and the end of the window.
   */
  evaluateEmpty(
    state: KeyState,
    results: Record<string, unknown>,
    bounds: object,
    nowMs: number,
  ): KeyOutput | undefined {
    const { alarm } = state;
    const { raise, clear } = this.#plan;
    const cause = this.#causeOf(state);
    const withResults = (fields: object): RuleMessage => ({
      ...cause,
      variables: { ...cause.variables, ...bounds, ...fields },
      output: results,
    });
    const empty = withResults(results);
    if (alarm?.active === true) {
      this.#updateTrend(state, alarm, { message: empty, isHit: evaluatesTo(raise, empty, true) });
    }
    // The `for` timer is cancelled only if `raise` is definitely false. A condition on an average has no result for an
    // empty window, and the device may simply report less often than once per window.
    if (alarm?.active !== true) state.isQuiet = !evaluatesTo(raise, empty, false);
    else state.isQuiet = clear === undefined ? evaluatesTo(raise, empty, true) : evaluatesTo(clear, empty, false);
    if (state.isQuiet) return undefined;
    if (alarm?.active !== true) {
      state.holdsMs = undefined;
      return undefined;
    }
    // Omit null results, so that the variables keep their last values and an action that uses an average does not fail.
    const message = withResults(Object.fromEntries(Object.entries(results).filter(([, result]) => result !== null)));
    if (this.#plan.clearForMs !== undefined) {
      state.isQuiet = true;
      state.holdsMs ??= nowMs + (state.skewMs ?? 0) - this.#rule.lateMs;
      state.cause = toStoredMessage(message);
      return undefined;
    }
    return this.#clear(state, this.#updateFromEvent(alarm, message), message, this.#toChangeTimeMs(state, nowMs));
  }

  /** Returns the deadline of a timer on the clock of the node, or `Infinity` if the timer is not running. */
  dueMs(state: KeyState, timer: Timer): number {
    const { clearForMs, silentMs, times, clear } = this.#plan;
    // Converts a key time to the node's clock, and adds the time that the rule waits for late events.
    const lagMs = this.#rule.lateMs - (state.skewMs ?? 0);
    if (state.alarm?.active !== true) {
      const sinceMs = (state.holdsMs ?? Infinity) + lagMs;
      if (timer === 'for') return this.#raiseDueMs(state, sinceMs, this.#findRaiseWait(state));
      return timer === 'silent' ? this.#raiseDueMs(state, state.heardMs ?? Infinity, silentMs) : Infinity;
    }
    if (timer === 'clearFor') return endOfWait(state, state.holdsMs, clearForMs) + lagMs;
    if (timer === 'within' && clear === undefined) return endOf(state.hits?.at(-1), times?.withinMs) + lagMs;
    return this.#notifyDueMs(state, state.alarm, timer);
  }

  /** The length of the `for` timer: that option, or the rest of the device's grace period if that is longer. */
  #findRaiseWait(state: KeyState): AlarmWait | undefined {
    const { forMs } = this.#plan;
    const graceMs = state.holdsMs === undefined ? 0 : findGraceMs(this.#rule, state.cause, state.holdsMs);
    if (graceMs === 0) return forMs;
    return Math.max(graceMs, (typeof forMs === 'function' ? state.waitMs : forMs) ?? 0);
  }

  /**
   * Deadline of the `for` or `silent` timer. A message from the device could stop these timers, but the device cannot
   * send one while the cluster is down. The deadline is therefore extended by the downtime.
   */
  #raiseDueMs(state: KeyState, sinceMs: number, wait: AlarmWait | undefined): number {
    const dueMs = endOfWait(state, sinceMs, wait);
    if (dueMs === Infinity || !this.#rule.isOfDevices) return dueMs;
    return this.#effects.extendWait?.(dueMs, dueMs - sinceMs, state) ?? dueMs;
  }

  /**
   * Returns the earliest deadline of all timers. This runs for every event, so it has a fast path for keys without an
   * active alarm.
   */
  firstDueMs(state: KeyState): number {
    if (state.alarm?.active !== true) {
      const hasTimers = (state.holdsMs ?? this.#plan.silentMs) !== undefined;
      return hasTimers ? Math.min(this.dueMs(state, 'for'), this.dueMs(state, 'silent')) : Infinity;
    }
    let dueMs = Infinity;
    for (const timer of alarmTimers) dueMs = Math.min(dueMs, this.dueMs(state, timer));
    return dueMs;
  }

  /** Deadline of the timers that notify people of an active alarm: `mute`, `escalate` and `repeat`. */
  #notifyDueMs(state: KeyState, { muted, seen, escalation = 0, raisedMs }: Alarm, timer: Timer): number {
    if (muted !== undefined) return timer === 'mute' ? this.#findMuteEnd(state, muted) : Infinity;
    if (seen) return Infinity;
    if (timer === 'escalate') return endOf(state.unseenMs ?? raisedMs, this.#plan.escalateMs[escalation]);
    return timer === 'repeat' ? endOf(state.toldMs, this.#plan.repeatMs) : Infinity;
  }

  /**
   * Returns the alarm as it appears in a list. The start of a mute does not update any key, so the current mute is
   * looked up here.
   */
  show(state: KeyState, nowMs: number): Alarm | undefined {
    const alarm = state.alarm && withTrend(state.alarm, state.trend);
    const muted = alarm?.active === true ? this.#effects.findMute?.(state, nowMs) : undefined;
    return alarm && muted ? { ...alarm, muted } : alarm;
  }

  /** Fires the timer that was due at `dueMs`. */
  fire(state: KeyState, dueMs: number, nowMs: number): KeyOutput | undefined {
    const { alarm } = state;
    const { repeatMs = 1 } = this.#plan;
    const message = this.#causeOf(state);
    if (this.#computeMissingWait(state, message)) return undefined;
    if (alarm?.active !== true) return this.#raise(state, message, dueMs, nowMs);
    if (this.dueMs(state, 'clearFor') === dueMs) {
      return this.#clear(state, this.#updateFromEvent(alarm, message), message, this.#toChangeTimeMs(state, dueMs));
    }
    if (this.dueMs(state, 'within') === dueMs) {
      return this.#clear(state, alarm, message, this.#toChangeTimeMs(state, dueMs));
    }
    const muted = this.#effects.findMute?.(state, nowMs);
    if (muted !== undefined) {
      state.alarm = { ...alarm, muted };
      return undefined;
    }
    if (alarm.muted !== undefined) return this.#endMute(state, alarm, message, nowMs);
    if (this.dueMs(state, 'escalate') === dueMs) {
      const escalation = (alarm.escalation ?? 0) + 1;
      // The escalation replaces a reminder that is due at the same time.
      if (this.dueMs(state, 'repeat') === dueMs) state.toldMs = dueMs;
      return recordChange(state, { ...alarm, change: 'escalated', escalation }, message, dueMs);
    }
    // After a long outage, one reminder replaces all the missed ones.
    const untilMs = Math.min(nowMs, this.dueMs(state, 'within'));
    state.toldMs = untilMs - ((untilMs - dueMs) % repeatMs);
    return recordChange(state, { ...alarm, change: 'repeated' }, message, state.toldMs);
  }

  /** Acknowledges or clears the alarm on behalf of a user. Idempotent. Throws `not-found`. */
  request(
    state: KeyState,
    action: 'acknowledge' | 'clear',
    request: AlarmRequest,
    nowMs: number,
  ): KeyOutput | undefined {
    const { alarm } = state;
    const { id, by, note } = request;
    if (alarm === undefined || (id !== undefined && id !== alarm.id)) {
      throw new ClusterError('not-found', `rule ${request.rule} has no alarm ${id ?? `for the key ${state.key}`}`);
    }
    if (action === 'clear' ? !alarm.active : alarm.seen) return undefined;
    const attributed = { ...alarm, ...(by === undefined ? {} : { by }), ...(note === undefined ? {} : { note }) };
    const message = this.#causeOf(state);
    if (action === 'acknowledge') {
      return changeBypassingMute(state, { ...attributed, change: 'seen', seen: true }, message, nowMs);
    }
    // Stop the silence timer: a device that was taken out of service is not monitored until it sends again.
    state.heardMs = undefined;
    return this.#clear(state, by === undefined ? attributed : { ...attributed, clearedBy: by }, message, nowMs);
  }

  /**
   * Emits `cleared` for each alarm in `state.ended`, which a merge after a partition or a change of the rule has ended.
   * An active alarm is then repeated last, for receivers that track only one alarm per key.
   */
  announceEnded(state: KeyState, nowMs: number): KeyOutput[] {
    const { alarm, ended = [] } = state;
    const message = this.#causeOf(state);
    state.ended = undefined;
    const outputs = ended.map((one) =>
      toOutput(bypassMute({ ...one, change: 'cleared', active: false, atMs: nowMs }), message),
    );
    if (alarm?.active === true) {
      outputs.push(changeBypassingMute(state, { ...alarm, change: 'repeated' }, message, nowMs));
    }
    return outputs;
  }

  /**
   * Returns the timestamp for a change that events have caused. Usually it is `nowMs`. If the key time lags far behind,
   * the device is sending buffered events, and the change gets the time at which they happened. That requires a
   * plausible date: a device time before `unsetBeforeMs` means that its clock is not set.
   */
  #toChangeTimeMs({ skewMs = 0 }: KeyState, nowMs: number): number {
    const isBacklog = skewMs < -this.#rule.lateMs && this.#plan.silentMs === undefined;
    return isBacklog && nowMs + skewMs >= unsetBeforeMs ? Math.round(nowMs + skewMs) : nowMs;
  }

  /**
   * True if a message does not end the silence, because a node published it about the device, such as `offline`. Such a
   * message can still start the first silence of a key, or satisfy `clear`.
   */
  #isNoSignOfLife({ heardMs, alarm }: KeyState, message: RuleMessage): boolean {
    const { isSignOfLife, clear } = this.#plan;
    if ((heardMs ?? alarm) === undefined || isSignOfLife(message.topic)) return false;
    return alarm?.active !== true || clear?.(message) !== true;
  }

  #shouldClear(message: RuleMessage, isHit: boolean | undefined): boolean | undefined {
    const { clear, times } = this.#plan;
    if (clear !== undefined) return clear(message);
    return isHit === undefined ? undefined : !isHit && times === undefined;
  }

  #waitsToClear(state: KeyState, message: RuleMessage, timeMs: number): boolean {
    const { clearForMs } = this.#plan;
    if (clearForMs === undefined) return false;
    computeWait(state, clearForMs, message);
    state.holdsMs ??= timeMs;
    state.cause = toStoredMessage(message);
    return timeMs < endOfWait(state, state.holdsMs, clearForMs);
  }

  /**
   * Handles a wait whose length comes from an expression, but which started without an event to compute it from: for a
   * key that only a lookup table lists, or under an earlier version of the rule. Computes the length now, or cancels
   * the wait if that fails. Returns false for any other wait.
   */
  #computeMissingWait(state: KeyState, message: RuleMessage): boolean {
    const { forMs, clearForMs, silentMs } = this.#plan;
    const [wait, sinceMs] =
      state.alarm?.active === true ? [clearForMs, state.holdsMs] : [forMs ?? silentMs, state.holdsMs ?? state.heardMs];
    if (typeof wait !== 'function' || sinceMs === undefined || state.waitMs !== undefined) return false;
    state.waitMs = this.#tryEvaluate(wait, message);
    if (state.waitMs === undefined) state.holdsMs = state.heardMs = undefined;
    return true;
  }

  /**
   * Updates the `for` wait, and returns true if the alarm must be raised now. `hit` is the event if `raise` is true for
   * it.
   */
  #shouldRaise(state: KeyState, hit: RuleMessage | undefined, timeMs: number): boolean {
    const { forMs, times } = this.#plan;
    if ((forMs ?? state.holdsMs) !== undefined || findGraceMs(this.#rule, hit, timeMs) > 0) {
      return this.#updateRaiseWait(state, hit, timeMs);
    }
    return hit !== undefined && (state.hits?.length ?? 1) >= (times?.count ?? 1);
  }

  /** Starts, continues or cancels the `for` timer. Returns true if it has expired. */
  #updateRaiseWait(state: KeyState, hit: RuleMessage | undefined, timeMs: number): boolean {
    const isHit = hit !== undefined;
    if (isHit) computeWait(state, this.#plan.forMs ?? 0, hit);
    else state.waitMs = undefined;
    state.holdsMs = isHit ? (state.holdsMs ?? timeMs) : undefined;
    if (!isHit && state.alarm === undefined) state.cause = undefined;
    return timeMs >= endOfWait(state, state.holdsMs, this.#findRaiseWait(state) ?? 0);
  }

  #evaluateSeverity(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput | undefined {
    const severity = this.#plan.severity(message, alarm.severity);
    if (severity === alarm.severity) return undefined;
    const muted = alarm.muted ?? this.#effects.findMute?.(state, nowMs);
    const changed = { ...alarm, change: 'severity', severity, ...(muted && { muted }) } as const;
    return recordChange(state, this.#updateFromEvent(changed, message), message, this.#toChangeTimeMs(state, nowMs));
  }

  /** Returns when the mute ends, or 0 (due immediately) if it was ended early or no longer matches the device. */
  #findMuteEnd(state: KeyState, { id, untilMs }: NonNullable<Alarm['muted']>): number {
    return this.#effects.findMute?.(state, untilMs - 1, id) === undefined ? 0 : untilMs;
  }

  /**
   * Announces the change that the mute suppressed. The delay of the next escalation restarts, because nobody was
   * notified during the mute.
   */
  #endMute(state: KeyState, mutedAlarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
    const { muted: _ended, unannounced, ...alarm } = mutedAlarm;
    const { escalateMs } = this.#plan;
    state.toldMs = nowMs;
    if (escalateMs.length > 0) state.unseenMs = nowMs - (escalateMs[(alarm.escalation ?? 0) - 1] ?? 0);
    const changeKind = alarm.seen ? 'severity' : 'repeated';
    return recordChange(state, { ...alarm, change: unannounced === true ? 'raised' : changeKind }, message, nowMs);
  }

  /**
   * Raises the alarm. A timer that fires late passes its deadline as `nowMs`, but mutes are checked at the current
   * time, `presentMs`.
   */
  #raise(state: KeyState, message: RuleMessage, nowMs: number, presentMs: number = nowMs): KeyOutput {
    const { key } = state;
    const rule = this.#rule.name;
    const atMs = nextChangeMs(state, this.#toChangeTimeMs(state, nowMs));
    const severity = this.#tryEvaluate(this.#plan.severity, message) ?? 'warning';
    const id = `${rule}/${key}/${atMs}`;
    const { tracked, ...explanation } = this.#explain(state, message) ?? {};
    const topic = this.#rule.window === undefined ? message.topic : undefined;
    state.trend = tracked && { raisedMs: atMs, topic, values: tracked };
    state.holdsMs = undefined;
    state.waitMs = undefined;
    state.isQuiet = false;
    state.toldMs = nowMs;
    state.unseenMs = this.#plan.escalateMs.length > 0 ? nowMs : undefined;
    supersedeAlarm(state);
    state.alarm = this.#withEventFields(
      { id, rule, key, change: 'raised', active: true, seen: false, severity, raisedMs: atMs, atMs, ...explanation },
      message,
    );
    const muted = this.#effects.findMute?.(state, presentMs);
    if (muted !== undefined) state.alarm = { ...state.alarm, muted, unannounced: true };
    return toOutput(state.alarm, message);
  }

  #explain(state: KeyState, message: RuleMessage): ReturnType<AlarmPlan['explain']> | undefined {
    const { forMs, silentMs, explain } = this.#plan;
    const wait = forMs ?? silentMs;
    const ownWaitMs = typeof wait === 'function' ? state.waitMs : wait;
    const hadGrace = state.holdsMs !== undefined && findGraceMs(this.#rule, message, state.holdsMs) > 0;
    const waitMs = hadGrace ? Math.max(ownWaitMs ?? 0, reconnectGraceMs) : ownWaitMs;
    const { findModel } = this.#effects;
    return this.#tryEvaluate(() => explain({ rule: this.#rule.name, message, waitMs, findModel }), message);
  }

  #clear(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
    state.hits = undefined;
    state.holdsMs = undefined;
    state.unseenMs = undefined;
    const final = withTrend(alarm, state.trend);
    state.trend = undefined;
    return recordChange(state, bypassMute({ ...final, change: 'cleared', active: false }), message, nowMs);
  }

  #causeOf(state: KeyState): RuleMessage {
    if (state.cause !== undefined) return state.cause;
    const message = keyToMessage(this.#rule, state.key);
    this.#tryEvaluate(() => this.#effects.join(message, message.variables ?? {}), message);
    return message;
  }

  /**
   * Updates the alarm from an event. Several devices can share one key, so the event may be from another device or
   * tenant than the one that raised the alarm. `reason` and `readings` are then dropped. They describe the earlier
   * device, so they would blame the wrong one, and be shown to accounts that may see only the new one.
   */
  #updateFromEvent(before: Alarm, message: RuleMessage): Alarm {
    const alarm = this.#withEventFields(before, message);
    if (alarm.tenant === before.tenant && (before.device ?? alarm.device) === alarm.device) return alarm;
    const { reason: _reason, readings: _readings, ...bare } = alarm;
    return bare;
  }

  /**
   * Sets `value`, `tenant` and `device` from an event. A rule of the operator can get the events of tenants. The device
   * names in such an event are unique only within its tenant, so the alarm records that tenant.
   */
  #withEventFields({ tenant: _tenant, device: _device, ...alarm }: Omit<Alarm, 'value'>, message: RuleMessage): Alarm {
    const [value, tenant] = [this.#valueOf(message), findEventTenant(this.#rule, message)];
    if (tenant !== undefined) return this.#withDevice({ ...alarm, value, tenant }, undefined);
    // A window may contain events of several devices, so its last event does not identify the device.
    return this.#withDevice({ ...alarm, value }, this.#rule.window === undefined ? message : undefined);
  }

  #withDevice(alarm: Alarm, cause: RuleMessage | undefined): Alarm {
    const device = alarm.device === undefined ? this.#effects.findDevice?.(alarm, cause) : undefined;
    return device === undefined ? alarm : { ...alarm, device };
  }

  #valueOf(message: RuleMessage): unknown {
    const { select, window } = this.#rule;
    const plain = window === undefined ? message.value : message.output;
    const value = select === undefined ? plain : this.#tryEvaluate(select, message);
    return estimateStoredBytes(value) > valueBytesMax ? null : (value ?? null);
  }

  /**
   * Evaluates an expression that only describes the alarm. A failure is reported but not thrown, so that it cannot lose
   * the alarm.
   */
  #tryEvaluate<T>(compute: RuleValue<T>, message: RuleMessage): T | undefined {
    try {
      return compute(message);
    } catch (error) {
      this.#effects.failed(error, message);
      return undefined;
    }
  }
}

/**
 * Returns the tenant that an event comes from, for `Alarm.tenant`. Only a rule of the operator needs that. A tenant's
 * own rule sees no other events than those of its tenant, so the result is then `undefined`.
 */
export function findEventTenant({ name }: RulePlan, { topic }: RuleMessage): string | undefined {
  return findTenant(name) === undefined ? findBusTenant(topic) : undefined;
}

/**
 * Returns how long after `fromMs` an event may not raise the alarm yet, because it says that a node has disconnected
 * its device, which is expected back. That is 0 for any other event, and for an alarm that counts events.
 */
export function findGraceMs(
  { isOfDevices, alarm, window }: RulePlan,
  hit: RuleMessage | undefined,
  fromMs: number,
): number {
  if (!isOfDevices || alarm?.raise === undefined || (alarm.times ?? window) !== undefined) return 0;
  const deadlineMs = findReconnectDeadlineMs(hit?.value) ?? fromMs;
  // The deadline comes from the clock of another node, which may be ahead.
  return Math.min(Math.max(0, deadlineMs - fromMs), reconnectGraceMs);
}

/**
 * True if a condition evaluates to `result`. Errors are ignored: a condition may need the average of an empty window,
 * and that is not a mistake in the rule.
 */
function evaluatesTo(condition: AlarmPlan['raise'], message: RuleMessage, result: boolean): boolean {
  try {
    return condition?.(message) === result;
  } catch {
    return false;
  }
}

/** Stores the length of a wait in `state.waitMs`, if an expression defines it. */
function computeWait(state: KeyState, wait: AlarmWait, message: RuleMessage): void {
  state.waitMs = typeof wait === 'number' ? undefined : wait(message);
}

/**
 * Returns the deadline of a wait. A wait whose length is not computed yet is due immediately, see
 * `#computeMissingWait`.
 */
function endOfWait({ waitMs = 0 }: KeyState, sinceMs: number | undefined, wait: AlarmWait | undefined): number {
  return endOf(sinceMs, typeof wait === 'function' ? waitMs : wait);
}

function endOf(sinceMs = Infinity, durationMs = Infinity): number {
  return sinceMs + durationMs;
}

/**
 * Returns the timestamp for the next change. Timestamps of a key strictly increase, so that the ids of its changes
 * differ.
 */
function nextChangeMs({ alarm }: KeyState, nowMs: number): number {
  return alarm === undefined ? nowMs : Math.max(nowMs, alarm.atMs + 1);
}

function recordChange(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
  supersedeAlarm(state);
  state.alarm = { ...alarm, atMs: nextChangeMs(state, nowMs) };
  return toOutput(withTrend(state.alarm, state.trend), message);
}

/**
 * Removes `muted` if the alarm has been announced: people who were notified of it also learn during a mute that it is
 * acknowledged or cleared.
 */
function bypassMute(alarm: Alarm): Alarm {
  if (alarm.muted === undefined || alarm.unannounced === true) return alarm;
  const { muted: _passed, ...unmuted } = alarm;
  return unmuted;
}

/** Records a change that is announced despite a mute. The stored alarm stays muted. */
function changeBypassingMute(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
  supersedeAlarm(state);
  state.alarm = { ...alarm, atMs: nextChangeMs(state, nowMs) };
  return toOutput(bypassMute(withTrend(state.alarm, state.trend)), message);
}

function toOutput(alarm: Alarm, message: RuleMessage): KeyOutput {
  const id = alarmToChangeId(alarm);
  return { ...message, variables: { ...message.variables, alarm }, id, output: alarm };
}
