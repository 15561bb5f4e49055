/**
 * The requests and responses of the service `scalebus.rules`, with which the console and the command line list,
 * inspect, check and try rules.
 */
import type { RuleFault } from '../rule-file-error.ts';
import type { RuleActivity, RuleFlow, DryRunDevice, DryRunEvent } from '../rule-view.ts';
import type { RuleKeyInfo } from '../api/rule-state.ts';

/** A rule with the sum of its counters on all nodes. */
export interface RuleRow {
  readonly name: string;
  /** Its file, or `rule/NAME` for a resource. */
  readonly file: string;
  readonly from: readonly string[];
  readonly nodes: readonly string[];
  readonly pausedOn: readonly string[];
  readonly counters: Readonly<Record<string, number>>;
  /** The last failure. `event` is the topic and the first 1000 characters of the value. */
  readonly lastError?: {
    readonly timeMs: number;
    readonly node: string;
    readonly message: string;
    readonly event?: string;
  };
  /**
   * Present if the rule does not match its product's model, has never matched an event, or publishes without
   * subscribers.
   */
  readonly hint?: string;
}

/** A row as one node sends it to the node that sums all rows. */
export interface ServedRow extends RuleRow {
  readonly hasAlarm?: boolean;
  readonly missingField?: string;
}

/** Rules in the order of their names. */
export interface RulePage {
  readonly rules: readonly RuleRow[];
  /** Present if more rules follow: `after` for the next page. */
  readonly next?: string;
  /** Nodes that did not respond. */
  readonly missing: readonly string[];
}

/** The details of one rule. Its `text` may contain passwords. */
export interface RuleInfo extends RuleRow {
  readonly text: string;
  readonly flow: RuleFlow;
  /** The state that the rule has for the requested key. */
  readonly state?: RuleKeyInfo;
  readonly missing: readonly string[];
}

/** What a replay has done with the dead letters of a rule. */
export interface RuleReplay {
  /** Letters whose action is now complete. They are deleted. */
  readonly replayed: number;
  /** Letters whose action has failed again. They stay, with the new reason. */
  readonly failed: number;
  /** Letters that stay because they would send a command. */
  readonly skipped: number;
  /** Letters that the replay has not finished after three seconds. It continues with them in the background. */
  readonly left: number;
}

/** The result of validating rule YAML: its errors, or else its rules. */
export interface RuleCheck {
  readonly faults: readonly RuleFault[];
  readonly rules: readonly { readonly name: string; readonly flow: RuleFlow }[];
}

/** A dry run of rules on at most 1000 events. It sends nothing. */
export interface DryRunRequest {
  readonly text: string;
  readonly events: readonly DryRunEvent[];
  /** Time that passes after the last event, for windows and alarms. @defaultValue 0 */
  readonly waitMs?: number;
  /** The results of named steps. */
  readonly answers?: Readonly<Record<string, unknown>>;
  /** Device attributes by `product/id`. Other devices have no labels, settings or values. */
  readonly devices?: Readonly<Record<string, DryRunDevice>>;
}

/** What happened in a dry run, in order. `isCut` means that the run was ended early, such as at 5000 entries. */
export interface TrialResult {
  readonly faults: readonly RuleFault[];
  readonly activity: readonly RuleActivity[];
  readonly isCut: boolean;
  readonly rules: readonly Pick<RuleRow, 'name' | 'counters' | 'hint'>[];
}

/** The result of a pause or a resume. */
export interface RulePause extends Pick<RuleInfo, 'nodes' | 'missing'> {
  /** With `discard`: the number of deleted events. It is missing if the leader of the backlog could not count them. */
  readonly discarded?: number;
}
