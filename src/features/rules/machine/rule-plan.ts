import type { ThingModel } from '../../devices/api/product.ts';
import type { Alarm, AlarmSeverity } from '../api/rule-state.ts';
import type { RuleMessage, RuleValue } from '../api.ts';
import type { Aggregate } from './aggregates.ts';
import type { ReadTracked, TrackedValue } from './alarm-trend.ts';
import type { WindowCalendar } from './window-calendar.ts';

/**
 * The compiled part of a rule that processes an event before the actions run. `PlanReader` builds it from the YAML, and
 * most members are named after their fields there. `RuleMachine` runs it on the state of one key, which is a result of
 * the rule's `each`, such as a device id.
 */
export interface RulePlan {
  readonly name: string;
  /**
   * Hash of the rule fields that determine the meaning of the state. State that was written with another shape is
   * discarded.
   */
  readonly shape: number;
  /** Name of the topic capture that is the key, if `each` consists of just that name. */
  readonly keyCapture: string | undefined;
  /** Computes the timestamp of an event. If undefined, the time of arrival is used. */
  readonly time: RuleValue<number> | undefined;
  /**
   * If true, the alarm of a rule without `time` drops a reading that is older than one it has already evaluated. Only
   * readings of the same device can be compared.
   */
  readonly ordersReadings: boolean;
  /** True if each key belongs to one device or one topic. */
  readonly hasOwnKeys: boolean;
  /** True if the rule consumes events of devices or MQTT clients, which cannot send while the cluster is down. */
  readonly isOfDevices: boolean;
  /** How long to wait for out-of-order events (`late`). It is 0 without `time`. */
  readonly lateMs: number;
  /**
   * The `where` filter. In a rule with an alarm, it returns `undefined` for an event that is missing a field of `where`
   * or of an aggregate.
   */
  readonly where: RuleValue<boolean | undefined> | undefined;
  /**
   * `where` as it would behave under the alarm option `ifMissing: evaluate`, in which a missing field does not make it
   * unknown. It returns `undefined` if the evaluation fails. Set only in a rule with an alarm.
   */
  readonly evaluatedWhere: RulePlan['where'];
  /**
   * True if a report must not become `previous`: it is missing a property that `where` reads or whose absence caused
   * `error`, and it has none of the properties that `where` reads from `previous`.
   */
  readonly isMissingProperty: (report: RuleMessage, error: unknown) => boolean;
  /** The top-level properties of a report that the expressions of the rule read, including those of its steps. */
  readonly usedProperties: ReadonlySet<string>;
  /** True if the actions that can cause a command wait while their key catches up with the backlog of an edge. */
  readonly holdsCommands: boolean;
  readonly window: WindowPlan | undefined;
  readonly alarm: AlarmPlan | undefined;
  /** Minimum interval between two outputs of a key. */
  readonly everyMs: number | undefined;
  readonly select: RuleValue | undefined;
  /** Returns the first time of the `at` schedule after `afterMs`, or `Infinity` if there is none. */
  readonly nextAt: ((afterMs: number) => number) | undefined;
  /** Which values the expressions use, and each key must therefore store. `event` is the last event of a window. */
  readonly keeps: Readonly<Record<'previous' | 'elapsed' | 'published' | 'event', boolean>>;
  /**
   * False if no action can see the value of the event that is stored as the cause of an alarm. An active alarm then
   * does not need to store a newer one.
   */
  readonly showsCauseValue: boolean;
  /** True if an event is evaluated for the alarm or window with `nowMs`, so that it could have another result later. */
  readonly readsClock: boolean;
}

/** When windows close, and what they aggregate. A limit that does not apply is `Infinity`. */
export interface WindowPlan {
  /** Aligns the windows to the calendar. If undefined, a window starts with its first event. */
  readonly calendar: WindowCalendar | undefined;
  readonly count: number;
  readonly idleMs: number;
  readonly maxMs: number;
  readonly aggregates: readonly Aggregate[];
  readonly having: RuleValue<boolean> | undefined;
}

/** The aggregate functions of a total. */
export const totalKinds = ['sum', 'avg', 'min', 'max', 'count'] as const;

/** The totals across devices that a rule receives instead of individual events. */
export interface TotalPlan {
  /** Topic patterns of the reports. */
  readonly from: readonly string[];
  /** The device label whose value is the key. If undefined, all devices share one key. */
  readonly label: string | undefined;
  /** The distinct property paths that the results read. `needsNumber` is false if a path is only counted. */
  readonly paths: readonly { readonly path: string; readonly needsNumber: boolean }[];
  /** The results to compute. `index` refers to `paths`. */
  readonly results: readonly {
    readonly name: string;
    readonly kind: (typeof totalKinds)[number];
    readonly index: number;
  }[];
  /** Maximum age of a value that still counts, or `Infinity` for no limit. */
  readonly maxAgeMs: number;
  readonly everyMs: number;
}

/** A duration in milliseconds: either a constant, or an expression that is evaluated for an event. */
export type AlarmWait = number | RuleValue<number>;

/** The inputs from which `AlarmPlan.explain` describes a raised alarm. */
export interface RaiseContext {
  readonly rule: string;
  readonly message: RuleMessage;
  /** The length of `for` or `silent`. */
  readonly waitMs: number | undefined;
  /** Finds the model of a product by its cluster-wide name. */
  readonly findModel: ((product: string) => ThingModel | undefined) | undefined;
}

/** The conditions that raise and clear an alarm. Exactly one of `raise` and `silentMs` is set. */
export interface AlarmPlan {
  /** `raise` and `clear` return `undefined` if their result for the event is unknown. */
  readonly raise: RuleValue<boolean | undefined> | undefined;
  readonly clear: RuleValue<boolean | undefined> | undefined;
  /** True if only a failed evaluation makes a condition unknown, and not a field that is missing or `null`. */
  readonly evaluatesMissing: boolean;
  /** True if an ignored event logs a warning. The rule does not set `ifMissing`, so its author may not know of it. */
  readonly warnsOfIgnored: boolean;
  /**
   * The conditions as they would behave under `ifMissing: evaluate`, to detect events that the default ignores. They
   * return `undefined` if the evaluation fails.
   */
  readonly evaluated: Pick<AlarmPlan, 'raise' | 'clear'>;
  /** Finds a field that `raise`, `clear` or `where` reads and that is missing from the value of an event. */
  readonly findMissing: RuleValue<string | undefined>;
  /** Finds a field that `clear` requires and that is missing from the value of an event. */
  readonly findMissingForClear: RuleValue<string | undefined> | undefined;
  /** True if a report has a property that the conditions read from `previous`. */
  readonly servesAsPrevious: RuleValue<boolean>;
  /**
   * True if the absence of a field is meaningful to `raise`, `clear` or `where`. A guard, as in `has(t) && t > 80`,
   * counts only with `ifMissing: evaluate`.
   */
  readonly readsAbsence: () => boolean;
  readonly forMs: AlarmWait | undefined;
  readonly clearForMs: AlarmWait | undefined;
  readonly times: { readonly count: number; readonly withinMs: number } | undefined;
  readonly silentMs: AlarmWait | undefined;
  /**
   * False for a topic on which a node reports about a device, such as `offline`. Such an event can start a silence, but
   * does not end one.
   */
  readonly isSignOfLife: (topic: string) => boolean;
  readonly repeatMs: number | undefined;
  /** Delay from the raise to each escalation, in ascending order. */
  readonly escalateMs: readonly number[];
  /** Describes why an alarm is raised. `tracked` says for each reading where its later values come from. */
  readonly explain: (
    raise: RaiseContext,
  ) => Pick<Alarm, 'reason' | 'readings'> & { readonly tracked?: readonly TrackedValue[] };
  readonly readTracked: ReadTracked;
  /**
   * Computes the severity. It does not drop below the current one (`current`) while the condition of that severity is
   * unknown.
   */
  readonly severity: (message: RuleMessage, current?: AlarmSeverity) => AlarmSeverity;
}

/** The key of a rule without `each`. */
export const singleKey = 'all';

/** Maximum number of open windows per key. */
export const windowsMax = 100;
