import { ClusterError } from '../../core/errors.js';
import { createSharedData } from './create-shared-data.js';
import type { SharedData } from './api.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import type { NodeEnvironment } from '../../node/environment.js';

/** Loads shared data and placement at the first call of a collection. */
export function createLazyShared(node: ClusterNode, { modules, clock, random, logger }: NodeEnvironment): SharedData {
  return createSharedData(async () => {
    const { SharedClient } = modules ?? (await import('./shared-client.js'));
    if (node.state !== 'running') throw new ClusterError('stopped', 'the node has stopped', { ran: false });
    const placement = await node.parts.placement();
    const client = new SharedClient({ placement, clock, random: random.fork('shared'), logger });
    node.parts.onStop('shared', async () => client.stop());
    return client;
  });
}
