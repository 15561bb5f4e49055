import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.js';
import { ClusterError, errorText, withoutCode } from '../../base/errors.js';
import { retryPauseMs } from '../../base/time/retry.js';
import { sleep, waitUntil } from '../../base/time/waiting.js';
import type { ResourceMirror } from './resource-mirror.js';
import type { ResourceRunner } from './resource-runner.js';
import { tenantOf } from './stored-resource.js';
import type { NodeReport } from './api.js';
import type { HostNode } from '../../host/host-node.js';
import { needsAttention, resourceContract } from './operations.js';
import { concernsOf, type HealthFinding } from '../../host/concerns.js';
import { concernsWire, noticesWire } from '../../host/concerns-wire.js';
import { lagsOf } from '../../host/lags.js';
import { coreTag } from '../../host/node-version.js';
import { ask, nodesOf } from '../../host/operations/ask-nodes.js';
import type { ReportQuery } from './commands/show-commit.js';

/** Where the report of a node comes from. */
export interface ReportSources {
  readonly node: HostNode;
  readonly runner: ResourceRunner;
  readonly mirror: ResourceMirror;
}

/** The time for the way of a report. */
const answerMs = 1500;
/** A member that has just joined offers its service within this time, if it has a registry. */
const offerMs = 2000;
const askAgainMs = 100;

/** The report of this node. */
export async function reportHere(sources: ReportSources, query: ReportQuery): Promise<NodeReport> {
  const { revision, waitMs = 0, tenant } = query;
  const { node, runner, mirror } = sources;
  if (revision === undefined) return withFindings(node, readReport(sources, mirror.log.revision));
  const isApplied = (): boolean =>
    tenant === undefined
      ? readReport(sources, revision).state !== 'starting'
      : runner.revision >= revision &&
        !runner.states().some(({ id, state }) => state === 'starting' && tenantOf(id) === tenant);
  await waitUntil(node.parts.clock, waitMs, isApplied, (look) => runner.changes.add(look));
  const report = readReport(sources, revision);
  return {
    // No commit has the revision 0. The console asks for it to get a short report.
    ...(revision === 0 ? await withFindings(node, report) : report),
    resources: report.resources.filter(({ state, reason }) =>
      state === 'ready' ? reason !== undefined : state !== 'unused',
    ),
  };
}

/** A wait for a commit leaves these out: what it has just created is still being copied. */
async function withFindings(node: HostNode, report: NodeReport): Promise<NodeReport> {
  const lags = await lagsOf(node).list();
  const [concerns, weakPoints] = [concernsOf(node).examine(), concernsOf(node).weakPoints()];
  const notices = concernsOf(node).notices();
  return {
    ...report,
    ...(concerns.length > 0 && { concerns }),
    ...(weakPoints.length > 0 && { weakPoints }),
    ...(lags.length > 0 && { lags }),
    ...(notices.length > 0 && { notices }),
  };
}

function readReport({ node, runner, mirror: { fault } }: ReportSources, wanted: number): NodeReport {
  const parts = [...node.startup.parts()];
  if (fault !== undefined) parts.push({ name: 'registry', state: 'failed', reason: withoutCode(fault.message) });
  const resources = runner.shownStates();
  // An outage of another system must not fail each `apply`, or hold up a rolling restart.
  const states = new Set([...parts, ...runner.states()].map(({ state }) => state));
  if (runner.revision < wanted && fault === undefined) states.add('starting');
  const state = (['starting', 'failed'] as const).find((one) => states.has(one)) ?? 'ready';
  const report: NodeReport = { node: node.name, state, revision: runner.revision, parts, resources };
  const concerns = concernsOf(node).list();
  return concerns.length === 0 ? report : { ...report, concerns };
}

/** The failures that a report has outside of its warnings. */
export function findFailures({ runner, mirror: { fault } }: Omit<ReportSources, 'node'>): readonly HealthFinding[] {
  const ofRegistry = fault === undefined ? [] : [{ id: 'registry', reason: withoutCode(fault.message) }];
  return [...ofRegistry, ...runner.shownStates().filter(needsAttention)].map(({ id, reason = '' }) => ({
    kind: 'stopped',
    subject: id,
    message: reason,
    remedy: 'Correct it, or what the reason names.',
  }));
}

/** Asks all members at the same time. */
export function collectReports(node: HostNode, query: ReportQuery): Promise<readonly NodeReport[]> {
  const names = node.members().map(({ name }) => name);
  return Promise.all(names.toSorted().map((name) => askMember(node, name, query)));
}

/** For a tenant, whose reports say nothing about nodes. So it rejects with `deadline-exceeded` if one is behind or does not answer. */
export async function awaitNewest({ node, mirror }: ReportSources, query: ReportQuery): Promise<readonly NodeReport[]> {
  const { revision } = (await mirror.current()).log;
  const reports = await collectReports(node, { ...query, revision });
  if (reports.every((report) => report.state === 'unused' || report.revision >= revision)) return reports;
  const text = 'the change is committed, but not all nodes have applied it yet: ask the operator to check the nodes';
  throw new ClusterError('deadline-exceeded', text);
}

/** A member that restarts during the wait is asked again. */
async function askMember(node: HostNode, name: string, query: ReportQuery): Promise<NodeReport> {
  const {
    rpc,
    parts: { clock },
  } = node;
  const offers = (service: string): boolean => rpc.instances(service).some((instance) => instance.node === name);
  const start = clock.now();
  const restMs = (): number => Math.max(0, Math.floor(start + (query.waitMs ?? 0) - clock.now()));
  const empty = { node: name, revision: 0, parts: [], resources: [] };
  const isCore = node.members().find((member) => member.name === name)?.tags?.[coreTag.name] === coreTag.value;
  for (;;) {
    try {
      if (isCore) return { ...empty, state: 'unused', ...(await askConcerns(node, name)) };
      const waitMs = restMs();
      const options = { node: name, timeoutMs: waitMs + answerMs, [retriedByCaller]: () => restMs() > 0 };
      return await rpc.client(resourceContract).report({ ...query, waitMs }, options);
    } catch (error) {
      const status = node.members().find((member) => member.name === name)?.status;
      const isUnused = status === 'alive' && offers('scalebus.node') && !offers(resourceContract.name);
      const isOver = restMs() === 0 || status === undefined || node.state !== 'running';
      if (isUnused && (isOver || clock.now() - start >= offerMs)) return { ...empty, state: 'unused' };
      const link = { name: 'link', state: 'failed', reason: withoutCode(errorText(error)) } as const;
      if (isOver) return { ...empty, state: 'unreachable', parts: [link] };
      await sleep(clock, retryPauseMs(clock, { budget: 'node reports', pause: askAgainMs }, error));
    }
  }
}

/** A node of `scalebus/core` never offers the service for reports, but it has warnings. */
async function askConcerns({ rpc }: HostNode, name: string): Promise<Pick<NodeReport, 'concerns' | 'notices'>> {
  const options = { node: name, timeoutMs: answerMs };
  const hasNotices = nodesOf(rpc, noticesWire.service, noticesWire.name).includes(name);
  const [concerns, notices] = await Promise.all([
    ask(rpc, concernsWire, undefined, options),
    hasNotices ? ask(rpc, noticesWire, undefined, options) : [],
  ]);
  return { ...(concerns.length > 0 && { concerns }), ...(notices.length > 0 && { notices }) };
}
