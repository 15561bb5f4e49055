import type { RuleMessage } from '../api.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { KeyState } from './key-state.ts';
import type { RaiseContext, RulePlan } from './rule-plan.ts';

/** A message for the actions of a stateful rule. */
export interface KeyOutput extends RuleMessage {
  readonly id: string;
}

/** A message whose variables the rule has yet to set. */
export interface RuleEvent extends RuleMessage {
  variables: Record<string, unknown> | undefined;
}

/**
 * The callbacks through which `RuleMachine`, the pure state machine of a stateful rule, reaches the outside. Its
 * driver, which is a running rule or a replay of the history, provides them. A key is the unit of the rule's state,
 * such as one device, and an output is a result for which the rule's actions run.
 */
export interface RuleEffects {
  /** Adds the values of `with` to the variables of a message. */
  join(message: RuleMessage, variables: Record<string, unknown>): void;
  /**
   * Emits an output. Its actions MUST run only after the state of the key has been stored and confirmed.
   * `isFromTimerOrUser` is false for the direct result of an event.
   */
  output(key: string, output: KeyOutput, isFromTimerOrUser: boolean): void;
  /** Reports a failed expression whose error cannot be thrown to the sender of an event. */
  failed(error: unknown, message: RuleMessage): void;
  /**
   * Increments a counter of the rule:
   * - `matched`: an event has passed the filter `where`.
   * - `future`: the timestamp of an event was too far in the future, and was replaced.
   * - `truncated`: the list of a `collect` or `distinct` aggregate was full.
   * - `unknown`: the conditions of the alarm had no result for an event.
   */
  count(event: 'matched' | 'future' | 'truncated' | 'unknown'): void;
  /** Called instead of `count('unknown')` when the name of the missing field is known. */
  readonly onMissingField?: ((field: string) => void) | undefined;
  /**
   * Called when the conditions cannot be evaluated for an event that is missing a field, even with the alarm option
   * `ifMissing: evaluate`. That option evaluates such events where possible, instead of ignoring them.
   */
  readonly onUnknownResult?: (() => void) | undefined;
  /**
   * Called when an alarm has ignored an event because of a missing field, although the event would have counted with
   * `ifMissing: evaluate`. It is not called if the rule sets `ifMissing`, because its author has then made a choice.
   */
  readonly onIgnoredEvent?: ((event: RuleMessage) => void) | undefined;
  /** Called when an alarm has evaluated an event, or a window has accepted one. */
  readonly onEvaluated?: ((event: RuleMessage) => void) | undefined;
  /** Called when the device clock of a key was reset and shows `timeMs`. Its event is treated as happening now. */
  onClockReset(key: string, timeMs: number): void;
  /** Finds the device that an alarm is about, from the message that caused it or, without one, from its key alone. */
  readonly findDevice?: ((alarm: Alarm, cause: RuleMessage | undefined) => string | undefined) | undefined;
  /** Finds the model of a product. If undefined, the reason of an alarm has no titles and units. */
  readonly findModel?: RaiseContext['findModel'];
  /**
   * Extends the deadline `dueMs` of a timer that a message of the device could stop, such as `silent`, by the time for
   * which the cluster was down. `waitMs` is the length of the timer. Without this callback, deadlines are not extended.
   */
  readonly extendWait?: ((dueMs: number, waitMs: number, state: Pick<KeyState, 'key' | 'cause'>) => number) | undefined;
  /** Finds the maintenance window that silences an alarm. Without this callback, no alarm is muted. */
  readonly findMute?: FindMute | undefined;
}

/**
 * Finds the mute that applies to the alarm of a key at `atMs`; of several, the one that ends last. With `id`, it checks
 * only whether that mute still applies.
 */
export type FindMute = (state: KeyState, atMs: number, id?: string) => Alarm['muted'];

/** Creates a placeholder message for a key that has no stored event. */
export function keyToMessage({ keyCapture }: RulePlan, key: string): RuleEvent {
  const captures = keyCapture === undefined ? {} : { [keyCapture]: key };
  const variables = { key, previous: null, elapsedMs: 0, published: null };
  return { topic: '', value: null, headers: {}, source: '', captures, variables };
}
