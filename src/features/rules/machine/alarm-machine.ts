import { ClusterError } from '../../../base/errors.js';
import { findBusTenant, findTenant } from '../../../base/tenant-names.js';
import type { Alarm, AlarmRequest, RuleKeyInfo } from '../api/rule-state.js';
import type { RuleMessage, RuleValue } from '../api.js';
import { unsetBeforeMs } from './device-clock.js';
import { type KeyState, toKept, valueBytesMax, weigh } from './key-state.js';
import { keyToMessage, type RuleEffects, type KeyOutput } from './rule-effects.js';
import type { AlarmPlan, AlarmWait, RulePlan } from './rule-plan.js';

type Timer = RuleKeyInfo['timers'][number]['kind'];

/** An event with its key time, and what `raise` gives for it. */
type Judged = Readonly<{ message: RuleMessage; isHit: boolean | undefined; timeMs: number }>;

/** The timers of an alarm. Of two with the same deadline the earlier one in this list goes first. */
export const alarmTimers: readonly Timer[] = ['for', 'silent', 'clearFor', 'within', 'mute', 'escalate', 'repeat'];

/** Raises, repeats, escalates and clears the alarm of a key. Each method returns the change, if there is one. No action may run for a change with `muted`. */
export class AlarmMachine {
  readonly #rule: RulePlan;
  readonly #plan: AlarmPlan;
  readonly #effects: RuleEffects;

  constructor(rule: RulePlan, plan: AlarmPlan, effects: RuleEffects) {
    this.#rule = rule;
    this.#plan = plan;
    this.#effects = effects;
  }

  /** Takes an event, or the result of a window. `timeMs` is its key time. `unknown`: it says nothing about the alarm. */
  judge(state: KeyState, message: RuleMessage, timeMs: number, nowMs: number): KeyOutput | 'unknown' | undefined {
    const { raise, times, silentMs } = this.#plan;
    const { alarm } = state;
    state.isQuiet = false;
    if (silentMs !== undefined) {
      if (this.#leavesSilence(state, message)) return undefined;
      // The device is not silent, even if the expression fails.
      if (state.waitMs !== undefined) state.heardMs = nowMs;
      measure(state, silentMs, message);
      state.heardMs = nowMs;
    }
    const isHit = raise === undefined ? false : raise(message);
    if (isHit === true && times !== undefined) {
      const recent = (state.hits ?? []).filter((hitMs) => hitMs > timeMs - times.withinMs);
      state.hits = [...recent, timeMs].slice(-times.count);
    }
    if (isHit === true || silentMs !== undefined) state.cause = toKept(message);
    const judged = { message, isHit, timeMs };
    if (alarm?.active !== true) return this.#judgeInactive(state, judged, nowMs);
    return this.#judgeActive(state, alarm, judged, nowMs);
  }

  /** Whether an `unknown` event would move the alarm or its wait with `ifMissing: evaluate`; `undefined` if it would stay unknown. */
  wouldCount({ alarm, holdsMs }: KeyState, message: RuleMessage): boolean | undefined {
    const { raise, clear } = this.#plan.evaluated;
    const isActive = alarm?.active === true;
    if (isActive && clear !== undefined) return clear(message);
    const isHit = raise?.(message);
    if (isHit === undefined) return undefined;
    return isActive ? this.#isOver(message, isHit) : isHit || holdsMs !== undefined;
  }

  #judgeInactive(
    state: KeyState,
    { message, isHit, timeMs }: Judged,
    nowMs: number,
  ): KeyOutput | 'unknown' | undefined {
    if (isHit === undefined) return 'unknown';
    const isRaised = this.#isRaised(state, isHit ? message : undefined, timeMs);
    return isRaised ? this.#raise(state, message, nowMs) : undefined;
  }

  #judgeActive(
    state: KeyState,
    alarm: Alarm,
    { message, isHit, timeMs }: Judged,
    nowMs: number,
  ): KeyOutput | 'unknown' | undefined {
    const isOver = this.#isOver(message, isHit);
    if (isOver === true) {
      if (this.#waitsToClear(state, message, timeMs)) return undefined;
      return this.#clear(state, this.#withValue(alarm, message), message, this.#toEventMs(state, nowMs));
    }
    if (isOver === false || isHit === true) state.holdsMs = undefined;
    if (isHit !== undefined) return this.#judgeSeverity(state, alarm, message, nowMs);
    return isOver === undefined ? 'unknown' : undefined;
  }

  /** True if a window without events could end the alarm, or the wait of `for`. With `times`, the end of `within` does that. */
  awaitsWindow({ alarm, holdsMs, isQuiet }: KeyState): boolean {
    const { times, clear } = this.#plan;
    return !isQuiet && (alarm?.active === true ? times === undefined || clear !== undefined : holdsMs !== undefined);
  }

  /** Takes the results of the first window without events. The alarm ends unless they say that it stays; it never begins. */
  judgeEmpty(state: KeyState, results: Record<string, unknown>, bounds: object, nowMs: number): KeyOutput | undefined {
    const { alarm } = state;
    const { raise, clear } = this.#plan;
    const cause = this.#causeOf(state);
    const withResults = (fields: object): RuleMessage => ({
      ...cause,
      variables: { ...cause.variables, ...bounds, ...fields },
      output: results,
    });
    const empty = withResults(results);
    // A missing average does not end the wait of `for`: the device may only report less often than its window ends.
    if (alarm?.active !== true) state.isQuiet = !gives(raise, empty, false);
    else state.isQuiet = clear === undefined ? gives(raise, empty, true) : gives(clear, empty, false);
    if (state.isQuiet) return undefined;
    if (alarm?.active !== true) {
      state.holdsMs = undefined;
      return undefined;
    }
    // An action that names an average must not fail for the lack of one.
    const message = withResults(Object.fromEntries(Object.entries(results).filter(([, result]) => result !== null)));
    if (this.#plan.clearForMs !== undefined) {
      state.isQuiet = true;
      state.holdsMs ??= nowMs + (state.skewMs ?? 0) - this.#rule.lateMs;
      state.cause = toKept(message);
      return undefined;
    }
    return this.#clear(state, this.#withValue(alarm, message), message, this.#toEventMs(state, nowMs));
  }

  /** When a timer ends, by the clock; `Infinity` if it does not run. */
  dueMs(state: KeyState, timer: Timer): number {
    const { forMs, clearForMs, silentMs, times, clear } = this.#plan;
    const lagMs = this.#rule.lateMs - (state.skewMs ?? 0);
    if (state.alarm?.active !== true) {
      if (timer === 'for') return this.#raiseDueMs(state, (state.holdsMs ?? Infinity) + lagMs, forMs);
      return timer === 'silent' ? this.#raiseDueMs(state, state.heardMs ?? Infinity, silentMs) : Infinity;
    }
    if (timer === 'clearFor') return endOfWait(state, state.holdsMs, clearForMs) + lagMs;
    if (timer === 'within' && clear === undefined) return endOf(state.hits?.at(-1), times?.withinMs) + lagMs;
    return this.#callDueMs(state, state.alarm, timer);
  }

  /** A message of the device would stop these timers, so they run only while it can send one. */
  #raiseDueMs(state: KeyState, sinceMs: number, wait: AlarmWait | undefined): number {
    const dueMs = endOfWait(state, sinceMs, wait);
    if (dueMs === Infinity || !this.#rule.isOfDevices) return dueMs;
    return this.#effects.extendWait?.(dueMs, dueMs - sinceMs, state.cause) ?? dueMs;
  }

  /** When the first timer ends. Most keys have no active alarm, and each event asks. */
  firstDueMs(state: KeyState): number {
    if (state.alarm?.active !== true) {
      const hasTimers = (this.#plan.forMs ?? this.#plan.silentMs) !== undefined;
      return hasTimers ? Math.min(this.dueMs(state, 'for'), this.dueMs(state, 'silent')) : Infinity;
    }
    let dueMs = Infinity;
    for (const timer of alarmTimers) dueMs = Math.min(dueMs, this.dueMs(state, timer));
    return dueMs;
  }

  /** The timers of an active alarm that tell people of it. */
  #callDueMs(state: KeyState, { muted, seen, escalation = 0, raisedMs }: Alarm, timer: Timer): number {
    if (muted !== undefined) return timer === 'mute' ? this.#findMuteEnd(state, muted) : Infinity;
    if (seen) return Infinity;
    if (timer === 'escalate') return endOf(state.unseenMs ?? raisedMs, this.#plan.escalateMs[escalation]);
    return timer === 'repeat' ? endOf(state.toldMs, this.#plan.repeatMs) : Infinity;
  }

  /** The alarm as a list shows it. A mute that begins changes no key, so it is looked up. */
  show(state: KeyState, nowMs: number): Alarm | undefined {
    const { alarm } = state;
    const muted = alarm?.active === true ? this.#effects.findMute?.(state, nowMs) : undefined;
    return alarm && muted ? { ...alarm, muted } : alarm;
  }

  /** Ends the timer that was due at `dueMs`. */
  fire(state: KeyState, dueMs: number, nowMs: number): KeyOutput | undefined {
    const { alarm } = state;
    const { repeatMs = 1 } = this.#plan;
    const message = this.#causeOf(state);
    if (this.#measuresLate(state, message)) return undefined;
    if (alarm?.active !== true) return this.#raise(state, message, dueMs, nowMs);
    if (this.dueMs(state, 'clearFor') === dueMs) {
      return this.#clear(state, this.#withValue(alarm, message), message, this.#toEventMs(state, dueMs));
    }
    if (this.dueMs(state, 'within') === dueMs) return this.#clear(state, alarm, message, this.#toEventMs(state, dueMs));
    const muted = this.#effects.findMute?.(state, nowMs);
    if (muted !== undefined) {
      state.alarm = { ...alarm, muted };
      return undefined;
    }
    if (alarm.muted !== undefined) return this.#endMute(state, alarm, message, nowMs);
    if (this.dueMs(state, 'escalate') === dueMs) {
      const escalation = (alarm.escalation ?? 0) + 1;
      // The escalation stands for a reminder of the same moment.
      if (this.dueMs(state, 'repeat') === dueMs) state.toldMs = dueMs;
      return change(state, { ...alarm, change: 'escalated', escalation }, message, dueMs);
    }
    // After a long outage one repetition stands for all that were missed.
    const untilMs = Math.min(nowMs, this.dueMs(state, 'within'));
    state.toldMs = untilMs - ((untilMs - dueMs) % repeatMs);
    return change(state, { ...alarm, change: 'repeated' }, message, state.toldMs);
  }

  /** Throws `not-found`. A second request changes nothing. */
  request(state: KeyState, wish: 'acknowledge' | 'clear', request: AlarmRequest, nowMs: number): KeyOutput | undefined {
    const { alarm } = state;
    const { id, by, note } = request;
    if (alarm === undefined || (id !== undefined && id !== alarm.id)) {
      throw new ClusterError('not-found', `rule ${request.rule} has no alarm ${id ?? `for the key ${state.key}`}`);
    }
    if (wish === 'clear' ? !alarm.active : alarm.seen) return undefined;
    const signed = { ...alarm, ...(by === undefined ? {} : { by }), ...(note === undefined ? {} : { note }) };
    const message = this.#causeOf(state);
    if (wish === 'acknowledge') return answer(state, { ...signed, change: 'seen', seen: true }, message, nowMs);
    // A device that was taken away is not watched until it speaks again.
    state.heardMs = undefined;
    return this.#clear(state, signed, message, nowMs);
  }

  /** Announces the end of `state.ended`. The alarm that stays comes last, for receivers that remember one alarm for each key. */
  announceEnded(state: KeyState, nowMs: number): KeyOutput[] {
    const { alarm, ended = [] } = state;
    const message = this.#causeOf(state);
    state.ended = undefined;
    const outputs = ended.map((one) =>
      toOutput(toAnswer({ ...one, change: 'cleared', active: false, atMs: nowMs }), message),
    );
    if (alarm?.active === true) outputs.push(answer(state, { ...alarm, change: 'repeated' }, message, nowMs));
    return outputs;
  }

  /** When a change that events have caused counts. In a backlog that is the time of the device, if its clock has a real date. */
  #toEventMs({ skewMs = 0 }: KeyState, nowMs: number): number {
    const isBacklog = skewMs < -this.#rule.lateMs && this.#plan.silentMs === undefined;
    return isBacklog && nowMs + skewMs >= unsetBeforeMs ? Math.round(nowMs + skewMs) : nowMs;
  }

  #leavesSilence({ heardMs, alarm }: KeyState, message: RuleMessage): boolean {
    const { isSignOfLife, clear } = this.#plan;
    if ((heardMs ?? alarm) === undefined || isSignOfLife(message.topic)) return false;
    return alarm?.active !== true || clear?.(message) !== true;
  }

  #isOver(message: RuleMessage, isHit: boolean | undefined): boolean | undefined {
    const { clear, times } = this.#plan;
    if (clear !== undefined) return clear(message);
    return isHit === undefined ? undefined : !isHit && times === undefined;
  }

  #waitsToClear(state: KeyState, message: RuleMessage, timeMs: number): boolean {
    const { clearForMs } = this.#plan;
    if (clearForMs === undefined) return false;
    measure(state, clearForMs, message);
    state.holdsMs ??= timeMs;
    state.cause = toKept(message);
    return timeMs < endOfWait(state, state.holdsMs, clearForMs);
  }

  /** True for a wait that began without its length: for a row of a table, or under an earlier version of the rule. It gets one now, or ends. */
  #measuresLate(state: KeyState, message: RuleMessage): boolean {
    const { forMs, clearForMs, silentMs } = this.#plan;
    const [wait, sinceMs] =
      state.alarm?.active === true ? [clearForMs, state.holdsMs] : [forMs ?? silentMs, state.holdsMs ?? state.heardMs];
    if (typeof wait !== 'function' || sinceMs === undefined || state.waitMs !== undefined) return false;
    state.waitMs = this.#attempt(wait, message);
    if (state.waitMs === undefined) state.holdsMs = state.heardMs = undefined;
    return true;
  }

  /** `hit` is the event, if `raise` is true for it. */
  #isRaised(state: KeyState, hit: RuleMessage | undefined, timeMs: number): boolean {
    const { forMs, times } = this.#plan;
    const isHit = hit !== undefined;
    if (forMs === undefined) return isHit && (state.hits?.length ?? 1) >= (times?.count ?? 1);
    if (isHit) measure(state, forMs, hit);
    else state.waitMs = undefined;
    state.holdsMs = isHit ? (state.holdsMs ?? timeMs) : undefined;
    if (!isHit && state.alarm === undefined) state.cause = undefined;
    return timeMs >= endOfWait(state, state.holdsMs, forMs);
  }

  #judgeSeverity(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput | undefined {
    const severity = this.#plan.severity(message, alarm.severity);
    if (severity === alarm.severity) return undefined;
    const muted = alarm.muted ?? this.#effects.findMute?.(state, nowMs);
    const changed = { ...alarm, change: 'severity', severity, ...(muted && { muted }) } as const;
    return change(state, this.#withValue(changed, message), message, this.#toEventMs(state, nowMs));
  }

  /** A mute that was ended early, or no longer holds for the device, is over at once. */
  #findMuteEnd(state: KeyState, { id, untilMs }: NonNullable<Alarm['muted']>): number {
    return this.#effects.findMute?.(state, untilMs - 1, id) === undefined ? 0 : untilMs;
  }

  /** Announces what the mute has held back. The next escalation gets its whole time again, because nobody was called. */
  #endMute(state: KeyState, held: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
    const { muted: _ended, unannounced, ...alarm } = held;
    const { escalateMs } = this.#plan;
    state.toldMs = nowMs;
    if (escalateMs.length > 0) state.unseenMs = nowMs - (escalateMs[(alarm.escalation ?? 0) - 1] ?? 0);
    const again = alarm.seen ? 'severity' : 'repeated';
    return change(state, { ...alarm, change: unannounced === true ? 'raised' : again }, message, nowMs);
  }

  /** A timer that ends late raises the alarm at its own time, but the mute of `presentMs` counts. */
  #raise(state: KeyState, message: RuleMessage, nowMs: number, presentMs: number = nowMs): KeyOutput {
    const { key } = state;
    const rule = this.#rule.name;
    const atMs = nextMs(state, this.#toEventMs(state, nowMs));
    const severity = this.#attempt(this.#plan.severity, message) ?? 'warning';
    const id = `${rule}/${key}/${atMs}`;
    const why = this.#explain(state, message);
    state.holdsMs = undefined;
    state.waitMs = undefined;
    state.isQuiet = false;
    state.toldMs = nowMs;
    state.unseenMs = this.#plan.escalateMs.length > 0 ? nowMs : undefined;
    state.alarm = this.#withEvent(
      { id, rule, key, change: 'raised', active: true, seen: false, severity, raisedMs: atMs, atMs, ...why },
      message,
    );
    const muted = this.#effects.findMute?.(state, presentMs);
    if (muted !== undefined) state.alarm = { ...state.alarm, muted, unannounced: true };
    return toOutput(state.alarm, message);
  }

  #explain(state: KeyState, message: RuleMessage): ReturnType<AlarmPlan['explain']> | undefined {
    const { forMs, silentMs, explain } = this.#plan;
    const wait = forMs ?? silentMs;
    const waitMs = typeof wait === 'function' ? state.waitMs : wait;
    const { findModel } = this.#effects;
    return this.#attempt(() => explain({ rule: this.#rule.name, message, waitMs, findModel }), message);
  }

  #clear(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
    state.hits = undefined;
    state.holdsMs = undefined;
    state.unseenMs = undefined;
    return change(state, toAnswer({ ...alarm, change: 'cleared', active: false }), message, nowMs);
  }

  #causeOf(state: KeyState): RuleMessage {
    if (state.cause !== undefined) return state.cause;
    const message = keyToMessage(this.#rule, state.key);
    this.#attempt(() => this.#effects.join(message, message.variables ?? {}), message);
    return message;
  }

  /** An alarm of a shared key can pass to another device. Its reason would then blame that one, and show its accounts a foreign reading. */
  #withValue(before: Alarm, message: RuleMessage): Alarm {
    const alarm = this.#withEvent(before, message);
    if (alarm.tenant === before.tenant && (before.device ?? alarm.device) === alarm.device) return alarm;
    const { reason: _reason, readings: _readings, ...bare } = alarm;
    return bare;
  }

  /** The key and the value have the names that the tenant of the event uses, so the alarm says which tenant that is. */
  #withEvent({ tenant: _tenant, device: _device, ...alarm }: Omit<Alarm, 'value'>, message: RuleMessage): Alarm {
    const [value, tenant] = [this.#valueOf(message), findEventTenant(this.#rule, message)];
    if (tenant !== undefined) return this.#withDevice({ ...alarm, value, tenant }, undefined);
    // A window may also hold the events of other devices than that of its last event.
    return this.#withDevice({ ...alarm, value }, this.#rule.window === undefined ? message : undefined);
  }

  #withDevice(alarm: Alarm, cause: RuleMessage | undefined): Alarm {
    const device = alarm.device === undefined ? this.#effects.findDevice?.(alarm, cause) : undefined;
    return device === undefined ? alarm : { ...alarm, device };
  }

  #valueOf(message: RuleMessage): unknown {
    const { select, window } = this.#rule;
    const plain = window === undefined ? message.value : message.output;
    const value = select === undefined ? plain : this.#attempt(select, message);
    return weigh(value) > valueBytesMax ? null : (value ?? null);
  }

  /** An alarm must not be lost because an expression that only describes it fails. */
  #attempt<T>(compute: RuleValue<T>, message: RuleMessage): T | undefined {
    try {
      return compute(message);
    } catch (error) {
      this.#effects.failed(error, message);
      return undefined;
    }
  }
}

/** See `Alarm.tenant`. The rule of a tenant sees only that tenant's own topics, whatever they begin with. */
export function findEventTenant({ name }: RulePlan, { topic }: RuleMessage): string | undefined {
  return findTenant(name) === undefined ? findBusTenant(topic) : undefined;
}

/** A condition that needs the average of an empty window gives nothing, and that is not a mistake of the rule. */
function gives(condition: AlarmPlan['raise'], message: RuleMessage, result: boolean): boolean {
  try {
    return condition?.(message) === result;
  } catch {
    return false;
  }
}

function measure(state: KeyState, wait: AlarmWait, message: RuleMessage): void {
  state.waitMs = typeof wait === 'number' ? undefined : wait(message);
}

/** A wait without its length is due at once, see `#measuresLate`. */
function endOfWait({ waitMs = 0 }: KeyState, sinceMs: number | undefined, wait: AlarmWait | undefined): number {
  return endOf(sinceMs, typeof wait === 'function' ? waitMs : wait);
}

function endOf(sinceMs = Infinity, durationMs = Infinity): number {
  return sinceMs + durationMs;
}

/** No two changes of a key have the same time, so that their ids differ. */
function nextMs({ alarm }: KeyState, nowMs: number): number {
  return alarm === undefined ? nowMs : Math.max(nowMs, alarm.atMs + 1);
}

function change(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
  state.alarm = { ...alarm, atMs: nextMs(state, nowMs) };
  return toOutput(state.alarm, message);
}

/** Those who were told of an alarm also hear in a mute that it is acknowledged or over. */
function toAnswer(alarm: Alarm): Alarm {
  if (alarm.muted === undefined || alarm.unannounced === true) return alarm;
  const { muted: _passed, ...told } = alarm;
  return told;
}

/** A change that passes a mute, and does not end it. */
function answer(state: KeyState, alarm: Alarm, message: RuleMessage, nowMs: number): KeyOutput {
  state.alarm = { ...alarm, atMs: nextMs(state, nowMs) };
  return toOutput(toAnswer(state.alarm), message);
}

function toOutput(alarm: Alarm, message: RuleMessage): KeyOutput {
  const id = `${alarm.id}/${alarm.change}/${alarm.atMs}`;
  return { ...message, variables: { ...message.variables, alarm }, id, output: alarm };
}
