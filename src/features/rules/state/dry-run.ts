/**
 * Predicts what an event would do to the state of one *key* of a stateful rule, such as one device, by running the rule
 * on a throwaway state. `RuleState` uses that to skip the replicated write for an event that changes nothing, to refuse
 * an event that would make a state too large, and to detect reports that arrive out of order. It is unrelated to the
 * command `rule try`.
 *
 * For the last purpose, `KeyState.reading` holds the *position* of the newest report that the alarm has evaluated: its
 * place in the order of its device's reports.
 */
import { ByteWriter, sameBytes } from '../../../base/bytes.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { orderHeader } from '../../devices/api/machine/report-order.ts';
import { readField } from '../../../base/errors.ts';
import { findMissingField } from '../../../expression/missing-fields.ts';
import { findPosition } from '../machine/device-clock.ts';
import { readKeyRecord, writeKeyRecord } from '../machine/key-record.ts';
import type { RuleMessage } from '../api.ts';
import { KeyState, type MessagePosition } from '../machine/key-state.ts';
import type { RuleEffects, RuleEvent } from '../machine/rule-effects.ts';
import { RuleMachine } from '../machine/rule-machine.ts';
import type { RulePlan } from '../machine/rule-plan.ts';
import { smallRecordBytes } from './state-capacity.ts';

/**
 * The outcomes that an event can have without changing its key. With `held`, the event matched the rule, but caused no
 * output.
 */
export type UnchangedOutcome = 'filtered' | 'held' | 'throttled';

/**
 * True if an event can leave its key unchanged. That is false for a rule that stores something for nearly every event,
 * such as one with a window. `isSameState` must not be used for those rules: they mutate the arrays of a key in place,
 * which a shallow copy does not reveal.
 */
export function mayStayUnchanged({ window, time, nextAt, keeps, alarm }: RulePlan): boolean {
  return (window ?? time ?? nextAt ?? alarm?.silentMs) === undefined && !keeps.elapsed;
}

const unwrittenFields: ReadonlySet<string> = new Set(['usedMs', 'cause', 'trend']);

/**
 * Compares the state of a key with a shallow copy from before an event. It ignores differences that need no write:
 * - The time of the last event (`usedMs`).
 * - The position of the last report (`reading`), unless its flag `mustStore`, at index 2, is set.
 * - The current values and peaks of an active alarm (`trend`).
 * - The last message of an active alarm (`cause`), as far as no action can see the difference.
 */
export function isSameState(before: KeyState, after: KeyState, plan: RulePlan, codec: Codec): boolean {
  for (const [name, value] of Object.entries(before)) {
    const newValue: unknown = Reflect.get(after, name);
    if (newValue === value || unwrittenFields.has(name)) continue;
    if (name === 'reading' && before.reading?.[2] !== true && after.reading?.[2] !== true) continue;
    if (name !== 'previous' || !hasSameEncoding(newValue, value, codec)) return false;
  }
  if (before.cause === after.cause) return true;
  // An alarm that is not active yet will take its value from the last message, so any new message counts as a change.
  return (
    after.alarm?.active === true &&
    hasSameEncoding(toVisibleToActions(before.cause, plan), toVisibleToActions(after.cause, plan), codec)
  );
}

/** Returns what actions can see of `cause`, the message that the alarm last evaluated. */
function toVisibleToActions(cause: RuleMessage | undefined, { showsCauseValue }: RulePlan): unknown {
  if (cause === undefined) return null;
  const { topic, value, headers, source, captures, variables, facts } = cause;
  const { [orderHeader]: _order, ...shown } = headers;
  return [topic, showsCauseValue ? value : null, shown, source, captures, variables, facts];
}

function hasSameEncoding(left: unknown, right: unknown, codec: Codec): boolean {
  try {
    return sameBytes(codec.encode([left]), codec.encode([right]));
  } catch {
    // The write will fail too, and report the error.
    return false;
  }
}

/**
 * Simulates the effect of an event on a key. It updates no counters and emits no outputs. `realEffects` has the
 * callbacks of the running rule: lookups are passed on to it, while outputs and failures are only counted.
 */
export class DryRun {
  readonly plan: RulePlan;
  readonly #machine: RuleMachine;
  readonly #codec: Codec;
  #effectCount = 0;

  constructor(plan: RulePlan, realEffects: RuleEffects, codec: Codec) {
    const join: RuleEffects['join'] = (message, variables) => realEffects.join(message, variables);
    const countEffect = (): void => void (this.#effectCount += 1);
    this.plan = plan;
    this.#codec = codec;
    const effects = {
      join,
      output: countEffect,
      failed: countEffect,
      onClockReset: countEffect,
      count: () => undefined,
      findMute: realEffects.findMute,
      extendWait: realEffects.extendWait,
      onEvaluated: realEffects.onEvaluated,
      // This warning is passed on. An ignored event changes nothing, so it is never run for real, and would go
      // unreported.
      onIgnoredEvent: realEffects.onIgnoredEvent,
    };
    this.#machine = new RuleMachine(plan, effects);
  }

  /**
   * Returns the state after an event if that grows the record past a multiple of `smallRecordBytes`, and otherwise
   * `undefined`. An event that clears an alarm never counts as growth.
   */
  findGrownState(state: KeyState, event: RuleEvent, nowMs: number): KeyState | undefined {
    const before = this.#encode(state);
    const copy = readKeyRecord(state.key, before, this.#codec);
    this.#tryApply(copy, event, nowMs);
    if (state.alarm?.active === true && copy.alarm?.active !== true) return undefined;
    const sizeClass = Math.ceil(this.#encode(copy).length / smallRecordBytes);
    return sizeClass > Math.ceil(before.length / smallRecordBytes) ? copy : undefined;
  }

  /** Returns the outcome of an event that changes nothing, or `undefined` for any other event. Modifies `state`. */
  evaluate(state: KeyState, event: RuleEvent, nowMs: number): UnchangedOutcome | undefined {
    const before = state.isStored ? Object.assign({}, state) : undefined;
    const effectCount = this.#effectCount;
    try {
      const outcome = this.#machine.take(state, event, Math.max(nowMs, state.usedMs));
      if (outcome === 'out' || outcome === 'late' || outcome === 'failed') return undefined;
      if (this.#effectCount > effectCount) return undefined;
      if (before !== undefined) return isSameState(before, state, this.plan, this.#codec) ? outcome : undefined;
      return state.isBlank && this.#machine.dueMs(state) === Infinity ? outcome : undefined;
    } catch {
      // The real run will fail too, and report the error.
      return undefined;
    }
  }

  /**
   * True if an event would change the alarm of a key, or its progress toward being raised or cleared. Modifies `state`.
   * A shallow copy is enough for a rule with `ordersReadings`, because such a rule mutates no arrays in place.
   */
  changesAlarm(state: KeyState, event: RuleEvent, nowMs: number): boolean {
    // The progress is the time since which a condition has held, and the list of events that have met it.
    const { alarm, holdsMs, hits } = state;
    this.#tryApply(state, event, nowMs);
    return state.alarm !== alarm || state.holdsMs !== holdsMs || state.hits !== hits;
  }

  /**
   * Used after this node has taken over a key, to find out which report the earlier owner evaluated last. `event` is a
   * report that was rebuilt from the latest values of the device. Returns its position, or `undefined` if the report is
   * irrelevant to the alarm, such as one that has only other properties.
   */
  findEvaluatedPosition(key: string, event: RuleEvent, nowMs: number): MessagePosition | undefined {
    const state = new KeyState(key);
    if (!this.#tryApply(state, event, nowMs)) return findPosition(event, nowMs);
    if (state.reading !== undefined) return state.reading;
    // Suppose the alarm reads `motor.heat`, and the report has `motor` without `heat`. The report has then overwritten
    // a value that the alarm may have evaluated, so its position stands in for that of the lost report.
    const property = /^value\.properties\.([^.]+)\./.exec(this.plan.alarm?.findMissing(event) ?? '')?.[1];
    const isReplaced =
      property !== undefined && readField(readField(event.value, 'properties'), property) !== undefined;
    return isReplaced ? findPosition(event, nowMs) : undefined;
  }

  /** Applies an event to `state`. Returns false if the evaluation failed for another reason than a missing field. */
  #tryApply(state: KeyState, event: RuleEvent, nowMs: number): boolean {
    try {
      this.#machine.take(state, { ...event }, nowMs);
      return true;
    } catch (error) {
      // The real run fails too and reports the error, but may still store the event as `previous`.
      return findMissingField(error) !== undefined;
    }
  }

  #encode(state: KeyState): Uint8Array {
    const writer = new ByteWriter();
    writeKeyRecord(writer, { shape: 0, clock: 0 }, state, this.#codec);
    return writer.view();
  }
}
