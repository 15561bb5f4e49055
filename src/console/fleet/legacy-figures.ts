/** The consumer metric of nodes up to release 0.2.0, which do not have the method `figures`. */
import type { RpcApi } from '../../cluster/rpc/api.js';
import { callWire } from '../../host/operations/call-nodes.js';
import { nodeWires } from '../../node/operations.js';
import { figureMetrics, type NodeFigures } from '../../node/summary/node-figures.js';

const legacyConsumersMetric = 'scalebus_consumer_waiting';

/**
 * Derives an older node's figures (its counts of devices, alarms and backlogs for the console's fleet overview) from
 * its general statistics. Such a node sums all states of a bridge, and counts a bridge's queue as a consumer, so those
 * two figures can be unknown if its bridge metric is not zero.
 */
export async function fetchLegacyFigures(
  rpc: RpcApi,
  node: string,
  timeoutMs: number,
): Promise<NodeFigures | undefined> {
  const query = { rowsMax: 1, metrics: Object.values({ ...figureMetrics, consumers: legacyConsumersMetric }) };
  const { totals } = await callWire(rpc, nodeWires.stats, query, { node, timeoutMs });
  if (totals === undefined) return undefined;
  const read = (name: string): number => totals.metrics[name] ?? 0;
  const hasBridges = read(figureMetrics.bridges) > 0;
  return {
    upMs: totals.process?.upMs ?? totals.nowMs,
    devices: read(figureMetrics.devices),
    connections: read(figureMetrics.connections),
    reports: read(`${figureMetrics.reports}:published`),
    alarms: read(figureMetrics.alarms),
    bridges: hasBridges ? undefined : 0,
    consumers: hasBridges && read(legacyConsumersMetric) > 0 ? undefined : read(legacyConsumersMetric),
    edges: read(figureMetrics.edges),
  };
}
