import { ClusterError } from '../../core/errors.js';
import { createSharedData } from '../../shared/create-shared-data.js';
import type { SharedData } from '../../spi/shared.js';
import type { ClusterNode } from '../cluster-node.js';
import type { NodeEnvironment } from '../environment.js';

/** Loads shared data and placement at the first call of a collection. */
export function createLazyShared(node: ClusterNode, { modules, clock, random, logger }: NodeEnvironment): SharedData {
  return createSharedData(async () => {
    const { SharedClient } = modules ?? (await import('../../shared/shared-client.js'));
    if (node.state !== 'running') throw new ClusterError('stopped', 'the node has stopped', { ran: false });
    const placement = await node.parts.placement();
    const client = new SharedClient({ placement, clock, random: random.fork('shared'), logger });
    node.parts.onStop('shared', async () => client.stop());
    return client;
  });
}
