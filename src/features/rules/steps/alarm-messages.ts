/**
 * Delays the messages that `notify` steps send to people about alarms. A rule has one alarm per *key*, such as a
 * device, and `stateKeyOf` returns the key of a message. A *mute* is a period in which an alarm runs no actions. The
 * *repeat limit* of a step (`every`) allows one message per period.
 */

import { readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { toJson } from '../../../base/plain-json.ts';
import type { RuleContext, RuleMessage } from '../api.ts';
import type { KeyOutput } from '../machine/rule-effects.ts';
import { singleKey } from '../machine/rule-plan.ts';
import { stateKeyOf } from '../state/alarm-topic.ts';
import type { DelayedOutputs } from '../state/delayed-outputs.ts';
import { NotifySteps } from './notify-steps.ts';

/**
 * The part of a stateful rule that stores delayed messages. `stepItemId` is the result of `toStepItemId`, and
 * `hasAlarm` returns `undefined` if this node does not own the key.
 */
interface KeyedRule {
  readonly state: {
    readonly time: { now(): number };
    readonly outbox: { readonly delayed: DelayedOutputs };
    hasAlarm(key: string): boolean | undefined;
    findMutedMs(key: string): number;
    delay(key: string, stepItemId: string, output: KeyOutput, waitMs: number): void;
  };
}

/** The step that a delayed message is for, and the id that the message had at that step. */
interface Delay {
  readonly step: string;
  readonly id: string;
  /** Fingerprints by which a later version of the rule recognizes the step, most reliable first. */
  readonly marks: readonly string[] | undefined;
}

/** Poll interval of a message that waits for the end of a mute, because a mute can be ended early. */
const muteCheckMs = 60_000;

/**
 * Returns the delay information of a delayed message, or `undefined` for a regular output, which goes to all actions.
 */
export function findDelay(message: RuleMessage): Delay | undefined {
  const delay = readField(message, 'delay');
  const [step, id] = [readField(delay, 'step'), readField(delay, 'id')];
  if (typeof step !== 'string' || typeof id !== 'string') return undefined;
  const marks = readField(delay, 'marks');
  return { step, id, marks: Array.isArray(marks) ? marks.map(String) : undefined };
}

/**
 * Lets a `notify` step send its message about an alarm later, when its repeat limit (`every`) or a mute has ended.
 * Otherwise people could miss the last change of an alarm. The message is stored with the state of the rule, and only
 * the newest one is kept for each alarm, step and `forEach` item.
 */
export class AlarmMessages {
  readonly #getRule: () => KeyedRule | undefined;

  constructor(getRule: () => KeyedRule | undefined) {
    this.#getRule = getRule;
  }

  /** Returns the instance for a step, or `undefined` unless its rule has an alarm. */
  static of(context: RuleContext): AlarmMessages | undefined {
    const messages = readField(context, 'alarmMessages');
    return messages instanceof AlarmMessages ? messages : undefined;
  }

  /** False if the alarm has been raised or cleared since the change in this message. */
  isCurrent(message: RuleMessage): boolean {
    const isActive = this.#getRule()?.state.hasAlarm(stateKeyOf(message));
    return isActive === undefined || isActive === readField(message.output, 'active');
  }

  /**
   * False for a delayed message that is outdated, or that is delayed again because its alarm is now muted. Throws
   * `overloaded`.
   */
  isDue(context: RuleContext, message: RuleMessage): boolean {
    const mutedMs = this.#getRule()?.state.findMutedMs(stateKeyOf(message)) ?? 0;
    if (mutedMs > 0) this.delay(context, message, Math.min(mutedMs, muteCheckMs));
    return mutedMs === 0 && this.isCurrent(message);
  }

  /** Discards the delayed message of a step, because the step has received a newer one. */
  discardDelayed(step: string, message: RuleMessage): void {
    this.#getRule()?.state.outbox.delayed.dropSuperseded(
      stateKeyOf(message),
      toStepItemId(step, message),
      message.output,
    );
  }

  /** Passes the message to this step again after `waitMs`. Throws `overloaded`. */
  delay(context: RuleContext, message: RuleMessage, waitMs: number): void {
    const state = this.#getRule()?.state;
    if (state === undefined || !this.isCurrent(message)) return;
    const { topic, value, headers, source, captures, variables, facts, output, id = '' } = message;
    const { step = '' } = context;
    const [stepItemId, marks] = [toStepItemId(step, message), NotifySteps.of(context)?.marksOf(step)];
    const stored = { topic, value, headers, source, captures, variables, facts, output, delay: { step, id, marks } };
    // Each delay needs its own id, because the record of the previous delay is deleted when this step completes.
    const recordId = `${id}/${hashText(stepItemId) >>> 0}/${state.time.now()}+${Math.ceil(waitMs)}`;
    state.delay(stateKeyOf(message), stepItemId, { ...stored, id: recordId }, waitMs);
  }
}

/**
 * True if `limitKey`, the key by which a repeat limit counts messages, is specific to one alarm. The messages of a key
 * that many alarms share wait in the queue of the rule instead, which joins them into one.
 */
export function isLimitOfAlarm(limitKey: string, message: RuleMessage): boolean {
  const key = stateKeyOf(message);
  // A rule that does not separate its state by key (`singleKey`) has only one alarm. Otherwise `limitKey` is JSON, and
  // is searched for the alarm's key, escaped in the same way but without the quotes.
  return key === singleKey || limitKey.includes(toJson(key).slice(1, -1));
}

/** Identifies a step together with its `forEach` item, because each item may be a different recipient. */
export function toStepItemId(step: string, { variables }: RuleMessage): string {
  return `${step} ${toJson(variables?.['item'] ?? null)}`;
}
