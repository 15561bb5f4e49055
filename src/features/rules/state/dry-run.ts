/**
 * Predicts what an event would do to the state of one *key* of a stateful rule, such as one device, by running the rule
 * on a throwaway state. `RuleState` uses that to skip the replicated write for an event that changes nothing, to refuse
 * an event that would make a state too large, and to detect reports that arrive out of order. It is unrelated to the
 * command `rule try`.
 *
 * The `reading` of a key is not a measured value. It is the position, in the order of its device's reports, of the
 * newest report that the alarm has evaluated.
 */
import { ByteWriter, sameBytes } from '../../../base/bytes.js';
import type { Codec } from '../../../io/codec/api.js';
import { orderHeader } from '../../devices/api/machine/report-order.js';
import { readField } from '../../../base/errors.js';
import { findMissingField } from '../../../expression/missing-fields.js';
import { findReading } from '../machine/device-clock.js';
import { readKeyRecord, writeKeyRecord } from '../machine/key-record.js';
import type { RuleMessage } from '../api.js';
import { KeyState, type Reading } from '../machine/key-state.js';
import type { RuleEffects, RuleEvent } from '../machine/rule-effects.js';
import { RuleMachine } from '../machine/rule-machine.js';
import type { RulePlan } from '../machine/rule-plan.js';
import { smallRecordBytes } from './state-capacity.js';

/**
 * The outcomes that an event can have without changing its key. With `held`, the event matched the rule, but caused no
 * output.
 */
export type UnchangedOutcome = 'filtered' | 'held' | 'throttled';

/**
 * True if an event can leave its key unchanged; false if the rule stores something for nearly every event. Only the
 * latter rules mutate the arrays of a key in place, which `isSameState` would not detect.
 */
export function mayStayUnchanged({ window, time, nextAt, keeps, alarm }: RulePlan): boolean {
  return (window ?? time ?? nextAt ?? alarm?.silentMs) === undefined && !keeps.elapsed;
}

/**
 * Compares the state of a key with a shallow copy from before an event. It ignores the time of the last use (`usedMs`),
 * a value that no action can see, and a `reading` whose flag `mustStore` (index 2) is false.
 */
export function isSameState(before: KeyState, after: KeyState, plan: RulePlan, codec: Codec): boolean {
  for (const [name, value] of Object.entries(before)) {
    const newValue: unknown = Reflect.get(after, name);
    if (newValue === value || name === 'usedMs' || name === 'cause') continue;
    if (name === 'reading' && before.reading?.[2] !== true && after.reading?.[2] !== true) continue;
    if (name !== 'previous' || !isStoredAlike(newValue, value, codec)) return false;
  }
  if (before.cause === after.cause) return true;
  // Until the alarm is raised, its cause determines the value that it will have.
  return after.alarm?.active === true && isStoredAlike(toShown(before.cause, plan), toShown(after.cause, plan), codec);
}

/** Returns what actions can see of `cause`, the message that the alarm last evaluated. */
function toShown(cause: RuleMessage | undefined, { showsCauseValue }: RulePlan): unknown {
  if (cause === undefined) return null;
  const { topic, value, headers, source, captures, variables, facts } = cause;
  const { [orderHeader]: _order, ...shown } = headers;
  return [topic, showsCauseValue ? value : null, shown, source, captures, variables, facts];
}

function isStoredAlike(left: unknown, right: unknown, codec: Codec): boolean {
  try {
    return sameBytes(codec.encode([left]), codec.encode([right]));
  } catch {
    // The write will fail too, and report the error.
    return false;
  }
}

/**
 * Simulates the effect of an event on a key. It updates no counters and emits no outputs. `real` has the callbacks of
 * the running rule: lookups are passed on to it, while outputs and failures are only counted.
 */
export class DryRun {
  readonly plan: RulePlan;
  readonly #machine: RuleMachine;
  readonly #codec: Codec;
  #effectCount = 0;

  constructor(plan: RulePlan, real: RuleEffects, codec: Codec) {
    const join: RuleEffects['join'] = (message, variables) => real.join(message, variables);
    const countEffect = (): void => void (this.#effectCount += 1);
    this.plan = plan;
    this.#codec = codec;
    const effects = {
      join,
      output: countEffect,
      failed: countEffect,
      onClockReset: countEffect,
      count: () => undefined,
      mayHold: () => real.mayHold(),
      findMute: real.findMute,
      extendWait: real.extendWait,
      worked: real.worked,
      // An ignored event changes nothing, so no real run follows that would report it.
      ignored: real.ignored,
    };
    this.#machine = new RuleMachine(plan, effects);
  }

  /**
   * Returns the state after an event if that grows the record past a multiple of `smallRecordBytes`, and otherwise
   * `undefined`. An event that clears an alarm never counts as growth.
   */
  findGrown(state: KeyState, event: RuleEvent, nowMs: number): KeyState | undefined {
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
   * True if an event would change the alarm of a key, or its progress toward being raised or cleared. Modifies `state`,
   * which may be a shallow copy if the rule orders readings.
   */
  changesAlarm(state: KeyState, event: RuleEvent, nowMs: number): boolean {
    // `holdsMs` is the start of a `for` or `clearFor` wait, and `hits` are the matches counted for `times`.
    const { alarm, holdsMs, hits } = state;
    this.#tryApply(state, event, nowMs);
    return state.alarm !== alarm || state.holdsMs !== holdsMs || state.hits !== hits;
  }

  /**
   * Returns the `reading` of a report that was rebuilt from the latest values of a device. The result is `undefined`
   * unless the alarm can evaluate the report, or the report has replaced a value that the alarm may have evaluated.
   */
  findReading(key: string, event: RuleEvent, nowMs: number): Reading | undefined {
    const state = new KeyState(key);
    if (!this.#tryApply(state, event, nowMs)) return findReading(event, nowMs);
    if (state.reading !== undefined) return state.reading;
    // If the missing field is nested in a property that the report does have, the report has replaced that property.
    const property = /^value\.properties\.([^.]+)\./.exec(this.plan.alarm?.findMissing(event) ?? '')?.[1];
    const isReplaced =
      property !== undefined && readField(readField(event.value, 'properties'), property) !== undefined;
    return isReplaced ? findReading(event, nowMs) : undefined;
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
