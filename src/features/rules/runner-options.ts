/** The dependencies, options and statistics of `RuleRunner`, which runs rules on this node. */
import type { Given, Resolved } from '../../config/field.ts';
import { count, duration, fields } from '../../config/kinds.ts';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { Sinks } from '../../state/sinks/api.ts';
import type { ClusterData } from '../../state/sinks/api/cluster-data.ts';
import type { RuleServices } from './api/rule-services.ts';
import type { RuleCounters } from './api.ts';
import type { RuleFailure } from './rule-monitor.ts';
import type { RuleHost } from './state/rule-host.ts';

/**
 * The methods with which a rule registers as a sink and sends to other sinks. A sink is a stream, rule or bridge that
 * must have accepted a device's report before the report is acknowledged.
 */
export type RuleSinks = Pick<Sinks, 'claim' | 'remove' | 'keepOutput' | 'mayBeListed' | 'hasBacklog' | 'findBacklog'>;

export interface RuleRunnerDeps {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly services?: RuleServices;
  /** Required only by rules that have state or joins (`with`). */
  readonly host?: RuleHost;
  /** Undefined if the rules run outside a node. */
  readonly sinks?: RuleSinks | undefined;
  /** Says whether some node of the cluster has a data directory. If it is missing, the rules assume that one has. */
  readonly clusterData?: Pick<ClusterData, 'state' | 'listen'> | undefined;
}

/** How rules run. */
export const runnerFields = fields({
  /**
   * Maximum number of keys per rule on this node. Beyond it, the least recently used key is evicted, unless it has a
   * timer or an alarm.
   */
  keysMax: count({ defaultValue: 100_000 }),
  /**
   * Maximum number of events that one rule handles concurrently. Only steps that wait, such as commands, reach this
   * number.
   */
  concurrency: count({ defaultValue: 256, aliases: ['concurrencyMax'] }),
  /** Maximum number of queued events per rule. Beyond it the oldest ones are dropped and counted as lost. */
  queueMax: count({ defaultValue: 4096 }),
  /** Maximum time that `stop` waits for running commands. */
  drainMs: duration({ defaultValue: '2s', min: 0 }),
});

/** How rules run. */
export interface RuleRunnerOptions extends Given<typeof runnerFields> {}

/** `RuleRunnerOptions` with the defaults applied. */
export type RunnerSettings = Resolved<typeof runnerFields>;

/** The state of one rule at this node. */
export interface RuleStats {
  readonly name: string;
  readonly file: string;
  readonly counters: Readonly<RuleCounters>;
  /** The last failure, with its wall-clock time. */
  readonly lastError: RuleFailure | undefined;
  readonly paused: boolean;
  /**
   * The number of keys, active alarms and outputs with unfinished actions that a stateful rule has on this node. In a
   * cluster with data, a rule with asynchronous steps has it too.
   */
  readonly state: { readonly keys: number; readonly alarms: number; readonly pending: number } | undefined;
  /** A notice that is set if the last change of the rule has reset its state. */
  readonly note: string | undefined;
  /** The last field that was missing from an event, such as `value.properties.t`. */
  readonly missingField?: string;
  /** Set if the rule has had events, and each was missing a field that an expression needs. */
  readonly lacksFields?: true;
}
