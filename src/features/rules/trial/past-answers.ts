import type { AlarmSeverity } from '../api/rule-state.js';
import type { RuleFault } from '../rule-fault.js';

/** A rule, and the part of the history that it runs over. */
export interface PastRequest {
  readonly text: string;
  /** The name of the rule, if the text has several. */
  readonly rule?: string | undefined;
  /** A date, milliseconds since 1970, or a duration before now such as `30d`. */
  readonly from: string | number;
  /** @defaultValue now */
  readonly to?: string | number | undefined;
  /** The time zone of dates that name none. @defaultValue 'UTC' */
  readonly zone?: string | undefined;
  /** Only these devices, as `product/id`. */
  readonly devices?: readonly string[] | undefined;
  /** The run is cut after this time. @defaultValue 50 s */
  readonly deadlineMs?: number | undefined;
  /** A caller that acts for a user adds the user's devices and tenant. */
  readonly scope?: readonly string[] | undefined;
  readonly tenant?: string | undefined;
  /** Another node has passed the request on. */
  readonly here?: boolean | undefined;
}

/** From the raise of an alarm to its end. One that was still active has no `clearedMs`. */
export interface AlarmSpan {
  readonly raisedMs: number;
  readonly clearedMs?: number;
  /** The highest that it had. */
  readonly severity: AlarmSeverity;
}

/** An alarm of the edited rule, or with `removed` one of the stored rule. */
export interface PastAlarm extends AlarmSpan {
  /** `changed`: both rules have an alarm for the key at some moment, but its times or its severity differ. */
  readonly difference: 'added' | 'removed' | 'changed' | 'same';
  readonly key: string;
  /** `product/id`, if it belongs to one. */
  readonly device?: string;
  /** See `Alarm.reason`. */
  readonly reason?: string;
  /** Its value at the raise; `null` if that is large. */
  readonly value: unknown;
  /** Only with `changed`: the alarm of the stored rule. */
  readonly stored?: AlarmSpan;
}

/** What one version of the rule has done. */
export interface PastVersion {
  /** As `rule ls` has them. */
  readonly counters: Readonly<Record<string, number>>;
  readonly lastError?: { readonly timeMs: number; readonly message: string };
  readonly hint?: string;
  /** For each period of the chart: the alarms that began in it, and those that were active at some time in it. */
  readonly raised: readonly number[];
  readonly active: readonly number[];
}

/** What a rule would have done. With `faults` nothing has run, and `run` is missing. */
export interface PastResult {
  readonly faults: readonly RuleFault[];
  readonly run?: PastRun;
}

/** A run over the history. */
export interface PastRun {
  readonly rule: string;
  readonly fromMs: number;
  readonly toMs: number;
  /** Everything before this time has run. It is before `toMs` only if the run was cut. */
  readonly reachedMs: number;
  /** The stored reports and events that were read. */
  readonly events: number;
  readonly edited: PastVersion;
  /** It is missing if no rule of this name runs, and when the past is filled. */
  readonly stored?: PastVersion;
  /** All alarms, by their difference. */
  readonly counts: Readonly<Record<PastAlarm['difference'], number>>;
  /** At most 1000, by the time of their raise. Those that differ are chosen first. */
  readonly alarms: readonly PastAlarm[];
  /** The start of each period of the chart. There are at most 200, and each has `periodMs`. */
  readonly timesMs: readonly number[];
  readonly periodMs: number;
  /** The lowest and the highest number in each period, for the first four properties that the edited rule reads. */
  readonly series: readonly {
    readonly property: string;
    readonly min: readonly (number | null)[];
    readonly max: readonly (number | null)[];
  }[];
  /** The points that the edited rule has for the history. Only `fill` stores them. */
  readonly points: number;
  /** Why the result may differ from what a running rule would have done. */
  readonly notes: readonly string[];
}
