import { createHash } from 'node:crypto';
import type { LiveAccess } from '../../cluster/access/live-access.ts';
import { checkInteger } from '../../base/option-checks.ts';
import { ConfigWatchers } from './config-watchers.ts';
import { ConnectionTests } from './connection-tests.ts';
import { nodesOf } from '../../host/operations/call-nodes.ts';
import { type CheckerDeps, checkHere } from './resource-checker.ts';
import { type EditOptions, ResourceEditor } from './resource-editor.ts';
import { ResourceMirror } from './resource-mirror.ts';
import { ResourceRunner } from './resource-runner.ts';
import { kindOf } from './stored-resource.ts';
import type { ResourceKind } from '../../host/resource-kind.ts';
import type { Resources } from './api.ts';
import { healthOf } from '../../host/node-health.ts';
import type { HostNode } from '../../host/host-node.ts';
import { dataKeysOf } from '../../host/node-data-keys.ts';
import { passwordsOf } from '../../host/node-passwords.ts';
import { noteOpening } from '../../host/readiness.ts';
import { checkRunning } from '../../host/running-node.ts';
import type { RunningResources } from './node-resources.ts';
import { awaitNewest, collectReports, findFailures, reportHere, type ReportSources } from './node-reports.ts';
import { resourceContract } from './operations.ts';
import { authorHeader, readCommitOptions, resourceService, toIds } from './api/resource-changes.ts';
import { readResourceFiles } from './api/resource-files.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { registry as registryFeature } from '../registry/feature.ts';
import type { RegistryProvider } from '../registry/api/registry-backend.ts';
import { nodeSinksOf } from '../sinks/api/node-sinks-of.ts';
import { unlistDeleted } from './unlist-deleted.ts';
import { list, text } from '../../config/kinds.ts';
import { read } from '../../config/read.ts';
import { findYamlLimits } from '../../config/yaml-limits.ts';
import type { Field } from '../../config/field.ts';
import { readArgument } from '../../config/method-options.ts';
import { unlessAborted } from '../../base/abort-listener.ts';
import { commitOptions, waitOptions, waitTimeout } from './method-options.ts';
import { resourceMetrics } from './resource-metrics.ts';
import { refuseDeleted, warnOfData } from './tenants/deleted-tenants.ts';
import { NodeTenants } from './tenants/node-tenants.ts';
import { readQuotasHere, readUsageHere, reportAudit, reportQuotas, reportUsage } from './tenants/tenant-reports.ts';
import { takeUsage } from './tenants/usage-handover.ts';
import { UsageRecorder } from './tenants/usage-recorder.ts';
import { auditOf } from '../../host/node-audit.ts';
import { hostOf } from '../../host/host-of.ts';
import { isIsolated } from '../../host/isolated.ts';
import { followGraces } from './follow-graces.ts';
import { dataOwnersOf } from '../../host/data-owners.ts';
import { tagsFor040 } from '../../host/upgrade-from-0.4.ts';

/** The node options that the resources feature reads. */
export interface ResourcesHostOptions {
  readonly access: LiveAccess;
  readonly resources: { readonly codeKey?: string };
  readonly registry: { readonly backend?: RegistryProvider | undefined };
}

/**
 * Starts the feature `resources`, which runs the YAML documents that are stored in the registry. It wires up:
 *
 * - the *kinds*: the code that checks and runs each type of document, such as `rule`;
 * - the *mirror*: this node's replica of the stored documents;
 * - the *runner*, which starts and stops them on this node;
 * - the *editor*, which validates and commits changes;
 * - the RPC service for commands and other nodes.
 */
export async function start(node: FeatureHost<ResourcesHostOptions>): Promise<RunningResources> {
  checkRunning(node);
  const findCommitMs = (): number | undefined => mirror.log.commits.at(-1)?.atMs;
  const kinds = new Map(await node.createKinds({ exists: (id) => mirror.log.resources.has(id), findCommitMs }));
  const kindDeclarations = await node.loadDocumentKinds();
  checkRunning(node);
  const { startup, parts } = node;
  const { clock, logger, storage } = parts;
  const registry = node.api(registryFeature);
  const checkerDeps = createCheckerDeps(node, kinds);
  const dataKeys = dataKeysOf(node);
  const mirror = new ResourceMirror({ registry, clock, logger, dataKeys, store: storage?.state });
  /**
   * Ids of the rules and bridges that nobody deleted, but that are missing from a recreated registry. They stop without
   * losing their data.
   */
  const missingFromNewRegistry = new Set<string>();
  const runner = new ResourceRunner({ ...checkerDeps, startup, missingFromNewRegistry, target: () => mirror.log });
  const random = parts.random.fork('resources');
  const createUniqueId = (): string => digest(`${node.name} ${node.epoch} ${random.below(2 ** 30)}`).slice(0, 12);
  const findFields = (kind: string): Field | undefined => kindDeclarations.get(kind)?.fields;
  const { backend } = node.options.registry;
  const editor = new ResourceEditor({
    ...checkerDeps,
    registry,
    mirror,
    digest,
    createUniqueId,
    findFields,
    // A grace period delays the deletion of data after a commit, so that the commit can be undone. It needs disk space.
    canUndoLosses: () => !dataOwnersOf(node).isDiskLow(),
    // These two keep a new tenant from silently inheriting the data of a deleted tenant with the same name.
    refuseDeleted: (tenants) => refuseDeleted(node, tenants),
    warnOfData: (tenants) => warnOfData(node, tenants),
    dataKeys,
    reachesDisk: () => dataKeys.reachesDisk() || (backend !== undefined && backend.isInMemory !== true),
    passwords: passwordsOf(node),
    fixedAccess: node.options.access.fixed,
    yamlLimits: findYamlLimits(node.environment.readHeap?.().limitBytes ?? 0),
  });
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
  // Watching a `config` resource registers a kind under the id of that one resource.
  const watchers = new ConfigWatchers(setKind);
  followGraces(node, mirror);
  mirror.changes.add(refresh);
  // A device report is acknowledged only when every rule and bridge that selects it (its *sinks*) has it. So a deleted
  // rule or bridge must be removed from the list of sinks, or reports would wait for it forever.
  unlistDeleted(mirror, nodeSinksOf(node), missingFromNewRegistry);
  connectEncryption(node, mirror, editor);
  startup.listen(refresh);
  runner.changes.add(() => updateMetrics(node, runner));
  const tenantDeps = { host: node, mirror, runner, editor };
  const usage = new UsageRecorder(tenantDeps);
  serve({ node, runner, mirror }, editor, checkerDeps, new NodeTenants(tenantDeps, digest));
  // Stop before any feature does, instead of in `close`. Rules and listeners use features that started after this one,
  // and those would otherwise stop first.
  parts.onStop('resources', async () => {
    await Promise.all([runner.stop(), mirror.stop()]);
  });
  return {
    commands: { ...createCommands(node, editor), define },
    setPassword: (change) => editor.setPassword(change),
    readPasswordMarks: () => editor.readPasswordMarks(),
    watch: (name, watcher) => watchers.add(name, watcher),
    catchUp: () => mirror.current().then(() => runner.refresh()),
    start: () => startRunning(node, mirror, runner),
    stop: () => usage.stop(),
    close: () => usage.close(),
  };
}

/** Loads and starts the resources. The node stays unready until it has tried to open its listeners for clients. */
async function startRunning({ startup }: HostNode, mirror: ResourceMirror, runner: ResourceRunner): Promise<void> {
  const markListenersOpened = noteOpening(startup, 'listeners');
  runner.changes.add(() => (runner.hasTriedListeners ? markListenersOpened() : undefined));
  await mirror.start();
  await runner.refresh();
}

/**
 * Connects the resources to the keys that encrypt stored secrets (*data keys*). When a key is rotated, the stored
 * resources are re-encrypted.
 */
function connectEncryption(node: HostNode, mirror: ResourceMirror, editor: ResourceEditor): void {
  const dataKeys = dataKeysOf(node);
  dataKeys.holders.add({ isConverted: (key) => mirror.isEncryptedWith(key), convert: (key) => editor.reencrypt(key) });
  mirror.changes.add(() => {
    const [key] = dataKeys.ids;
    // The first key is the current one. Report commits that are not encrypted with it, so that they get re-encrypted.
    if (key !== undefined && !mirror.log.isEncryptedWith(key)) dataKeys.oldValueListeners.tell();
  });
}

/**
 * Creates the dependencies for validating resources on this node and on the others. The runner and editor share them.
 */
function createCheckerDeps(
  node: HostNode,
  kinds: ReadonlyMap<string, ResourceKind>,
): CheckerDeps & { readonly isIsolated: boolean } {
  const { clock, logger } = node.parts;
  const client = node.rpc.client(resourceContract);
  return {
    self: node.members().find(({ name }) => name === node.name) ?? node,
    clock,
    logger,
    isIsolated: isIsolated(node),
    findKind: (id) => kinds.get(id) ?? kinds.get(kindOf(id)),
    kindNames: () => [...kinds.keys(), 'config'].filter((name) => !name.includes('/')).toSorted(),
    others: () => node.members().filter(({ name, status }) => name !== node.name && status === 'alive'),
    requestCheck: (name, resources, timeoutMs) => client.check(resources, { node: name, timeoutMs }),
  };
}

function createCommands(node: FeatureHost<ResourcesHostOptions>, editor: ResourceEditor): Omit<Resources, 'define'> {
  const { codeKey } = node.options.resources;
  return {
    apply: async (sources, options) =>
      editor.apply(await readResourceFiles(sources, codeKey), commitOptions.read('resources.apply', options)),
    diff: async (sources) => editor.diff(await readResourceFiles(sources, codeKey)),
    get: (filter) => editor.get(filter),
    history: (filter) => editor.history(filter),
    rollback: (revision, filter, options) =>
      editor.rollback(revision, filter, commitOptions.read('resources.rollback', options)),
    delete: (ids, options) => {
      read(list(text(), { expected: "an array of strings, such as ['rule/cool']" }), ids, { path: ['the resources'] });
      return editor.delete(ids, commitOptions.read('resources.delete', options));
    },
    status: () => collectReports(node, {}),
    wait: (revision, timeout = 10_000, options) => {
      const { signal } = waitOptions.read('resources.wait', options);
      checkInteger('the revision', revision, 0, Number.MAX_SAFE_INTEGER);
      const reports = collectReports(node, { revision, waitMs: readArgument('timeout', waitTimeout, timeout) });
      return signal === undefined ? reports : unlessAborted(reports, signal);
    },
  };
}

/**
 * Registers the resource service. It calls the editor directly, and not the functions of `createCommands`. Those accept
 * file paths and sign JavaScript files with this node's secret `codeKey`, and a remote caller must be able to do
 * neither.
 */
function serve(
  reportDeps: ReportSources,
  editor: ResourceEditor,
  checkerDeps: CheckerDeps,
  tenants: NodeTenants,
): void {
  const node = hostOf(reportDeps.node);
  healthOf(node).addCheck(() => findFailures(reportDeps), 'resource');
  const client = node.rpc.client(resourceContract);
  const tests = new ConnectionTests({
    ...checkerDeps,
    servingNodes: () => nodesOf(node.rpc, resourceService),
    requestTest: (name, draft) => client.testHere(draft, { node: name, timeoutMs: 20_000 }),
  });
  node.rpc.register(
    resourceContract,
    {
      apply: (given, { headers }) => editor.apply(given, toOptions(given, headers[authorHeader])),
      diff: (given) => editor.diff(given),
      get: ({ filter }) => editor.get(filter),
      history: ({ filter }) => editor.history(filter),
      rollback: (request, { headers }) =>
        editor.rollback(request.revision, request.filter, toOptions(request, headers[authorHeader])),
      delete: (deletion, { headers }) => editor.delete(toIds(deletion), toOptions(deletion, headers[authorHeader])),
      status: (query) => (query.tenant === undefined ? collectReports(node, query) : awaitNewest(reportDeps, query)),
      report: (query) => reportHere(reportDeps, query),
      check: (resources) => checkHere(checkerDeps, resources),
      test: async (given) => tests.test(await editor.readDrafts(given)),
      testHere: (draft) => tests.testHere(draft),
      // Methods that end in `Here` cover only this node. The node that serves a command calls them on all nodes.
      tenants: () => tenants.list(),
      tenantInfo: ({ name }) => tenants.info(name),
      suspendTenant: ({ name }) => tenants.setSuspended(name, true),
      resumeTenant: ({ name }) => tenants.setSuspended(name, false),
      restoreTenant: ({ name }) => tenants.restore(name),
      removeTenant: ({ name, yes }) => tenants.remove(name, yes === true),
      searchTenants: (query) => tenants.remover.search(query),
      tenantUsage: (query) => reportUsage(node, query),
      tenantQuotas: ({ name }) => reportQuotas(node, name),
      tenantAudit: (query) => reportAudit(node, query),
      usageHere: (query) => readUsageHere(node, query),
      takeUsage: (transfer) => takeUsage(node, transfer),
      quotasHere: ({ name }) => readQuotasHere(node, name),
      auditHere: ({ name, search, limit }) => auditOf(node).read(search, limit, name),
    },
    { id: 'node', tags: tagsFor040.resources },
  );
}

function toOptions(request: unknown, author: string | undefined): EditOptions {
  return { ...readCommitOptions(request), author };
}

function updateMetrics({ parts: { metrics } }: HostNode, runner: ResourceRunner): void {
  resourceMetrics.revision.in(metrics).set(runner.revision);
  const states = runner.states();
  for (const state of ['starting', 'ready', 'failed', 'unused']) {
    const { length } = states.filter((one) => one.state === state);
    resourceMetrics.states.in(metrics, { state }).set(length);
  }
}

function digest(content: string): string {
  return createHash('sha256').update(content).digest('hex').slice(0, 32);
}
