import type { RpcApi } from '../../cluster/rpc/api.ts';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { callWire } from '../../host/operations/call-nodes.ts';
import { nodeWires } from '../../node/operations.ts';
import type { NodeFigures } from '../../node/summary/node-figures.ts';
import type { Round } from './fleet-figures.ts';

/** The services that contribute to the figures. A node that runs none of them is not queried. */
const services = ['devices', 'mqtt', 'rules', 'bridges', 'streams'].map((name) => `scalebus.${name}`);
const timeoutMs = 5000;

/**
 * Fetches the figures for the console's fleet overview, which are counts such as connected devices and active alarms,
 * from each contributing node. The result has `undefined` for a node that did not respond. Never rejects.
 */
export async function fetchFigures(rpc: RpcApi, { clock, logger }: { clock: Clock; logger: Logger }): Promise<Round> {
  const [atMs, nowMs] = [clock.wallMs(), clock.now()];
  const names = new Set(services.flatMap((name) => rpc.instances(name).map(({ node }) => node)));
  const fetchOne = async (node: string): Promise<readonly [string, NodeFigures | undefined]> => {
    try {
      return [node, await callWire(rpc, nodeWires.figures, undefined, { node, timeoutMs })];
    } catch (error) {
      logger.debug('a node has not given its figures', { node, error });
      return [node, undefined];
    }
  };
  return { atMs, nowMs, nodes: new Map(await Promise.all(Array.from(names, fetchOne))) };
}
