/**
 * Queries all nodes about tenants, for example to count their data or to confirm that a removal is complete. An offline
 * node may still have such data on its disk, so each result also says why it may be incomplete. A node is *lost* once
 * an operator has given it up with `scalebus lose`.
 */
import type { FeatureHost } from '../../../host/feature.ts';
import { callEachNode, type NodeResponses } from '../../../host/operations/call-nodes.ts';
import type { Wire, WireInput, WireOutput } from '../../../host/operations/wire.ts';
import { lostNodesPath } from '../../registry/api/lost-nodes.ts';
import { registry } from '../../registry/feature.ts';
import { type TenantQuery, tenantWires } from './tenant-wires.ts';

/**
 * Registry path with one child key for each node that has a data directory and has seen a tenant. Unlike the
 * membership, this list includes offline nodes.
 */
export const tenantNodesPath = '/scalebus/tenant-nodes';

/** The value of a node's key from the moment that it has handed over its usage until its next start. */
export const handedOverValue = 'usage handed over';

/** The merged result of searching all nodes for the data of some tenants. */
export interface ClusterSearchResult {
  /** Item counts by tenant, and then by item type. A tenant without items is omitted. */
  readonly counts: ReadonlyMap<string, Readonly<Record<string, number>>>;
  /** The bytes that each tenant stores, without replicas. */
  readonly sizes: ReadonlyMap<string, number>;
  /** Reasons why the results of the responding nodes may be incomplete. They usually clear within seconds. */
  readonly doubts: readonly string[];
  /** All reasons why the result may be incomplete: `doubts`, and the nodes that could not be queried. */
  readonly obstacles: readonly string[];
}

/** The responses to a call on all nodes, and the nodes that could not be called. */
export interface TenantResponses<Result> extends NodeResponses<Result> {
  /** Nodes under `tenantNodesPath` that are offline, but not declared lost. */
  readonly away: readonly string[];
  /** Nodes under `tenantNodesPath` that are offline and declared lost. */
  readonly lost: readonly string[];
}

/** Calls a method on every node. The result also names each node that may hold tenant data but did not respond. */
export async function callTenantNodes<W extends Wire>(
  host: FeatureHost,
  wire: W,
  input: WireInput<W>,
  timeoutMs: number,
): Promise<TenantResponses<WireOutput<W>>> {
  const registryApi = host.api(registry);
  const [registeredNodes, lost] = await Promise.all([
    registryApi.children(tenantNodesPath),
    registryApi.children(lostNodesPath),
  ]);
  const { answers, missing } = await callEachNode(host.rpc, wire, input, { timeoutMs });
  const onlineNodes = new Set([...answers, ...missing].map(({ node }) => node));
  const offlineNodes = registeredNodes.filter((node) => !onlineNodes.has(node));
  const away = offlineNodes.filter((node) => !lost.includes(node));
  return { answers, missing, away, lost: offlineNodes.filter((node) => lost.includes(node)) };
}

/** Searches every node for the data of the given tenants, without changing anything. */
export async function searchCluster(
  host: FeatureHost,
  query: TenantQuery,
  timeoutMs: number,
): Promise<ClusterSearchResult> {
  const { answers, missing, away } = await callTenantNodes(host, tenantWires.search, query, timeoutMs);
  const counts = new Map<string, Record<string, number>>();
  const sizes = new Map<string, number>();
  for (const { tenant, what, count, bytes, isShared } of answers.flatMap(({ answer }) => answer.counts)) {
    const countsByType = counts.get(tenant) ?? {};
    // `what` is the item type. Several nodes count the same shared items, so their counts must not be summed.
    countsByType[what] = isShared ? Math.max(countsByType[what] ?? 0, count) : (countsByType[what] ?? 0) + count;
    counts.set(tenant, countsByType);
    sizes.set(tenant, (sizes.get(tenant) ?? 0) + bytes);
  }
  const doubts = answers.flatMap(({ node, answer }) => answer.doubts.map((why) => `node ${node}: ${why}`));
  const obstacles = [
    ...away.map((node) => `node ${node} is offline: start it, or give it up with scalebus lose ${node}`),
    ...missing.map(({ node, error }) => `node ${node} does not answer: ${error}`),
    ...doubts,
  ];
  return { counts, sizes, doubts, obstacles };
}
