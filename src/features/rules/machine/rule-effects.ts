import type { RuleMessage } from '../api.js';
import type { Alarm } from '../api/rule-state.js';
import type { KeyState } from './key-state.js';
import type { Raise, RulePlan } from './rule-plan.js';

/** A message for the actions of a rule with state. */
export interface KeyOutput extends RuleMessage {
  readonly id: string;
}

/** A message whose variables the rule still has to set. */
export interface RuleEvent extends RuleMessage {
  variables: Record<string, unknown> | undefined;
}

/** What the state machine of a rule asks of its driver. */
export interface RuleEffects {
  /** Adds the values of `with` to the variables of a message. */
  join(message: RuleMessage, variables: Record<string, unknown>): void;
  /** The actions MUST run when the state of the key is confirmed, and not before. `isFired`: it is not the outcome of an event. */
  output(key: string, output: KeyOutput, isFired: boolean): void;
  /** An expression failed, and no event can be blamed. */
  failed(error: unknown, message: RuleMessage): void;
  count(event: 'matched' | 'future' | 'truncated' | 'unknown'): void;
  /** In place of `count('unknown')`, if the field is known. */
  readonly lacked?: ((field: string) => void) | undefined;
  /** An event lacks a field, so that the rule has no result for it with any `ifMissing`. */
  readonly unjudged?: (() => void) | undefined;
  /** The alarm does not set `ifMissing`, and has ignored an event that would count with `evaluate`. */
  readonly ignored?: ((event: RuleMessage) => void) | undefined;
  /** An alarm has judged an event, or a window has taken one. */
  readonly worked?: ((event: RuleMessage) => void) | undefined;
  /** The clock of a key was reset and shows `timeMs`, so its event happens now. */
  behind(key: string, timeMs: number): void;
  /** False while a node of an earlier release may take a key over. It would not see the held events. */
  mayHold(): boolean;
  /** See `Alarm.device`. Without `cause`, the key alone must tell the device. */
  readonly findDevice?: ((alarm: Alarm, cause: RuleMessage | undefined) => string | undefined) | undefined;
  /** Without it the reason of an alarm has no titles and units. */
  readonly findModel?: Raise['findModel'];
  /** When a wait for a device ends, if the downtime of the cluster does not count. Without it that is `dueMs`. */
  readonly extendWait?: ((dueMs: number, waitMs: number, cause: RuleMessage | undefined) => number) | undefined;
  /** Without it no alarm is muted. */
  readonly findMute?: FindMute | undefined;
}

/** The mute that holds for the alarm of a key at a time, and ends last. With `id` it asks only whether that mute still holds. */
export type FindMute = (state: KeyState, atMs: number, id?: string) => Alarm['muted'];

/** The message of a key for which no event is remembered. */
export function keyToMessage({ keyCapture }: RulePlan, key: string): RuleEvent {
  const captures = keyCapture === undefined ? {} : { [keyCapture]: key };
  const variables = { key, previous: null, elapsedMs: 0, published: null };
  return { topic: '', value: null, headers: {}, source: '', captures, variables };
}
