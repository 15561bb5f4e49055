/**
 * The types with which rules expose their state: traces, the state of a key, alarms, notification receivers and mutes.
 * A key is the result of a rule's `each`, such as a device id, and has its own windows, timers and alarm. An output is
 * what a rule passes to its actions.
 */
import type { Given } from '../../../config/field.ts';
import type { alarmChangeOptions, alarmListOptions, muteOptions, muteTargetFields } from './alarm-options.ts';
import type { RuleMessage } from '../api.ts';

/** The outcome of an event. Each event that reaches a rule has exactly one. */
export type RuleOutcome = 'filtered' | 'throttled' | 'held' | 'late' | 'failed' | 'out';

/** One thing that a rule did. `fired`: a timer or a user caused an output. */
export interface RuleTrace {
  readonly outcome: RuleOutcome | 'fired';
  /** The message, with the variables that the expressions saw. */
  readonly message: RuleMessage;
  /** The error message of a failure. */
  readonly error?: string;
}

/** The state that a rule has for one key. */
export interface RuleKeyInfo {
  readonly rule: string;
  readonly key: string;
  /** The timers that fire if no event arrives, with the time remaining. */
  readonly timers: readonly {
    readonly kind: 'window' | 'for' | 'clearFor' | 'within' | 'silent' | 'repeat' | 'escalate' | 'mute' | 'at';
    readonly remainingMs: number;
  }[];
  /** The open windows, with their aggregates so far. */
  readonly windows: readonly Readonly<Record<string, unknown>>[];
  readonly alarm: Alarm | undefined;
  readonly previous: unknown;
  readonly published: unknown;
  /** Number of outputs whose actions have not finished. */
  readonly pending: number;
}

/** The severities of alarms, the highest first. */
export const alarmSeverities = ['critical', 'major', 'minor', 'warning', 'info'] as const;

/** How urgent an alarm is. */
export type AlarmSeverity = (typeof alarmSeverities)[number];

/** An alarm after its last change. A rule has at most one for each key. */
export interface Alarm {
  /**
   * Consists of the rule, the key and the time it was raised. A redelivered message has the same `id`, `change` and
   * `atMs`.
   */
  readonly id: string;
  readonly rule: string;
  readonly key: string;
  readonly change: 'raised' | 'repeated' | 'escalated' | 'severity' | 'seen' | 'cleared';
  readonly active: boolean;
  /** True after somebody acknowledged it. */
  readonly seen: boolean;
  readonly severity: AlarmSeverity;
  readonly raisedMs: number;
  /** The time of the change. For a backlog in a rule with `time`, that is the time of the device. */
  readonly atMs: number;
  /**
   * Why the alarm was raised, in readable form: `CO2 is 1,864 ppm, above 1,000 for 15 min`. It is missing if the
   * condition read nothing that can be shown.
   */
  readonly reason?: string;
  /** The values that `reason` names. */
  readonly readings?: readonly AlarmReading[];
  /** The result of `select`, or else the value of the event. */
  readonly value: unknown;
  /** The device that the value names, or else the only device of the key, as `product/id`. */
  readonly device?: string;
  /** The tenant on whose topic the event of `value` was published. Only a rule without a tenant sets it. */
  readonly tenant?: string;
  /** In the list of a hub: the edge whose rule has this alarm. The hub's rule of that name may have it too. */
  readonly edge?: string;
  /** How many steps of `escalate` have run. */
  readonly escalation?: number;
  /** The mute that suppresses the alarm's changes, and its end time. */
  readonly muted?: { readonly id: string; readonly untilMs: number };
  /** Set if the alarm was raised while it was muted, so that no action has run for it yet. */
  readonly unannounced?: true;
  /** Who acknowledged the alarm, or cleared it manually. */
  readonly by?: string;
  /** Who cleared the alarm manually. Without it, `by` of an acknowledged alarm is who acknowledged it. */
  readonly clearedBy?: string;
  readonly note?: string;
  /**
   * The notifications about the alarm. Only the HTTP API and the command line list them, and only for an alarm that has
   * a message.
   */
  readonly deliveries?: readonly AlarmDelivery[];
}

/** A value that the condition read when the alarm was raised. */
export interface AlarmReading {
  /** The title of its property, or else its name in the condition. */
  readonly name: string;
  /** The path of its property, as the history writes it. */
  readonly property?: string;
  readonly value: unknown;
  /** The unit from the product's model, in its display form. */
  readonly unit?: string;
  /** The threshold that the value was above or below. */
  readonly limit?: number;
  /** The newest value, once the alarm has evaluated one after the raise. It no longer changes when the alarm has cleared. */
  readonly current?: unknown;
  /** The value that was farthest beyond the limit, if that is not `value`. */
  readonly peak?: number;
}

/** The delivery status of the newest message about an alarm, for one receiver or one `notify` step. */
export interface AlarmDelivery {
  readonly receiver?: string;
  /**
   * The path of the step in its rule, such as `notify` or `escalate.1`. It is missing if a route has chosen the
   * receiver.
   */
  readonly step?: string;
  /** `failed`: the message of a step was rejected or dropped. */
  readonly state: 'waiting' | 'sent' | 'failed';
  /** The change that the message is about. */
  readonly change: Alarm['change'];
  /** When a message about this alarm was last delivered. */
  readonly sentMs?: number;
  /** Number of failed attempts. */
  readonly failures: number;
  /** The error of the last failed attempt. */
  readonly error?: string;
}

/** A receiver with the state of its queue. */
export interface ReceiverInfo {
  readonly name: string;
  /** `mail`, `webhook`, `slack`, `teams`, `telegram`, `dingtalk` or `wecom`. */
  readonly type: string;
  /** `unknown`: the node that owns its queue has not responded. */
  readonly state: 'ready' | 'failing' | 'unknown';
  /** Number of alarm changes and step messages that are not sent yet. */
  readonly waiting: number;
  /** Number of consecutive failed attempts. */
  readonly failures: number;
  /** The error of the last failed attempt. */
  readonly error?: string;
}

/** The result of sending a test message. */
export interface ReceiverTest {
  readonly name: string;
  /** The node that made the attempt. */
  readonly node: string;
  readonly isSent: boolean;
  readonly error?: string;
}

/** Which active alarms to list. */
export interface AlarmQuery extends Given<typeof alarmListOptions> {}

/** Active alarms in the order of rule and key. */
export interface AlarmPage {
  readonly alarms: readonly Alarm[];
  /** Number of active alarms on all pages. */
  readonly total: number;
  /** Present if more alarms follow. */
  readonly next?: string;
  /**
   * True if alarms may be missing, because a node cannot be reached, state was lost, or reports wait in the backlog of
   * a rule.
   */
  readonly partial: boolean;
  /** Present while some keys have no owner that responds. A later list includes their alarms. */
  readonly moving?: true;
}

/** A request to acknowledge or clear an alarm. */
export interface AlarmRequest extends Given<typeof alarmChangeOptions> {}

/** Selects the alarms of a mute. At least one field must be set, and all that are set must match. */
export interface MuteTarget extends Given<typeof muteTargetFields> {}

/** Options of `mute`. They have a target, and either `until` or `for`. The window ends within a year. */
export interface MuteOptions extends Given<typeof muteOptions> {}

/** A request for a maintenance window, as it is sent to a node. */
export interface MuteRequest extends MuteTarget {
  /** In milliseconds since 1970. @defaultValue now */
  readonly fromMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** The length of the window. */
  readonly forMs?: number | undefined;
  /** At most 256 characters. */
  readonly by?: string | undefined;
  /** At most 1024 characters. */
  readonly note?: string | undefined;
}

/** A maintenance window. Its alarms are raised and listed, but run no action. */
export interface Mute extends Omit<MuteRequest, 'forMs'> {
  readonly id: string;
  readonly fromMs: number;
  readonly untilMs: number;
  /** The tenant that created the mute. It then applies only to the rules of that tenant. */
  readonly tenant?: string | undefined;
}

/** A mute that was created or ended. */
export interface MuteChange extends Mute {
  /** Nodes that did not respond. They learn of the change when they can be reached. */
  readonly missing: readonly string[];
}

/** The alarms of all rules in the cluster. */
export interface Alarms {
  list(query?: AlarmQuery): Promise<AlarmPage>;
  /** Marks an alarm as seen, which ends its repetitions and escalations. Rejects with `not-found`. */
  acknowledge(request: AlarmRequest): Promise<Alarm>;
  /** Clears an alarm manually. Rejects with `not-found`. */
  clear(request: AlarmRequest): Promise<Alarm>;
  /** Mutes alarms for a time. Rejects with `invalid-value`, or with `not-found` for a label that no device has. */
  mute(options: MuteOptions): Promise<MuteChange>;
  /** Ends a mute now. Rejects with `not-found`. */
  unmute(id: string): Promise<MuteChange>;
  /** Lists the current and scheduled mutes, sorted by start time. */
  mutes(): Promise<readonly Mute[]>;
}
