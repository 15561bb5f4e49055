import type { RpcApi } from '../../cluster/rpc/api.ts';
import type { ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import { read } from '../../config/read.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import { servedContract } from '../guests/guest-contract.ts';
import {
  type LevelChange,
  levelChangeFields,
  levelQueryFields,
  type NodeLevel,
  type NodeLevels,
} from './log-level-fields.ts';
import { NodeLogger } from './node-logger.ts';

type LevelMethods = Pick<typeof servedContract.methods, 'logLevels' | 'setLogLevel' | 'ownLogLevel'>;

const { ownLogLevel } = wiresOf(servedContract);

/**
 * The methods behind `scalebus log level`. The command calls `logLevels` or `setLogLevel` on one node. That node calls
 * `ownLogLevel` on each selected node, so that a change makes a single audit entry. `name` is the name of this node.
 */
export function logLevelHandlers(name: string, rpc: RpcApi, logger: Logger): ServiceHandlers<LevelMethods> {
  // The printer filters and writes the node's log lines. There is none if the application supplies its own logger.
  const printer = logger instanceof NodeLogger ? logger.printer : undefined;
  return {
    logLevels: (query) => callNodes(rpc, read(levelQueryFields, query).node, undefined),
    setLogLevel: async (input) => {
      const { node, ...change } = read(levelChangeFields, input);
      const levels = await callNodes(rpc, node, change);
      // A change for one named node is an error if that node could not apply it.
      if (node === undefined || levels.rows[0]?.level !== undefined) return levels;
      const [missing] = levels.missing;
      if (missing !== undefined) throw new ClusterError('unavailable', `node ${node}: ${missing.error}`);
      throw new ClusterError(
        'conflict',
        `node ${node} has a logger of its program: set the level there, or follow /logging/debug/${node}`,
      );
    },
    ownLogLevel: (input) => {
      const change = input === undefined ? undefined : read(levelChangeFields, input);
      if (change?.level === 'default') printer?.resetLevel(logger);
      else if (change !== undefined) printer?.setLevel(change.level, change.durationMs, logger);
      return { node: name, ...printer?.state };
    },
  };
}

/**
 * Applies `change` on the node `onlyNode`, or on all nodes if `onlyNode` is undefined. Without a change, it just reads
 * the levels.
 */
async function callNodes(
  rpc: RpcApi,
  onlyNode: string | undefined,
  change: LevelChange | undefined,
): Promise<NodeLevels> {
  const nodes = nodesOf(rpc, servedContract).filter((node) => onlyNode === undefined || node === onlyNode);
  if (nodes.length === 0) {
    throw new ClusterError('not-found', `there is no node ${onlyNode?.slice(0, 200)}; see scalebus members`, {
      ran: false,
    });
  }
  const capable = new Set(nodesOf(rpc, servedContract, ownLogLevel.name));
  const results = await Promise.all(
    nodes.map(async (node): Promise<NodeLevel | NodeLevels['missing'][number]> => {
      if (!capable.has(node)) return { node, error: 'its release has no log level' };
      return callWire(rpc, ownLogLevel, change, { node, timeoutMs: 2000 }).catch((error: unknown) => ({
        node,
        error: errorText(error),
      }));
    }),
  );
  return { rows: results.filter((one) => !('error' in one)), missing: results.filter((one) => 'error' in one) };
}
