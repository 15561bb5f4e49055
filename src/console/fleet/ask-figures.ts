import type { RpcApi } from '../../cluster/rpc/api.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import { ask, nodesOf } from '../../host/operations/ask-nodes.js';
import { nodeWires } from '../../node/operations.js';
import { figureMetrics, type NodeFigures } from '../../node/summary/node-figures.js';
import type { Round } from './fleet-figures.js';

/** A node without any of these services has no share in a figure, and is not asked. */
const services = ['devices', 'mqtt', 'rules', 'bridges', 'streams'].map((name) => `scalebus.${name}`);
const timeoutMs = 5000;
const olderConsumers = 'scalebus_consumer_waiting';

/** Asks the nodes for their figures. It never rejects. */
export async function askFigures(rpc: RpcApi, { clock, logger }: { clock: Clock; logger: Logger }): Promise<Round> {
  const [atMs, nowMs] = [clock.wallMs(), clock.now()];
  const names = new Set(services.flatMap((name) => rpc.instances(name).map(({ node }) => node)));
  const able = new Set(nodesOf(rpc, nodeWires.figures.service, nodeWires.figures.name));
  const askOne = async (node: string): Promise<readonly [string, NodeFigures | undefined]> => {
    try {
      const asked = able.has(node) ? ask(rpc, nodeWires.figures, undefined, { node, timeoutMs }) : askOlder(rpc, node);
      return [node, await asked];
    } catch (error) {
      logger.debug('a node has not given its figures', { node, error });
      return [node, undefined];
    }
  };
  return { atMs, nowMs, nodes: new Map(await Promise.all(Array.from(names, askOne))) };
}

/** A node of an earlier release has the same numbers in its summary, but it adds up all states of a bridge, and counts its queue as a consumer. */
async function askOlder(rpc: RpcApi, node: string): Promise<NodeFigures | undefined> {
  const query = { rowsMax: 1, metrics: Object.values({ ...figureMetrics, consumers: olderConsumers }) };
  const { totals } = await ask(rpc, nodeWires.stats, query, { node, timeoutMs });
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
    consumers: hasBridges && read(olderConsumers) > 0 ? undefined : read(olderConsumers),
    edges: read(figureMetrics.edges),
  };
}
