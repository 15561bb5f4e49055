import { createHash } from 'node:crypto';
import type { LiveAccess } from '../../cluster/access/live-access.js';
import { checkInteger } from '../../core/option-checks.js';
import { ConfigWatchers } from './config-watchers.js';
import { type CheckerDeps, checkHere } from './resource-checker.js';
import { ResourceEditor } from './resource-editor.js';
import { ResourceMirror } from './resource-mirror.js';
import { ResourceRunner } from './resource-runner.js';
import { kindOf } from './stored-resource.js';
import type { ResourceKind } from '../../host/resource-kind.js';
import type { Resources } from './api.js';
import { createBridgeKind } from '../../features/bridges/bridge-kind.js';
import type { LazyBridges } from '../../features/bridges/lazy-bridges.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import { createDeviceListenerKind } from '../../features/devices/listeners/listener-kind.js';
import { checkTexts } from '../../config/option-kinds.js';
import { createProductKind } from '../../features/devices/products/product-kind.js';
import { checkRunning } from '../../host/running-node.js';
import { createAccountKinds } from '../../node/account-kinds.js';
import type { RunningResources } from './lazy-resources.js';
import { createBrokerKind, createGatewayKind } from '../../features/broker/listener-kinds.js';
import { collectReports, reportHere, type ReportSources } from './node-reports.js';
import { resourceContract } from './resource-contract.js';
import { readResourceFiles } from './resource-files.js';
import type { Resolved } from '../../config/field.js';
import type { resourceFields } from './resource-options.js';
import { createRuleKind } from '../../features/rules/rule-kind.js';
import { createStreamKind } from './stream-kind.js';

/** What resources take from their node. */
export interface ResourcesDeps {
  readonly node: ClusterNode;
  readonly options: { readonly access: LiveAccess; readonly resources: Resolved<typeof resourceFields> };
  readonly bridges: LazyBridges;
  readonly loadStreams: () => Promise<unknown>;
}

/** See `startResources`. */
export type StartResources = (deps: ResourcesDeps) => RunningResources;

/** Connects the copy of the resources, the runner, the kinds and the service of a running node. */
export function startResources(deps: ResourcesDeps): RunningResources {
  const { node } = deps;
  checkRunning(node);
  const { registry, startup, parts } = node;
  const { clock, logger, storage } = parts;
  const kinds = createKinds(deps, (id) => mirror.log.resources.has(id));
  const checker = createChecker(node, kinds);
  const mirror = new ResourceMirror({ registry, clock, logger, store: storage?.state });
  const runner = new ResourceRunner({ ...checker, startup, target: () => mirror.log });
  const random = parts.random.fork('resources');
  const unique = (): string => digest(`${node.name} ${node.epoch} ${random.below(2 ** 30)}`).slice(0, 12);
  const editor = new ResourceEditor({ ...checker, registry, mirror, digest, unique });
  const refresh = (): void => void runner.refresh();
  const setKind = (name: string, kind: ResourceKind | undefined): void => {
    if (kind === undefined) kinds.delete(name);
    else kinds.set(name, kind);
    refresh();
  };
  const define: Resources['define'] = (name, kind) => {
    setKind(name, kind);
    return () => setKind(name, undefined);
  };
  const watchers = new ConfigWatchers(setKind);
  mirror.changes.add(refresh);
  startup.listen(refresh);
  runner.changes.add(() => showMetrics(node, runner));
  serve({ node, runner, mirror }, editor, checker);
  parts.onStop('resources', async () => void (await Promise.all([runner.stop(), mirror.stop()])));
  return {
    commands: { ...createCommands(deps, editor), define },
    watch: (name, watcher) => watchers.add(name, watcher),
    start: () => mirror.start().then(() => runner.refresh()),
  };
}

function createKinds(
  { node, options, bridges, loadStreams }: ResourcesDeps,
  exists: (id: string) => boolean,
): Map<string, ResourceKind> {
  return new Map([
    ['rule', createRuleKind(node, options.resources, exists)],
    ['mqtt-broker', createBrokerKind(node, options.resources)],
    ['mqtt-gateway', createGatewayKind(node, options.resources)],
    ['product', createProductKind(node)],
    ['bridge', createBridgeKind(bridges)],
    ['listener', createDeviceListenerKind(node, options.resources)],
    ['stream', createStreamKind(node)],
    ...Object.entries(createAccountKinds(options.access, loadStreams)),
  ]);
}

function createChecker(node: ClusterNode, kinds: ReadonlyMap<string, ResourceKind>): CheckerDeps {
  const { clock, logger } = node.parts;
  const client = node.rpc.client(resourceContract);
  return {
    self: node.members().find(({ name }) => name === node.name) ?? node,
    clock,
    logger,
    findKind: (id) => kinds.get(id) ?? kinds.get(kindOf(id)),
    kindNames: () => [...kinds.keys(), 'config'].filter((name) => !name.includes('/')),
    others: () => node.members().filter(({ name, status }) => name !== node.name && status === 'alive'),
    ask: (name, resources, timeoutMs) => client.check(resources, { node: name, timeoutMs }),
  };
}

function createCommands({ node, options }: ResourcesDeps, editor: ResourceEditor): Omit<Resources, 'define'> {
  const { codeKey } = options.resources;
  return {
    apply: async (sources) => editor.apply(await readResourceFiles(sources, codeKey)),
    diff: async (sources) => editor.diff(await readResourceFiles(sources, codeKey)),
    get: (filter) => editor.get(filter),
    history: (filter) => editor.history(filter),
    rollback: (revision, filter) => editor.rollback(revision, filter),
    delete: (ids) => {
      checkTexts('the resources', 'rule/cool', ids);
      return editor.delete(ids);
    },
    status: () => collectReports(node, {}),
    wait: (revision, waitMs = 10_000) => {
      checkInteger('the revision', revision, 0, Number.MAX_SAFE_INTEGER);
      checkInteger('timeoutMs', waitMs, 0, 86_400_000);
      return collectReports(node, { revision, waitMs });
    },
  };
}

/** Callers get the editor, not the commands: they must not read the files of this node, or sign with its code key. */
function serve(sources: ReportSources, editor: ResourceEditor, checker: CheckerDeps): void {
  const { node } = sources;
  node.rpc.register(
    resourceContract,
    {
      apply: (given) => editor.apply(given),
      diff: (given) => editor.diff(given),
      get: ({ filter }) => editor.get(filter),
      history: ({ filter }) => editor.history(filter),
      rollback: ({ revision, filter }) => editor.rollback(revision, filter),
      delete: (ids) => editor.delete(ids),
      status: (query) => collectReports(node, query),
      report: (query) => reportHere(sources, query),
      check: (resources) => checkHere(checker, resources),
    },
    { id: 'node' },
  );
}

function showMetrics({ parts: { metrics } }: ClusterNode, runner: ResourceRunner): void {
  metrics.gauge('scalebus_resources_revision', 'The last revision that this node has applied').set(runner.revision);
  const states = runner.states();
  for (const state of ['starting', 'ready', 'failed', 'unused']) {
    const { length } = states.filter((one) => one.state === state);
    metrics.gauge('scalebus_resources', 'Resources that select this node, by state', { state }).set(length);
  }
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 32);
}
