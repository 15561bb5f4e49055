import type { ThingModel } from '../../devices/api/product.js';
import type { Alarm, AlarmSeverity } from '../api/rule-state.js';
import type { RuleMessage, RuleValue } from '../api.js';
import type { Aggregate } from './aggregates.js';
import type { WindowCalendar } from './window-calendar.js';

/** What a rule does with an event before its actions. */
export interface RulePlan {
  readonly name: string;
  /** A hash of the fields that give the state its meaning. State with another shape is dropped. */
  readonly shape: number;
  /** The capture that is the key, if `each` is just its name. */
  readonly keyCapture: string | undefined;
  readonly time: RuleValue<number> | undefined;
  /** In a rule without `time`, an alarm drops a reading that is older than one that it has judged. Only the readings of one device can be compared. */
  readonly ordersReadings: boolean;
  /** True if each key belongs to one device or one topic. */
  readonly hasOwnKeys: boolean;
  /** True if it takes events of devices or MQTT clients, which cannot send while the cluster is down. */
  readonly isOfDevices: boolean;
  /** 0 without `time`. */
  readonly lateMs: number;
  /** In a rule with an alarm, it gives `undefined` for an event that lacks a field of `where` or of an aggregate. */
  readonly where: RuleValue<boolean | undefined> | undefined;
  /** What `where` gives with `ifMissing: evaluate`, and `undefined` for a failure. Only a rule with an alarm has it. */
  readonly evaluatedWhere: RulePlan['where'];
  /** True if a report lacks a property that `where` reads, or that the expression with this error needed, and has none that `where` reads of `previous`. */
  readonly lacksProperty: (report: RuleMessage, error: unknown) => boolean;
  readonly window: WindowPlan | undefined;
  readonly alarm: AlarmPlan | undefined;
  readonly everyMs: number | undefined;
  readonly select: RuleValue | undefined;
  /** The first time of `at` after a time; `Infinity` if there is none. */
  readonly nextAt: ((afterMs: number) => number) | undefined;
  /** What expressions name, and a key therefore remembers. `event` is the last event of a window. */
  readonly keeps: Readonly<Record<'previous' | 'elapsed' | 'published' | 'event', boolean>>;
  /** False if no action can see the value of `KeyState.cause`. An active alarm then need not store a newer one. */
  readonly showsCauseValue: boolean;
}

/** When windows end, and what is kept of them. Limits that a window does not have are `Infinity`. */
export interface WindowPlan {
  /** Without it a window begins with its first event. */
  readonly calendar: WindowCalendar | undefined;
  readonly count: number;
  readonly idleMs: number;
  readonly maxMs: number;
  readonly aggregates: readonly Aggregate[];
  readonly having: RuleValue<boolean> | undefined;
}

/** What a total can be. */
export const totalKinds = ['sum', 'avg', 'min', 'max', 'count'] as const;

/** The totals that a rule gets in place of its events. */
export interface TotalPlan {
  /** The patterns of the reports. */
  readonly from: readonly string[];
  /** Its value is the key. Without it all devices have one key. */
  readonly label: string | undefined;
  readonly paths: readonly { readonly path: string; readonly needsNumber: boolean }[];
  /** `index` is that of its path. */
  readonly results: readonly {
    readonly name: string;
    readonly kind: (typeof totalKinds)[number];
    readonly index: number;
  }[];
  /** `Infinity` without a limit. */
  readonly maxAgeMs: number;
  readonly everyMs: number;
}

/** Milliseconds, for all keys or for that of an event. */
export type AlarmWait = number | RuleValue<number>;

/** What is known when an alarm is raised. */
export interface Raise {
  readonly rule: string;
  readonly message: RuleMessage;
  /** The length of `for` or `silent`. */
  readonly waitMs: number | undefined;
  /** Takes the name of a product in the cluster. */
  readonly findModel: ((product: string) => ThingModel | undefined) | undefined;
}

/** When an alarm is raised and cleared. It has either `raise` or `silentMs`. */
export interface AlarmPlan {
  /** Both give `undefined` if the event does not tell. */
  readonly raise: RuleValue<boolean | undefined> | undefined;
  readonly clear: RuleValue<boolean | undefined> | undefined;
  /** `undefined` if the author has not chosen, and may not know of the choice. */
  readonly ifMissing: 'unknown' | 'evaluate' | undefined;
  /** What the conditions give with `ifMissing: evaluate`, and `undefined` for a failure. */
  readonly evaluated: Pick<AlarmPlan, 'raise' | 'clear'>;
  /** A field that `raise`, `clear` or `where` reads, and the value of an event lacks. */
  readonly findMissing: RuleValue<string | undefined>;
  /** A field that `clear` cannot do without, and the value of an event lacks. */
  readonly findMissingForClear: RuleValue<string | undefined> | undefined;
  /** True if a report has a property that the conditions read of `previous`. */
  readonly servesAsPrevious: RuleValue<boolean>;
  /** True if `raise`, `clear` or `where` gives it a meaning that the value lacks a field. A guard, as in `has(t) && t > 80`, does so only with `ifMissing: evaluate`. */
  readonly readsAbsence: () => boolean;
  readonly forMs: AlarmWait | undefined;
  readonly clearForMs: AlarmWait | undefined;
  readonly times: { readonly count: number; readonly withinMs: number } | undefined;
  readonly silentMs: AlarmWait | undefined;
  /** False for what a node says about a device, such as `offline`. It can begin a silence, but does not end one. */
  readonly isSignOfLife: (topic: string) => boolean;
  readonly repeatMs: number | undefined;
  /** The time from the raise to each escalation, ascending. */
  readonly escalateMs: readonly number[];
  /** Says why an alarm is raised. */
  readonly explain: (raise: Raise) => Pick<Alarm, 'reason' | 'readings'>;
  /** The `present` severity does not fall while its condition is unknown. */
  readonly severity: (message: RuleMessage, present?: AlarmSeverity) => AlarmSeverity;
}

/** The key of a rule without `each`. */
export const singleKey = 'all';

/** Windows of one key that are open at the same time. */
export const windowsMax = 100;
