import { ClusterError } from '../../core/errors.js';
import { copiesOf } from '../../host/copies.js';
import type { FeatureHost } from '../../host/feature.js';
import { placementOf } from '../../state/placement/feature.js';
import { SharedClient } from './shared-client.js';

/** Lets a node own and change shared data. */
export async function start(host: FeatureHost): Promise<SharedClient> {
  if (host.state !== 'running') throw new ClusterError('stopped', 'the node has stopped', { ran: false });
  const { clock, random, logger } = host.parts;
  const placement = await placementOf(host);
  const isStrict = copiesOf(host) !== undefined;
  return new SharedClient({ placement, clock, random: random.fork('shared'), logger, isStrict });
}
