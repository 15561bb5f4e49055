/**
 * The types that `RunningRule`, which runs one rule on this node, shares with its two processors (`StatelessProcessor`
 * and `StatefulProcessor`).
 *
 * A rule belongs either to a tenant or to the operator, who runs the cluster. The cost of its expressions is counted in
 * steps, about one per CEL operator. An acknowledged event is one whose sender, such as a device, waits until the rule
 * has safely accepted it. `RuleSink` receives those events.
 */
import { must } from '../../base/assert.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { LiveList } from '../../base/collections/live-list.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';
import type { EventEvaluator } from './event-evaluator.ts';
import type { RuleAttributes } from './attributes/rule-attributes.ts';
import type { FlowFailures } from './failures/flow-failures.ts';
import type { RunActions } from './flow/flow-runner.ts';
import type { OutputTracker, OpenStep } from './output-tracker.ts';
import type { OpenEvents } from './quota/open-events.ts';
import type { TenantQuota } from './quota/tenant-quota.ts';
import { tenantRequestsOf } from './quota/tenant-requests.ts';
import type { RuleMessages } from './receivers/rule-messages.ts';
import type { RuleMonitor } from './rule-monitor.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { RuleSink } from './rule-sink.ts';
import type { RuleRunnerDeps, RunnerSettings } from './runner-options.ts';
import type { EventGate } from './scheduling/event-gate.ts';
import type { TenantQueue } from './scheduling/tenant-queue.ts';
import type { AlarmEnds } from './state/end-alarms.ts';
import type { KeyedRuleDeps } from './state/keyed-rule.ts';
import type { RemovedDevices } from './state/removed-devices.ts';
import type { RuleCluster, RuleHost } from './state/rule-host.ts';
import type { RuleJoins } from './state/rule-joins.ts';
import { heapToCapacity } from './state/state-capacity.ts';

/** The owner of the rule, which decides how the rule is prevented from stalling the node. */
export type Tenancy =
  /**
   * A tenant's rule. An evaluation has a step limit and never yields. Events are queued until the tenant's budget has
   * steps, and count against its memory quota.
   */
  | {
      readonly kind: 'tenant';
      readonly quota: TenantQuota;
      readonly queue: TenantQueue<BusEvent>;
      readonly openEvents: OpenEvents;
    }
  /**
   * The operator's rule has no quota. A long evaluation continues in later turns of the event loop, and later events
   * wait behind it.
   */
  | { readonly kind: 'operator'; readonly queue: EventGate };

/** How the rule takes part in the acknowledgement of a report. */
export type Durability =
  /** The rule runs on a bus without a node, so it receives no acknowledged events. */
  | { readonly kind: 'standalone' }
  /** An output is not finished until the streams, bridges and rules that receive it have stored it. */
  | {
      readonly kind: 'durable';
      /**
       * False until the cluster has a data node, which need not be this one. Until then, the rule gets no acknowledged
       * events, and neither stores events nor tracks outputs.
       */
      readonly hasData: () => boolean;
      readonly sink: RuleSink;
      readonly createOutputs: (openSteps?: LiveList<OpenStep>) => OutputTracker;
    };

/** The parts that are replaced together when the source of the rule changes. */
export interface RuleVersion {
  readonly rule: CompiledRule;
  /**
   * Evaluates an event: whether it passes `where` in a stateless rule, or which key it belongs to in a stateful one.
   */
  readonly evaluate: EventEvaluator;
  /** Runs the actions for an event of a stateless rule, or for an output of a stateful one. */
  readonly runActions: RunActions;
  /** `undefined` in a dry run. */
  readonly flow?: FlowFailures | undefined;
  /** `undefined` for a stateless rule without `with`. */
  readonly joins: RuleJoins | undefined;
  /** Relates the rule's keys to devices, so that the state of a removed device can be deleted. */
  readonly removed: RemovedDevices;
}

/** The dependencies that a `RunningRule` shares with its processors. They last through all versions of the rule. */
export interface RuleParts {
  readonly deps: RuleRunnerDeps;
  readonly options: RunnerSettings;
  readonly tenancy: Tenancy;
  readonly durability: Durability;
  readonly monitor: RuleMonitor;
  /** Queues the rule's notifications, and passes its alarm changes to the receivers (mail, webhook or chat). */
  readonly messages: RuleMessages;
  /** Clears the active alarms when their state is discarded, as when the rule is deleted. */
  readonly alarmEnds: AlarmEnds;
  /** Cancelled at the end of `stop`, or earlier if running actions exceed the drain timeout. */
  readonly cancel: CancelToken;
  /** Returns the current version. */
  readonly version: () => RuleVersion;
  /** Returns the provider of device attributes, or `undefined` until a version reads them. */
  readonly attributes: () => RuleAttributes | undefined;
}

/**
 * Returns the host: the node's services that rules with state, joins or device attributes require. Throws if there is
 * none.
 */
export function ruleHostOf({ deps }: RuleParts): RuleHost {
  return must(deps.host, 'a host for a rule with state');
}

/**
 * Returns the tenant's quota, for code that is the same for all rules except that it accounts for a tenant's memory.
 */
export function findQuota({ tenancy }: RuleParts): TenantQuota | undefined {
  return tenancy.kind === 'tenant' ? tenancy.quota : undefined;
}

/** Returns a tracker for the outputs of one message, or `undefined` in a cluster without data. */
export function createTracker({ durability }: RuleParts): OutputTracker | undefined {
  return durability.kind === 'durable' && durability.hasData() ? durability.createOutputs() : undefined;
}

/**
 * Returns the dependencies of a `KeyedRule`, which keeps replicated data per key on the node that owns the key. A
 * stateful rule uses one for its state, and a stateless rule for the events whose actions have not finished.
 */
export function partsToKeyedDeps(
  parts: RuleParts,
  cluster: RuleCluster | undefined,
): Omit<KeyedRuleDeps, 'joins' | 'run'> {
  const { deps, tenancy } = parts;
  const { codec, heapLimitBytes } = ruleHostOf(parts);
  return {
    ...parts.options,
    clock: deps.clock,
    codec,
    monitor: parts.monitor,
    capacity: heapToCapacity(heapLimitBytes),
    cluster,
    hasWaitingRequest: () => tenantRequestsOf(deps.clock).hasWaiting(parts.cancel),
    createOutputs: () => createTracker(parts),
    ...(tenancy.kind === 'tenant'
      ? { quota: tenancy.quota }
      : { scheduler: tenancy.queue.scheduler, outputScheduler: tenancy.queue.outputScheduler }),
  };
}
