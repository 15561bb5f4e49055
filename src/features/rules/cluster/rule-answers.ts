import type { RuleFault } from '../rule-fault.js';
import type { RuleActivity, RuleFlow, TrialDevice, TrialEvent } from '../rule-view.js';
import type { RuleKeyInfo } from '../api/rule-state.js';

/** A rule with the sum of its counters on all nodes. */
export interface RuleRow {
  readonly name: string;
  /** Its file, or `rule/NAME` for a resource. */
  readonly file: string;
  readonly from: readonly string[];
  readonly nodes: readonly string[];
  readonly pausedOn: readonly string[];
  readonly counters: Readonly<Record<string, number>>;
  /** `event` is its topic and the first 1000 characters of its value. */
  readonly lastError?: {
    readonly timeMs: number;
    readonly node: string;
    readonly message: string;
    readonly event?: string;
  };
  /** Present if the rule does not fit its product, has never matched, or nobody gets what it publishes. */
  readonly hint?: string;
}

/** A row on its way to the node that adds up all rows. Earlier releases do not send these fields. */
export interface ServedRow extends RuleRow {
  readonly hasAlarm?: boolean;
  readonly missingField?: string;
}

/** Rules in the order of their names. */
export interface RulePage {
  readonly rules: readonly RuleRow[];
  /** Present if more rules follow: `after` for the next page. */
  readonly next?: string;
  /** Nodes that did not answer. */
  readonly missing: readonly string[];
}

/** One rule in full. Its text may hold passwords. */
export interface RuleInfo extends RuleRow {
  readonly text: string;
  readonly flow: RuleFlow;
  /** What the rule remembers of the key that was asked for. */
  readonly state?: RuleKeyInfo;
  readonly missing: readonly string[];
}

/** The mistakes of a text, or else its rules. */
export interface RuleCheck {
  readonly faults: readonly RuleFault[];
  readonly rules: readonly { readonly name: string; readonly flow: RuleFlow }[];
}

/** Rules and at most 1000 events to try them on. Nothing leaves the dry run. */
export interface TrialRequest {
  readonly text: string;
  readonly events: readonly TrialEvent[];
  /** Time that passes after the last event, for windows and alarms. @defaultValue 0 */
  readonly waitMs?: number;
  /** The results of named steps. */
  readonly answers?: Readonly<Record<string, unknown>>;
  /** By `product/id`. Other devices have no labels, settings or values. */
  readonly devices?: Readonly<Record<string, TrialDevice>>;
}

/** What happened in a dry run, in order. `isCut`: it was ended at 5000 entries. */
export interface TrialResult {
  readonly faults: readonly RuleFault[];
  readonly activity: readonly RuleActivity[];
  readonly isCut: boolean;
  readonly rules: readonly Pick<RuleRow, 'name' | 'counters' | 'hint'>[];
}
