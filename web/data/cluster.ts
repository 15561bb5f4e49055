/**
 * The cluster state that all views of the web console share. The page polls for samples. A sample has the statistics of
 * all nodes at one time, and `by` names the node that has collected them. This file derives rates, chart series and a
 * list of problems from consecutive samples.
 */
import { useMemo, useRef } from 'preact/hooks';
import type { SessionInfo } from '../../src/console/access/session-handlers.ts';
import type { ClusterSampleData, SampledNode } from '../../src/console/cluster-sample.ts';
import type { NodeSummary } from '../../src/node/summary/api.ts';
import { address } from './addresses.ts';
import { type Loaded, useApi } from './api.ts';
import { bytesToText, sumOf } from './format.ts';
import type { Problem } from './list-problems.ts';

/** A point of a time series. */
export type Point = readonly [atMs: number, value: number];

/** The latest sample of the cluster, with the rates and time series computed from earlier samples. */
export interface Cluster extends ClusterSampleData {
  /** Returns the increase per second of one of a node's counters. */
  readonly rate: (node: SampledNode, read: (stats: NodeSummary) => number | undefined) => number | undefined;
  /** Events per second that are published in the whole cluster. */
  readonly published: readonly Point[];
  /** Events per second that the nodes send to each other. */
  readonly sent: readonly Point[];
  readonly problems: readonly Problem[];
}

/** The props of every view. */
export interface ViewProps {
  readonly session: SessionInfo;
  readonly cluster: Loaded<Cluster>;
  /** The problems in all areas that the session may view, most severe first. */
  readonly problems: readonly Problem[];
}

/** Reads a metric of a node by its name without the prefix `scalebus_`. */
export function metricOf(stats: NodeSummary | undefined, name: string): number | undefined {
  return stats?.totals.metrics[`scalebus_${name}`];
}

/** Number of events that a node has dropped, or whose delivery is unknown. */
export function countLostEvents(stats: NodeSummary | undefined): number {
  return sumOf(['events_refused', 'events_unsent', 'events_dropped', 'delivery_unknown'], (name) =>
    metricOf(stats, `bus_${name}_total`),
  );
}

/** Formats the number of responding nodes and of expected nodes, such as `2 of 3`. */
export function countNodes({ nodes, gone: formerMembers }: Cluster): string {
  // Former members that failed are still expected, unlike those that left.
  const failed = formerMembers.filter(({ status }) => status === 'failed');
  return `${nodes.filter(({ stats }) => stats).length} of ${nodes.length + failed.length}`;
}

/**
 * A node that buffers more bytes of events than this for one peer is shown as a problem, because that link is too slow.
 */
export const slowLinkBytes: number = 1024 * 1024;
const historyMs = 300_000;

/** Polls the state of all nodes. Rates and time series start when the page opens. */
export function useCluster(session: SessionInfo): Loaded<Cluster> {
  const loaded = useApi(session.view.includes('cluster') ? address('overview') : undefined, 900);
  // The last five samples. Rates are computed against the oldest, which smooths them.
  const recent = useRef<readonly Cluster[]>([]);
  const data = useMemo(() => {
    if (loaded.data === undefined) return undefined;
    const next = toCluster(loaded.data, recent.current[0]?.nodes ?? [], recent.current.at(-1));
    recent.current = [...recent.current.slice(-4), next];
    return next;
  }, [loaded.data]);
  return { ...loaded, data };
}

function toCluster(
  sample: ClusterSampleData,
  baselineNodes: readonly SampledNode[],
  previous: Cluster | undefined,
): Cluster {
  const { nodes, atMs } = sample;
  const rate = createRate(baselineNodes);
  // A rate needs two samples of a node. Until every responding node has two, the sum over the cluster would be too low,
  // so no point is added to the charts. `countLostEvents` serves as an arbitrary counter for this test.
  const hasRates = nodes.every((node) => node.stats === undefined || rate(node, countLostEvents) !== undefined);
  const appendPoint = (points: readonly Point[] | undefined, value: number): readonly Point[] =>
    points === undefined || !hasRates
      ? (points ?? [])
      : [...points.filter(([ms]) => atMs - ms < historyMs), [atMs, Math.round(10 * value) / 10]];
  return {
    ...sample,
    rate,
    published: appendPoint(
      previous?.published,
      sumOf(nodes, ({ stats }) => stats?.totals.publishedPerSecond),
    ),
    sent: appendPoint(
      previous?.sent,
      sumOf(nodes, (node) => rate(node, (stats) => metricOf(stats, 'bus_events_sent_total'))),
    ),
    problems: [
      ...sample.gone
        .filter(({ status }) => status === 'failed')
        .map(({ name }): Problem => ({
          tone: 'bad',
          text: `${name} has failed and is no longer a member.`,
          view: 'nodes',
        })),
      ...nodes.flatMap((node) => findProblems(node, sample.by, rate(node, countLostEvents) ?? 0)),
      ...findRegistryProblems(nodes),
    ],
  };
}

function findRegistryProblems(nodes: readonly SampledNode[]): readonly Problem[] {
  // Only voters of the registry report this metric: 1 on the Raft leader, and 0 on the others.
  const leaderFlags = nodes.flatMap(({ stats }) => metricOf(stats, 'registry_leader') ?? []);
  // A node that has not responded yet may be the leader.
  const haveAllResponded = nodes.every(({ stats, error }) => (stats ?? error) !== undefined);
  return haveAllResponded && leaderFlags.length > 0 && !leaderFlags.includes(1)
    ? [{ tone: 'bad', text: 'No voter of the registry leads.', view: 'registry' }]
    : [];
}

function createRate(baselineNodes: readonly SampledNode[]): Cluster['rate'] {
  return ({ name, stats }, read) => {
    const before = baselineNodes.find((one) => one.name === name)?.stats;
    if (before === undefined || stats === undefined) return undefined;
    const value =
      (1000 * ((read(stats) ?? Number.NaN) - (read(before) ?? Number.NaN))) /
      (stats.totals.nowMs - before.totals.nowMs);
    // There is no rate if a value is missing (`NaN`), or if a restart has reset the counter.
    return value >= 0 && stats.totals.nowMs > before.totals.nowMs ? value : undefined;
  };
}

function findProblems(
  { name, status, error, stats, differences = [] }: SampledNode,
  collectingNode: string,
  lostPerSecond: number,
): readonly Problem[] {
  if (error !== undefined) return [{ tone: 'bad', text: `${name} does not respond: ${error}`, view: 'nodes' }];
  const problems: Problem[] = [];
  if (status !== 'alive') problems.push({ tone: 'warn', text: `${name} is ${status}.`, view: 'nodes' });
  if (differences.length > 0) {
    problems.push({
      tone: 'warn',
      text: `${name} and ${collectingNode} disagree about ${differences.map((one) => one.name).join(', ')}.`,
      view: 'nodes',
    });
  }
  if (lostPerSecond > 0) problems.push({ tone: 'bad', text: `${name} is losing events.`, view: 'topics' });
  // A lane is a node's outgoing queue of events for one peer.
  for (const { node, linked, heldBytes: queuedBytes } of stats?.lanes ?? []) {
    if (!linked) problems.push({ tone: 'warn', text: `${name} has no link to ${node}.`, view: 'topology' });
    else if (queuedBytes > slowLinkBytes) {
      problems.push({ tone: 'warn', text: `${name} holds ${bytesToText(queuedBytes)} for ${node}.`, view: 'topology' });
    }
  }
  return problems;
}
