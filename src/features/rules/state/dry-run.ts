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

/** The outcomes that an event can have without a change. */
export type QuietOutcome = 'filtered' | 'held' | 'throttled';

/** False if the rule remembers something of nearly each event. Only such rules change lists of a key in place, which `isSameState` would miss. */
export function mayStayUnchanged({ window, time, nextAt, keeps, alarm }: RulePlan): boolean {
  return (window ?? time ?? nextAt ?? alarm?.silentMs) === undefined && !keeps.elapsed;
}

/** Compares a key with a flat copy from before an event, apart from the time of its last use, from a reading that need not be stored, and from a value that no action can see. */
export function isSameState(before: KeyState, after: KeyState, plan: RulePlan, codec: Codec): boolean {
  for (const [name, value] of Object.entries(before)) {
    const now: unknown = Reflect.get(after, name);
    if (now === value || name === 'usedMs' || name === 'cause') continue;
    if (name === 'reading' && before.reading?.[2] !== true && after.reading?.[2] !== true) continue;
    if (name !== 'previous' || !isStoredAlike(now, value, codec)) return false;
  }
  if (before.cause === after.cause) return true;
  // Until the alarm is raised, its cause decides what value it will have.
  return after.alarm?.active === true && isStoredAlike(toShown(before.cause, plan), toShown(after.cause, plan), codec);
}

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
    // The write fails too, and reports it.
    return false;
  }
}

/** Finds out what an event would do to a key. It counts nothing, and no output leaves it. */
export class DryRun {
  readonly plan: RulePlan;
  readonly #machine: RuleMachine;
  readonly #codec: Codec;
  #effectCount = 0;

  constructor(plan: RulePlan, real: RuleEffects, codec: Codec) {
    const join: RuleEffects['join'] = (message, variables) => real.join(message, variables);
    const note = (): void => void (this.#effectCount += 1);
    this.plan = plan;
    this.#codec = codec;
    const effects = {
      join,
      output: note,
      failed: note,
      behind: note,
      count: () => undefined,
      mayHold: () => real.mayHold(),
      findMute: real.findMute,
      extendWait: real.extendWait,
      worked: real.worked,
      // An ignored event changes nothing, so no real run follows.
      ignored: real.ignored,
    };
    this.#machine = new RuleMachine(plan, effects);
  }

  /** The key after an event that makes it large, or larger by a step of `smallRecordBytes`. The end of an alarm is always allowed. */
  findGrown(state: KeyState, event: RuleEvent, nowMs: number): KeyState | undefined {
    const before = this.#encode(state);
    const copy = readKeyRecord(state.key, before, this.#codec);
    this.#attempt(copy, event, nowMs);
    if (state.alarm?.active === true && copy.alarm?.active !== true) return undefined;
    const steps = Math.ceil(this.#encode(copy).length / smallRecordBytes);
    return steps > Math.ceil(before.length / smallRecordBytes) ? copy : undefined;
  }

  /** The outcome of an event that changes nothing; `undefined` for any other. It uses up `state`. */
  judge(state: KeyState, event: RuleEvent, nowMs: number): QuietOutcome | undefined {
    const before = state.isStored ? Object.assign({}, state) : undefined;
    const effectCount = this.#effectCount;
    try {
      const outcome = this.#machine.take(state, event, Math.max(nowMs, state.usedMs));
      if (outcome === 'out' || outcome === 'late' || outcome === 'failed') return undefined;
      if (this.#effectCount > effectCount) return undefined;
      if (before !== undefined) return isSameState(before, state, this.plan, this.#codec) ? outcome : undefined;
      return state.isBlank && this.#machine.dueMs(state) === Infinity ? outcome : undefined;
    } catch {
      // The real run fails too, and reports it.
      return undefined;
    }
  }

  /** True if an event would change the alarm of a key, or its wait. It uses up `state`, which may be a flat copy if the rule orders readings. */
  turns(state: KeyState, event: RuleEvent, nowMs: number): boolean {
    const { alarm, holdsMs, hits } = state;
    this.#attempt(state, event, nowMs);
    return state.alarm !== alarm || state.holdsMs !== holdsMs || state.hits !== hits;
  }

  /** The order of a report of latest values, if the alarm can judge it, or if it has replaced a value that the alarm may have judged. */
  findReading(key: string, event: RuleEvent, nowMs: number): Reading | undefined {
    const state = new KeyState(key);
    if (!this.#attempt(state, event, nowMs)) return findReading(event, nowMs);
    if (state.reading !== undefined) return state.reading;
    const property = /^value\.properties\.([^.]+)\./.exec(this.plan.alarm?.findMissing(event) ?? '')?.[1];
    const isReplaced =
      property !== undefined && readField(readField(event.value, 'properties'), property) !== undefined;
    return isReplaced ? findReading(event, nowMs) : undefined;
  }

  #attempt(state: KeyState, event: RuleEvent, nowMs: number): boolean {
    try {
      this.#machine.take(state, { ...event }, nowMs);
      return true;
    } catch (error) {
      // The real run fails too, reports it, and may still remember the event as the previous one.
      return findMissingField(error) !== undefined;
    }
  }

  #encode(state: KeyState): Uint8Array {
    const writer = new ByteWriter();
    writeKeyRecord(writer, { shape: 0, clock: 0 }, state, this.#codec);
    return writer.view();
  }
}
