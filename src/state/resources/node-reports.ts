/**
 * Builds and collects the node reports behind `scalebus status` and `apply --wait`. A report says which revision
 * (commit number) of the resources a node has applied, and the state of each resource there. It also lists the node's
 * `parts`: the other things that must be ready before it accepts devices.
 */
import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { retryPauseMs } from '../../base/time/retry.ts';
import { sleep, waitFor, waitUntil } from '../../base/time/waiting.ts';
import type { ResourceMirror } from './resource-mirror.ts';
import type { ResourceRunner } from './resource-runner.ts';
import { tenantOf } from './stored-resource.ts';
import type { NodeReport } from './api.ts';
import type { HostNode } from '../../host/host-node.ts';
import { hostOf } from '../../host/host-of.ts';
import { needsAttention, resourceContract } from './operations.ts';
import { healthOf, type HealthFinding } from '../../host/node-health.ts';
import { warningsWire, noticesWire } from '../../host/health-wire.ts';
import { lagsOf } from '../../host/lags.ts';
import { coreTag } from '../../host/node-version.ts';
import { callWire } from '../../host/operations/call-nodes.ts';
import type { ReportQuery } from './commands/show-commit.ts';

/** The node, the `runner` that runs its resources, and the `mirror` that holds its replica of them. */
export interface ReportSources {
  readonly node: HostNode;
  readonly runner: ResourceRunner;
  readonly mirror: ResourceMirror;
}

/** Time allowed for a report's round trip, on top of any wait. */
const responseTimeoutMs = 1500;
/** A member that has just joined registers its resource service within this time, if it has a registry. */
const serviceWaitMs = 2000;
const retryDelayMs = 100;

/**
 * Builds this node's report. With a revision, it first waits up to `waitMs` until that is applied, and the other nodes
 * know the resulting subscriptions.
 */
export async function reportHere(sources: ReportSources, query: ReportQuery): Promise<NodeReport> {
  const { revision, waitMs = 0, tenant } = query;
  const { node, runner, mirror } = sources;
  if (revision === undefined) return withFindings(node, readReport(sources, mirror.log.revision));
  const isApplied = (): boolean =>
    tenant === undefined
      ? readReport(sources, revision).state !== 'starting'
      : runner.revision >= revision &&
        !runner.states().some(({ id, state }) => state === 'starting' && tenantOf(id) === tenant);
  const { clock } = node.parts;
  const untilMs = clock.now() + waitMs;
  await waitUntil(clock, waitMs, isApplied, (check) => runner.changes.add(check));
  // A publisher sends an event only to the subscriptions that it knows, so a new rule or bridge would miss it.
  const remainingMs = untilMs - clock.now();
  if (remainingMs > 0) await waitFor(clock, remainingMs, (done) => hostOf(node).clusterParts.bus.whenKnown(done));
  const report = readReport(sources, revision);
  return {
    // No commit has revision 0. The console passes it to get a short report.
    ...(revision === 0 ? await withFindings(node, report) : report),
    resources: report.resources.filter(({ state, reason }) =>
      state === 'ready' ? reason !== undefined : state !== 'unused',
    ),
  };
}

/**
 * Adds warnings, single points of failure, lags and notices. A wait for a commit omits these, because what it has just
 * created is still being replicated.
 */
async function withFindings(node: HostNode, report: NodeReport): Promise<NodeReport> {
  const lags = await lagsOf(node).list();
  const [warnings, weakPoints] = [healthOf(node).listAllWarnings(), healthOf(node).weakPoints()];
  const notices = healthOf(node).notices();
  return {
    ...report,
    ...(warnings.length > 0 && { concerns: warnings }),
    ...(weakPoints.length > 0 && { weakPoints }),
    ...(lags.length > 0 && { lags }),
    ...(notices.length > 0 && { notices }),
  };
}

/** `fault` is the error that keeps the mirror from reading the registry's resources, if there is one. */
function readReport({ node, runner, mirror: { fault } }: ReportSources, targetRevision: number): NodeReport {
  const parts = [...node.startup.parts()];
  if (fault !== undefined) parts.push({ name: 'registry', state: 'failed', reason: withoutCode(fault.message) });
  const resources = runner.shownStates();
  // Use `states`, not `shownStates`, which also marks running resources as failed during an external outage. Such an
  // outage must not fail every `apply`, or block a rolling restart.
  const states = new Set([...parts, ...runner.states()].map(({ state }) => state));
  if (runner.revision < targetRevision && fault === undefined) states.add('starting');
  const state = (['starting', 'failed'] as const).find((one) => states.has(one)) ?? 'ready';
  const report: NodeReport = { node: node.name, state, revision: runner.revision, parts, resources };
  const warnings = healthOf(node).listRaisedWarnings();
  return warnings.length === 0 ? report : { ...report, concerns: warnings };
}

/**
 * Returns the failures of the registry and of resources as health findings. A report lists these separately from its
 * warnings.
 */
export function findFailures({ runner, mirror: { fault } }: Omit<ReportSources, 'node'>): readonly HealthFinding[] {
  const registryFailures = fault === undefined ? [] : [{ id: 'registry', reason: withoutCode(fault.message) }];
  return [...registryFailures, ...runner.shownStates().filter(needsAttention)].map(({ id, reason = '' }) => ({
    kind: 'stopped',
    subject: id,
    message: reason,
    remedy: 'Correct it, or what the reason names.',
  }));
}

/** Fetches the reports of all members concurrently. */
export function collectReports(node: HostNode, query: ReportQuery): Promise<readonly NodeReport[]> {
  const names = node.members().map(({ name }) => name);
  return Promise.all(names.toSorted().map((name) => fetchReport(node, name, query)));
}

/**
 * Waits until all nodes have applied the newest revision, on behalf of a tenant. A tenant's reports say nothing about
 * nodes, so this rejects with `deadline-exceeded` if one is behind or unreachable.
 */
export async function awaitNewest({ node, mirror }: ReportSources, query: ReportQuery): Promise<readonly NodeReport[]> {
  const { revision } = (await mirror.current()).log;
  const reports = await collectReports(node, { ...query, revision });
  if (reports.every((report) => report.state === 'unused' || report.revision >= revision)) return reports;
  const message = 'the change is committed, but not all nodes have applied it yet: ask the operator to check the nodes';
  throw new ClusterError('deadline-exceeded', message);
}

/** Fetches one member's report, and retries if the member restarts during the wait. */
async function fetchReport(node: HostNode, name: string, query: ReportQuery): Promise<NodeReport> {
  const {
    rpc,
    parts: { clock },
  } = node;
  const offers = (service: string): boolean => rpc.instances(service).some((instance) => instance.node === name);
  const start = clock.now();
  const remainingMs = (): number => Math.max(0, Math.floor(start + (query.waitMs ?? 0) - clock.now()));
  const empty = { node: name, revision: 0, parts: [], resources: [] };
  const isCore = node.members().find((member) => member.name === name)?.tags?.[coreTag.name] === coreTag.value;
  for (;;) {
    try {
      if (isCore) return { ...empty, state: 'unused', ...(await fetchWarnings(node, name)) };
      const waitMs = remainingMs();
      // `retriedByCaller` tells the RPC layer that this loop retries a failure.
      const options = { node: name, timeoutMs: waitMs + responseTimeoutMs, [retriedByCaller]: () => remainingMs() > 0 };
      return await rpc.client(resourceContract).report({ ...query, waitMs }, options);
    } catch (error) {
      const status = node.members().find((member) => member.name === name)?.status;
      // The node runs and offers its basic service, but no resource service, so it has no registry.
      const isUnused = status === 'alive' && offers('scalebus.node') && !offers(resourceContract.name);
      const shouldStop = remainingMs() === 0 || status === undefined || node.state !== 'running';
      if (isUnused && (shouldStop || clock.now() - start >= serviceWaitMs)) return { ...empty, state: 'unused' };
      const link = { name: 'link', state: 'failed', reason: withoutCode(errorText(error)) } as const;
      if (shouldStop) return { ...empty, state: 'unreachable', parts: [link] };
      await sleep(clock, retryPauseMs(clock, { budget: 'node reports', pause: retryDelayMs }, error));
    }
  }
}

/** Fetches the warnings and notices of a `scalebus/core` node, which has no resource service. */
async function fetchWarnings({ rpc }: HostNode, name: string): Promise<Pick<NodeReport, 'concerns' | 'notices'>> {
  const options = { node: name, timeoutMs: responseTimeoutMs };
  const [warnings, notices] = await Promise.all([
    callWire(rpc, warningsWire, undefined, options),
    callWire(rpc, noticesWire, undefined, options),
  ]);
  return { ...(warnings.length > 0 && { concerns: warnings }), ...(notices.length > 0 && { notices }) };
}
