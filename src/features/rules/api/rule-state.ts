import type { RuleMessage } from '../api.js';

/** What became of an event. Each event that reaches a rule has exactly one outcome. */
export type RuleOutcome = 'filtered' | 'throttled' | 'held' | 'late' | 'failed' | 'out';

/** One thing that a rule did. `fired`: a timer or a person caused an output. */
export interface RuleTrace {
  readonly outcome: RuleOutcome | 'fired';
  /** With the variables that the expressions saw. */
  readonly message: RuleMessage;
  /** Why it failed. */
  readonly error?: string;
}

/** What a rule remembers of one key. */
export interface RuleKeyInfo {
  readonly rule: string;
  readonly key: string;
  /** What happens if no event comes, and in how many milliseconds. */
  readonly timers: readonly {
    readonly kind: 'window' | 'for' | 'clearFor' | 'within' | 'silent' | 'repeat' | 'escalate' | 'mute' | 'at';
    readonly remainingMs: number;
  }[];
  /** The open windows, with their aggregates so far. */
  readonly windows: readonly Readonly<Record<string, unknown>>[];
  readonly alarm: Alarm | undefined;
  readonly previous: unknown;
  readonly published: unknown;
  /** Outputs whose actions have not ended. */
  readonly pending: number;
}

/** The severities of alarms, the highest first. */
export const alarmSeverities = ['critical', 'major', 'minor', 'warning', 'info'] as const;

/** How urgent an alarm is. */
export type AlarmSeverity = (typeof alarmSeverities)[number];

/** An alarm after its last change. A rule has at most one for each key. */
export interface Alarm {
  /** Rule, key and the time of the raise. A repeated message has the same `id`, `change` and `atMs`. */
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
  /** Why it was raised, for people: `CO2 is 1,864 ppm, above 1,000 for 15 min`. It is missing if the condition has read nothing that can be shown. */
  readonly reason?: string;
  /** The values that `reason` names. */
  readonly readings?: readonly AlarmReading[];
  /** What `select` gave, or else the value of the event. */
  readonly value: unknown;
  /** The device that the value names, or else that the key belongs to alone, as `product/id`. */
  readonly device?: string;
  /** The tenant on whose topic the event of `value` was published. Only a rule without a tenant gives it. */
  readonly tenant?: string;
  /** How many steps of `escalate` have run. */
  readonly escalation?: number;
  /** The mute that holds back its changes, and its end. */
  readonly muted?: { readonly id: string; readonly untilMs: number };
  /** It was raised while it was muted, so no action has run for it yet. */
  readonly unannounced?: true;
  /** Who acknowledged it, or cleared it by hand. */
  readonly by?: string;
  readonly note?: string;
  /** Who was told of it. Only the HTTP API and the command line list it, and only for an alarm that has a message. */
  readonly deliveries?: readonly AlarmDelivery[];
}

/** A value that the condition of an alarm has read at the raise. */
export interface AlarmReading {
  /** The title of its property, or else its name in the condition. */
  readonly name: string;
  /** The path of its property, as the history writes it. */
  readonly property?: string;
  readonly value: unknown;
  /** The unit in the model of the product, as people write it. */
  readonly unit?: string;
  /** The number that it was above or below. */
  readonly limit?: number;
}

/** What became of the newest message about an alarm, at one receiver or in one step `notify`. */
export interface AlarmDelivery {
  readonly receiver?: string;
  /** The place of the step in its rule, such as `notify` or `escalate.1`. It is missing if a route has chosen the receiver. */
  readonly step?: string;
  /** `failed`: the message of a step was refused or given up. */
  readonly state: 'waiting' | 'sent' | 'failed';
  /** The change that the message is about. */
  readonly change: Alarm['change'];
  /** When a message about this alarm last arrived there. */
  readonly sentMs?: number;
  /** The attempts that have failed. */
  readonly failures: number;
  /** Why the last of them has failed. */
  readonly error?: string;
}

/** A receiver with the state of its queue. */
export interface ReceiverInfo {
  readonly name: string;
  /** `mail`, `webhook`, `slack`, `teams`, `telegram`, `dingtalk` or `wecom`. */
  readonly type: string;
  /** `unknown`: the node of its queue has not answered. */
  readonly state: 'ready' | 'failing' | 'unknown';
  /** Changes of alarms, and texts of steps, that are not sent yet. */
  readonly waiting: number;
  /** Failed attempts in a row. */
  readonly failures: number;
  /** Why the last of them has failed. */
  readonly error?: string;
}

/** What became of a test message. */
export interface ReceiverTest {
  readonly name: string;
  /** The node that has tried. */
  readonly node: string;
  readonly isSent: boolean;
  readonly error?: string;
}

/** Which active alarms to list. */
export interface AlarmQuery {
  readonly rule?: string | undefined;
  /** `next` of the page before. */
  readonly after?: string | undefined;
  /** From 1 to 1000. @defaultValue 100 */
  readonly limit?: number | undefined;
}

/** Active alarms in the order of rule and key. */
export interface AlarmPage {
  readonly alarms: readonly Alarm[];
  /** The active alarms of all pages. */
  readonly total: number;
  /** Present if more alarms follow. */
  readonly next?: string;
  /** True if alarms may be missing, because a node cannot be reached, state was lost, or reports wait in the backlog of a rule. */
  readonly partial: boolean;
  /** Present while some keys have no owner that answers. A later list has their alarms. */
  readonly moving?: true;
}

/** What a person does with an alarm. */
export interface AlarmRequest {
  readonly rule: string;
  readonly key: string;
  /** With it the request fails if the key has another alarm by now. */
  readonly id?: string | undefined;
  /** At most 256 characters. */
  readonly by?: string | undefined;
  /** At most 1024 characters. */
  readonly note?: string | undefined;
}

/** Which alarms a mute is for. At least one field is given, and all given ones must match. */
export interface MuteTarget {
  readonly rule?: string | undefined;
  /** `product/id`. */
  readonly device?: string | undefined;
  readonly product?: string | undefined;
  /** `name=value`, spelled exactly as the devices have it. */
  readonly label?: string | undefined;
}

/** A maintenance window that somebody asks for. It has either `untilMs` or `forMs`, and ends within a year. */
export interface MuteRequest extends MuteTarget {
  /** In milliseconds since 1970. @defaultValue now */
  readonly fromMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** Its length. */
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
  /** The tenant that has made it. It then holds only for the rules of that tenant. */
  readonly tenant?: string | undefined;
}

/** A mute that was made or ended. */
export interface MuteChange extends Mute {
  /** Nodes that did not answer. They learn of the change when they can be reached. */
  readonly missing: readonly string[];
}

/** The alarms of all rules in the cluster. */
export interface Alarms {
  list(query?: AlarmQuery): Promise<AlarmPage>;
  /** Marks an alarm as seen, which ends its repetitions and escalations. Rejects with `not-found`. */
  acknowledge(request: AlarmRequest): Promise<Alarm>;
  /** Ends an alarm by hand. Rejects with `not-found`. */
  clear(request: AlarmRequest): Promise<Alarm>;
  /** Mutes alarms for a time. Rejects with `invalid-value`, `not-found` for a label that no device has, and `incompatible` while a node of an earlier release keeps alarms. */
  mute(request: MuteRequest): Promise<MuteChange>;
  /** Ends a mute now. Rejects with `not-found`. */
  unmute(id: string): Promise<MuteChange>;
  /** The present and planned mutes, by their beginnings. */
  mutes(): Promise<readonly Mute[]>;
}
