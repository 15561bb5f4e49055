/**
 * The request and the result of a run over the history, which replays the stored readings of devices through a rule.
 * The edited rule is the one in the request, and the stored rule is the version of the same name that runs in the
 * cluster. `rule try --from` compares their alarms, and `rule fill` stores the readings that the edited rule derives.
 */
import type { AlarmSeverity } from '../api/rule-state.ts';
import type { RuleFault } from '../rule-file-error.ts';

/** A request to run a rule over a range of the history. */
export interface PastRequest {
  readonly text: string;
  /** Name of the rule, if `text` contains several. */
  readonly rule?: string | undefined;
  /** A date, milliseconds since 1970, or a duration before now such as `30d`. */
  readonly from: string | number;
  /** @defaultValue now */
  readonly to?: string | number | undefined;
  /** Time zone of dates that do not specify one. @defaultValue 'UTC' */
  readonly zone?: string | undefined;
  /** Limits the run to these devices, as `product/id`. */
  readonly devices?: readonly string[] | undefined;
  /** The run is cut short after this time. @defaultValue 50 s */
  readonly deadlineMs?: number | undefined;
  /** Selectors of the devices that the user may access. A caller that acts for a user sets this and `tenant`. */
  readonly scope?: readonly string[] | undefined;
  readonly tenant?: string | undefined;
  /** True if another node has forwarded the request, so that it is not forwarded again. */
  readonly here?: boolean | undefined;
}

/** The time from the raise of an alarm to its clear. `clearedMs` is absent if the alarm was still active at the end. */
export interface AlarmSpan {
  readonly raisedMs: number;
  readonly clearedMs?: number;
  /** The highest severity that the alarm reached. */
  readonly severity: AlarmSeverity;
}

/** An alarm of the edited rule, or of the stored rule if `difference` is `removed`. */
export interface PastAlarm extends AlarmSpan {
  /**
   * How the alarm compares with the stored rule. `changed` means that both rules have overlapping alarms for the key,
   * whose times or severities differ.
   */
  readonly difference: 'added' | 'removed' | 'changed' | 'same';
  readonly key: string;
  /** The device as `product/id`, if the alarm belongs to one. */
  readonly device?: string;
  /** Why the alarm was raised, such as `CO2 is 1,864 ppm, above 1,000 for 15 min`. */
  readonly reason?: string;
  /** Value of the alarm when it was raised, or `null` if the value is too large. */
  readonly value: unknown;
  /** The matching alarm of the stored rule. Present only if `difference` is `changed`. */
  readonly stored?: AlarmSpan;
}

/** The results of one version of the rule. */
export interface PastVersion {
  /** The counters of the rule, as `rule ls` shows them. */
  readonly counters: Readonly<Record<string, number>>;
  readonly lastError?: { readonly timeMs: number; readonly message: string };
  readonly hint?: string;
  /** Number of alarms raised in each period of the chart. */
  readonly raised: readonly number[];
  /** Number of alarms that were active at some time in each period of the chart. */
  readonly active: readonly number[];
}

/** What a rule would have done. If the rule has errors (`faults`), it did not run and `run` is absent. */
export interface PastResult {
  readonly faults: readonly RuleFault[];
  readonly run?: PastRun;
}

/** The result of a run over the history. */
export interface PastRun {
  readonly rule: string;
  readonly fromMs: number;
  readonly toMs: number;
  /** All events before this time were processed. It is before `toMs` only if the run was cut short. */
  readonly reachedMs: number;
  /** Number of stored reports and events that were read. */
  readonly events: number;
  readonly edited: PastVersion;
  /** Results of the stored rule. Absent if no rule of this name is running, and for `fill`. */
  readonly stored?: PastVersion;
  /** Number of all alarms, by difference. */
  readonly counts: Readonly<Record<PastAlarm['difference'], number>>;
  /** At most 1000 alarms, sorted by raise time. If there are more, those that differ take priority. */
  readonly alarms: readonly PastAlarm[];
  /** Start of each period of the chart. There are at most 200 periods, each `periodMs` long. */
  readonly timesMs: readonly number[];
  readonly periodMs: number;
  /** The lowest and the highest number in each period, for the first four properties that the edited rule reads. */
  readonly series: readonly {
    readonly property: string;
    readonly min: readonly (number | null)[];
    readonly max: readonly (number | null)[];
  }[];
  /** Number of history points that the edited rule produced. Only `fill` stores them. */
  readonly points: number;
  /** Reasons why the result may differ from what a running rule would have done. */
  readonly notes: readonly string[];
}
