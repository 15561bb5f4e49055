import { must } from '../../base/assert.js';
import type { CancelToken } from '../../base/cancel.js';
import type { LiveList } from '../../base/collections/live-list.js';
import type { BusEvent } from '../../cluster/bus/api.js';
import type { JudgeEvent } from './event-judge.js';
import type { RuleFacts } from './facts/rule-facts.js';
import type { RunActions } from './flow/flow-runner.js';
import type { KeptOutputs, OpenStep } from './kept-outputs.js';
import type { OpenEvents } from './quota/open-events.js';
import type { TenantQuota } from './quota/tenant-quota.js';
import { tenantRequestsOf } from './quota/tenant-requests.js';
import type { RuleMessages } from './receivers/rule-messages.js';
import type { RuleMonitor } from './rule-monitor.js';
import type { CompiledRule } from './rule-reader.js';
import type { RuleSink } from './rule-sink.js';
import type { RuleRunnerDeps, RunnerSettings } from './runner-options.js';
import type { EventGate } from './scheduling/event-gate.js';
import type { TenantQueue } from './scheduling/tenant-queue.js';
import type { AlarmEnds } from './state/end-alarms.js';
import type { KeyedRuleDeps } from './state/keyed-rule.js';
import type { RemovedDevices } from './state/removed-devices.js';
import type { RuleCluster, RuleHost } from './state/rule-host.js';
import type { RuleJoins } from './state/rule-joins.js';
import { heapToCapacity } from './state/state-capacity.js';

/** Whose rule it is. That decides how it is kept from stalling the node. */
export type Tenancy =
  /** An evaluation has a limit and never pauses. Events wait until the tenant's budget has steps, and all that waits counts in its memory quota. */
  | {
      readonly kind: 'tenant';
      readonly quota: TenantQuota;
      readonly queue: TenantQueue<BusEvent>;
      readonly openEvents: OpenEvents;
    }
  /** There is no quota. A long evaluation continues in later turns of the event loop, and later events wait behind it. */
  | { readonly kind: 'operator'; readonly queue: EventGate };

/** What the rule does for the acknowledgement of a report. */
export type Replication =
  /** The rule runs on a bus without a node, so it gets no acknowledged events. */
  | { readonly kind: 'standalone' }
  /** This node lacks the option `copies`. The rule takes acknowledged events from nodes that have it, but only publishes its outputs. */
  | { readonly kind: 'unreplicated'; readonly sink: RuleSink }
  /** An output is not finished until the streams, bridges and rules that take it have stored it. */
  | {
      readonly kind: 'replicated';
      readonly sink: RuleSink;
      readonly createOutputs: (openSteps?: LiveList<OpenStep>) => KeptOutputs;
    };

/** All that is replaced together when the text of the rule changes. */
export interface RuleVersion {
  readonly rule: CompiledRule;
  readonly judge: JudgeEvent;
  /** Takes an event of a stateless rule, or an output of a stateful one. */
  readonly runActions: RunActions;
  /** `undefined` for a stateless rule without `with`. */
  readonly joins: RuleJoins | undefined;
  readonly removed: RemovedDevices;
}

/** What a `RunningRule` shares with its processors. It lasts through all versions. */
export interface RuleParts {
  readonly deps: RuleRunnerDeps;
  readonly options: RunnerSettings;
  readonly tenancy: Tenancy;
  readonly replication: Replication;
  readonly monitor: RuleMonitor;
  readonly messages: RuleMessages;
  readonly alarmEnds: AlarmEnds;
  /** Cancelled at the end of `stop`, or when its time for running actions is over. */
  readonly cancel: CancelToken;
  /** The version that runs now. */
  readonly version: () => RuleVersion;
  /** `undefined` until a version reads the facts of devices. */
  readonly facts: () => RuleFacts | undefined;
}

/** For state, joins and facts, which cannot work without a host. */
export function ruleHostOf({ deps }: RuleParts): RuleHost {
  return must(deps.host, 'a host for a rule with state');
}

/** For parts that work alike for everybody, and only count the memory of a tenant. */
export function findQuota({ tenancy }: RuleParts): TenantQuota | undefined {
  return tenancy.kind === 'tenant' ? tenancy.quota : undefined;
}

/** What both uses of placement need: the state of a stateful rule, and the stored events of a stateless one. */
export function partsToKeyedDeps(
  parts: RuleParts,
  cluster: RuleCluster | undefined,
): Omit<KeyedRuleDeps, 'joins' | 'run'> {
  const { deps, tenancy, replication } = parts;
  const { codec, heapLimitBytes } = ruleHostOf(parts);
  return {
    ...parts.options,
    clock: deps.clock,
    codec,
    monitor: parts.monitor,
    capacity: heapToCapacity(heapLimitBytes),
    cluster,
    hasWaitingRequest: () => tenantRequestsOf(deps.clock).hasWaiting(parts.cancel),
    createOutputs: replication.kind === 'replicated' ? replication.createOutputs : undefined,
    ...(tenancy.kind === 'tenant'
      ? { quota: tenancy.quota }
      : { scheduler: tenancy.queue.scheduler, outputScheduler: tenancy.queue.outputScheduler }),
  };
}
