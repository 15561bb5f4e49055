import type { FeatureHost } from '../../../host/feature.js';
import { askEach, type NodeAnswers } from '../../../host/operations/ask-nodes.js';
import type { Wire, WireInput, WireOutput } from '../../../host/operations/wire.js';
import { lostNodesPath } from '../../registry/api/lost-nodes.js';
import { registry } from '../../registry/feature.js';
import { resourceService } from '../api/resource-changes.js';
import { findOlderNodes, type TenantQuery, tenantWires } from './tenant-wires.js';

/** Has a key for each node with a data folder that has seen a tenant. Members forget a node that is away, and this list does not. */
export const tenantNodesPath = '/scalebus/tenant-nodes';

/** What all nodes have of some tenants. */
export interface ClusterFindings {
  /** By tenant, and then by sort. A tenant without things is left out. */
  readonly counts: ReadonlyMap<string, Readonly<Record<string, number>>>;
  /** The bytes that each tenant stores, without replicas. */
  readonly sizes: ReadonlyMap<string, number>;
  /** Those of the nodes that have answered. They usually pass within seconds. */
  readonly doubts: readonly string[];
  /** The doubts, and the nodes that could not be asked. */
  readonly obstacles: readonly string[];
}

/** The answers of all nodes. */
export interface TenantAnswers<Answer> extends NodeAnswers<Answer> {
  /** Listed nodes that do not run. */
  readonly away: readonly string[];
  /** The same, if they are declared lost. */
  readonly lost: readonly string[];
  /** Nodes of an earlier release, which lack the method. */
  readonly older: readonly string[];
}

/** Calls a method on each node, and names all nodes that may have something of tenants and give no answer. */
export async function askTenantNodes<W extends Wire>(
  host: FeatureHost,
  wire: W,
  input: WireInput<W>,
  timeoutMs: number,
): Promise<TenantAnswers<WireOutput<W>>> {
  const keys = host.api(registry);
  const [listed, lost] = await Promise.all([keys.children(tenantNodesPath), keys.children(lostNodesPath)]);
  const older = findOlderNodes(host.rpc.instances(resourceService.name));
  const { answers, missing } = await askEach(host.rpc, wire, input, { timeoutMs });
  const known = new Set([...older, ...[...answers, ...missing].map(({ node }) => node)]);
  const gone = listed.filter((node) => !known.has(node));
  const away = gone.filter((node) => !lost.includes(node));
  return { answers, missing, older, away, lost: gone.filter((node) => lost.includes(node)) };
}

/** Asks each node. It changes nothing. */
export async function searchCluster(
  host: FeatureHost,
  query: TenantQuery,
  timeoutMs: number,
): Promise<ClusterFindings> {
  const { answers, missing, away, older } = await askTenantNodes(host, tenantWires.search, query, timeoutMs);
  const counts = new Map<string, Record<string, number>>();
  const sizes = new Map<string, number>();
  for (const { tenant, what, count, bytes, isShared } of answers.flatMap(({ answer }) => answer.counts)) {
    const has = counts.get(tenant) ?? {};
    has[what] = isShared ? Math.max(has[what] ?? 0, count) : (has[what] ?? 0) + count;
    counts.set(tenant, has);
    sizes.set(tenant, (sizes.get(tenant) ?? 0) + bytes);
  }
  const doubts = answers.flatMap(({ node, answer }) => answer.doubts.map((why) => `node ${node}: ${why}`));
  const obstacles = [
    ...away.map((node) => `node ${node} is offline: start it, or give it up with scalebus lose ${node}`),
    ...older.map((node) => `node ${node} has an earlier release: upgrade it`),
    ...missing.map(({ node, error }) => `node ${node} does not answer: ${error}`),
    ...doubts,
  ];
  return { counts, sizes, doubts, obstacles };
}
