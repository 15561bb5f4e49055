import type { Given, Resolved } from '../../config/field.js';
import { count, duration, fields } from '../../config/kinds.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import type { BusApi } from '../../cluster/bus/api.js';
import type { Sinks } from '../../state/sinks/api.js';
import type { RuleServices } from './api/rule-services.js';
import type { RuleCounters } from './api.js';
import type { RuleFailure } from './rule-monitor.js';
import type { RuleHost } from './state/rule-host.js';

/** The part of the sinks that rules use. */
export type RuleSinks = Pick<Sinks, 'claim' | 'remove' | 'keepOutput' | 'mayBeListed' | 'hasBacklog'>;

/** What running rules needs. */
export interface RuleRunnerDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly services?: RuleServices;
  /** Only rules with state or with `with` need it. */
  readonly host?: RuleHost;
  /** Missing outside a node. */
  readonly sinks?: RuleSinks | undefined;
  /** The node runs without the option `copies`. Its rules take the reports of nodes that have it, and keep nothing more for that. */
  readonly isPlain?: boolean;
  /** The node has replication, so the state of a rule is strict unless the rule says otherwise. */
  readonly isStrict?: boolean;
}

/** How rules run. */
export const runnerFields = fields({
  /** Maximum number of keys per rule on this node. Beyond it, the least recently used key is evicted, unless it has a timer or an alarm. */
  keysMax: count({ usual: 100_000 }),
  /** Maximum number of events that one rule handles concurrently. Only steps that wait, such as commands, reach this number. */
  concurrencyMax: count({ usual: 256 }),
  /** Maximum number of queued events per rule. Beyond it the oldest ones are dropped and counted as lost. */
  queueMax: count({ usual: 4096 }),
  /** Maximum time that `stop` waits for running commands. */
  drainMs: duration({ usual: '2s', least: 0 }),
});

/** How rules run. */
export interface RuleRunnerOptions extends Given<typeof runnerFields> {}

/** The same with all defaults. */
export type RunnerSettings = Resolved<typeof runnerFields>;

/** The state of one rule at this node. */
export interface RuleStats {
  readonly name: string;
  readonly file: string;
  readonly counters: Readonly<RuleCounters>;
  /** The last failure, with its wall-clock time. */
  readonly lastError: RuleFailure | undefined;
  readonly paused: boolean;
  /** What a rule with state holds at this node: keys, active alarms, and outputs whose actions have not ended. With replication, a rule whose steps wait has it too. */
  readonly state: { readonly keys: number; readonly alarms: number; readonly pending: number } | undefined;
  /** Says so if the last change of the rule did not keep its state. */
  readonly note: string | undefined;
  /** The last field that an event lacked, such as `value.properties.t`. */
  readonly missingField?: string;
  /** Set if the rule has had events, and each lacked a field without which an expression has no result. */
  readonly lacksFields?: true;
}
