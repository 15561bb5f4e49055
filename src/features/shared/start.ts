import { ClusterError } from '../../core/errors.js';
import type { FeatureHost } from '../../host/feature.js';
import { placementOf } from '../../state/placement/feature.js';
import { SharedClient } from './shared-client.js';

/** Lets a node own and change shared data. */
export async function start(host: FeatureHost): Promise<SharedClient> {
  if (host.state !== 'running') throw new ClusterError('stopped', 'the node has stopped', { ran: false });
  const { clock, random, logger } = host.parts;
  return new SharedClient({ placement: await placementOf(host), clock, random: random.fork('shared'), logger });
}
