/**
 * Connects rules to a running node. `RuleRunner` knows only interfaces, so that it also works in a dry run.
 * `startRunner` gives it the node's real bus, actions and `RuleHost` (devices, tables, maps and replicated state), and
 * registers its metrics and its rules with the service `scalebus.rules`.
 */
import { beginOutsideCalls, outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { RuleExtensions } from '../api.ts';
import { DeadLetterStream } from '../failures/dead-letter-store.ts';
import type { CompiledRule } from '../rule-reader.ts';
import { RuleRunner } from '../rule-runner.ts';
import type { RuleRunnerOptions, RuleStats } from '../runner-options.ts';
import type { FindRemovals, RuleCluster, RuleHost } from '../state/rule-host.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { CounterMetrics, type CounterReading } from '../../../io/metrics/counter-metrics.ts';
import { actionServicesOf } from './action-services.ts';
import { createDeviceFeed } from '../totals/device-feed.ts';
import { listCurrentTopics, listEdgesCatchingUp, readReports } from './each-present.ts';
import { createLocalHost } from './local-host.ts';
import { nodeAttributesOf } from './node-attributes.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import { joinRuleCluster } from './rule-cluster.ts';
import { serveRules } from './rule-service.ts';
import { healthOf } from '../../../host/node-health.ts';
import { lagsOf } from '../../../host/lags.ts';
import { perNode } from '../../../host/host-of.ts';
import { runningRulesOf } from '../../../host/running-rules.ts';
import { clusterDataOf } from '../../../state/sinks/api/cluster-data.ts';
import { nodeSinksOf } from '../../../state/sinks/api/node-sinks-of.ts';
import { toClusterName } from '../../../base/tenant-names.ts';
import { logRuleFailure } from '../../devices/api/device-attributes.ts';
import { findRemovals } from '../../devices/api/find-removals.ts';
import { historyNotesOf } from '../../devices/api/history-notes.ts';
import { productsOf } from '../../devices/api/node-products.ts';
import { shared } from '../../shared/feature.ts';
import { toTenantDeps } from './tenant-rules.ts';
import { receiversOf } from '../receivers/node-receivers.ts';
import { ruleMetrics } from './rule-metrics.ts';
import { uptimeOf } from '../../devices/api/uptime.ts';

/** Rules that run on a node, with their metrics. */
export interface StartedRunner {
  readonly runner: RuleRunner;
  /**
   * Stops the rules. The reason says what happens to them: `deleted` erases their state, `removed` means that they
   * continue on other nodes, and `ended` that the program has stopped them.
   */
  stop(reason?: string): Promise<void>;
}

/** The state that all rules of a node share, whether they come from files or resources. */
interface NodeRunners {
  readonly runners: Set<RuleRunner>;
  /** The parts of a `RuleHost` that do not depend on the tenant or the runner. `startRunner` adds the others. */
  readonly host: Required<
    Omit<
      RuleHost,
      | 'findRemovals'
      | 'openAttributes'
      | 'openUptime'
      | 'eachPresent'
      | 'listEdgesCatchingUp'
      | 'readReports'
      | 'devices'
      | 'history'
      | 'findModel'
      | 'logAtDevice'
      | 'health'
      | 'heapLimitBytes'
      | 'queues'
    >
  >;
}

/** Returns the `NodeRunners` of a node, which are created for its first rule. */
export const nodeRunners = perNode('runners of rules', (node): NodeRunners => {
  const runners = new Set<RuleRunner>();
  let joining: Promise<RuleCluster> | undefined;
  const host: NodeRunners['host'] = {
    ...createLocalHost(node.parts),
    cluster: () => (joining ??= joinRuleCluster(node, runners)),
    runningRules: runningRulesOf(node),
    deadLettersOf: (rule) => new DeadLetterStream(node, rule),
    openMap: (name) => node.api(shared).map(name).local(),
  };
  return { runners, host };
});

/**
 * Starts rules on a running node. `hostOverrides` overrides parts of the node's rule host. The rules of a `tenant` can
 * access only that tenant's data.
 */
export async function startRunner(
  node: HostNode,
  rules: readonly CompiledRule[],
  options: RuleRunnerOptions & RuleExtensions = {},
  { tenant, ...hostOverrides }: Partial<RuleHost> & { readonly tenant?: string | undefined } = {},
): Promise<StartedRunner> {
  const { bus, parts } = node;
  const { runners, host } = nodeRunners(node);
  const deps = {
    bus,
    clock: parts.clock,
    logger: parts.logger,
    services: actionServicesOf(node),
    // A rule registers here so that a device's report is acknowledged only after the rule has accepted it.
    sinks: nodeSinksOf(node),
    clusterData: clusterDataOf(node),
    host: {
      ...host,
      findRemovals: createFindRemovals(node, tenant),
      // Opens the cache of device attributes, such as labels and settings.
      openAttributes: (quota: TenantQuota | undefined) => nodeAttributesOf(node).open(tenant, quota),
      // Lists the topics that already have a value, on which a new rule evaluates its alarm.
      eachPresent: (patterns: readonly string[]) => listCurrentTopics(node, tenant, patterns),
      listEdgesCatchingUp: () => listEdgesCatchingUp(node),
      readReports: (device: string) => outsideCalls(() => readReports(node, device)),
      devices: createDeviceFeed(node, tenant),
      openUptime: () => uptimeOf(node),
      // Writes alarm changes to the device history.
      history: historyNotesOf(node),
      findModel: (product: string) => productsOf(node).find(product)?.model,
      logAtDevice: (device: string, text: string) =>
        void outsideCalls(() => logRuleFailure(node, device, text)).catch((error: unknown) =>
          parts.logger.debug('the failure of a rule was not logged at its device', { device, error }),
        ),
      // The node's health warnings.
      health: healthOf(node),
      queues: receiversOf(node),
      ...hostOverrides,
    },
  };
  const runner = new RuleRunner(tenant === undefined ? deps : toTenantDeps(deps, tenant, parts.access), rules, options);
  const served = serveRules(node);
  served.extend(options);
  const unregister = served.add(runner, { ...host, ...hostOverrides });
  await beginOutsideCalls(() => runner.start()).catch((error: unknown) => {
    unregister();
    throw error;
  });
  runners.add(runner);
  const metrics = new CounterMetrics(parts, readIfChanged(runner));
  const unregisterLags = lagsOf(node).add(() => runner.lags());
  const stop = async (reason?: string): Promise<void> => {
    unregister();
    unregisterLags();
    await runner.stop(reason);
    if (!runners.delete(runner)) return;
    metrics.stop();
    if (reason === 'deleted') removeMetrics(node, runner);
  };
  return { runner, stop };
}

/** A tenant's rule uses the tenant's own product names, so they are translated to cluster names. */
function createFindRemovals(node: HostNode, tenant: string | undefined): FindRemovals {
  return (devices) =>
    findRemovals(
      node,
      devices.map(({ product, id }) => ({ product: toClusterName(tenant, product), id })),
    );
}

function removeMetrics({ parts: { metrics } }: HostNode, runner: RuleRunner): void {
  const { events, keys, alarms, pending } = ruleMetrics;
  for (const { name: rule, counters } of runner.stats()) {
    for (const event of Object.keys(counters)) metrics.forget?.(events.name, { rule, event });
    for (const { name } of [keys, alarms, pending]) metrics.forget?.(name, { rule });
  }
}

/**
 * Reads the metrics of a runner. The counters of a rule are skipped if their sum has not changed, because copying the
 * counters of 10,000 idle rules would take half a core.
 */
function readIfChanged(runner: RuleRunner): () => readonly CounterReading[] {
  const lastCounterSums = new Map<string, number>();
  return () =>
    runner.stats().flatMap((stats) => {
      const { name, counters } = stats;
      // `out` counts the events that produced an output. When an action fails, the event moves from `out` to `failed`.
      // A Prometheus counter must never decrease, so `out` is not exported. It is not part of the sum either, where its
      // decrease would hide the increase of `failed`.
      const total = Object.values(counters).reduce((sum, count) => sum + count, -counters.out);
      if (lastCounterSums.get(name) === total) return stateToReadings(stats);
      lastCounterSums.set(name, total);
      const { out: _out, ...events } = counters;
      return stateToReadings(stats).concat(ruleMetrics.events.reading(events, { rule: name }));
    });
}

function stateToReadings({ name, state }: RuleStats): CounterReading[] {
  if (state === undefined) return [];
  const labels = { rule: name };
  return [
    ruleMetrics.keys.reading(state.keys, labels),
    ruleMetrics.alarms.reading(state.alarms, labels),
    ruleMetrics.pending.reading(state.pending, labels),
  ];
}
