/**
 * Supports nodes up to release 0.2.0 in the console's fleet overview. They do not have the method `figures`, which
 * returns a node's counts of devices, alarms and backlogs.
 */
import type { RpcApi } from '../../cluster/rpc/api.ts';
import { callWire } from '../../host/operations/call-nodes.ts';
import { nodeWires } from '../../node/operations.ts';
import { figureMetrics, type NodeFigures } from '../../node/summary/node-figures.ts';

/** The metric in which such a node has the backlog of its stream consumers. */
const legacyConsumersMetric = 'scalebus_consumer_waiting';

/**
 * Derives the counts of an older node from its general statistics, which have one total for each metric. Two backlogs
 * cannot always be derived, and are then `undefined`:
 * - `bridges`: the total includes messages that were already delivered, so only a total of 0 gives the backlog.
 * - `consumers`: the total includes the queues of bridges, so it is only exact if it is 0 or no bridge has any
 *   messages.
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
