import type { FeatureHost } from '../../host/feature.ts';
import { RoleSuccession } from '../../state/placement/api/role-succession.ts';
import { placementOf } from '../../state/placement/feature.ts';
import { SharedClient } from './shared-client.ts';
import { roleName } from './shared-wire.ts';
import { isPeerOf040 } from '../../host/upgrade-from-0.4.ts';

/**
 * Starts shared data on a node, so that it can use and store shared maps, counters, sets and queues. They are kept in
 * *placement*, the cluster's replicated store for small state, as the role `roleName`.
 *
 * It also decides what happens to the node's entries at shutdown: without a data directory, it waits for another
 * node to take them over. Entries that no node takes over and no disk has are logged as lost.
 */
export async function start(host: FeatureHost): Promise<SharedClient> {
  const { clock, random, logger } = host.parts;
  const placement = await placementOf(host);
  const findSuccessor = async (): Promise<void> => {
    if (host.storage !== undefined) return;
    const ownsRecords = placement.info().some(({ role, records }) => role === roleName && records > 0);
    await new RoleSuccession(host.clusterParts.placementTable, roleName).requestSuccessor(clock, ownsRecords);
  };
  return new SharedClient({
    placement,
    clock,
    random: random.fork('shared'),
    logger,
    hasPeerOf040: () =>
      host.clusterParts.links.links().some(({ peer }) => peer.role === 'peer' && isPeerOf040(peer.capabilities)),
    findSuccessor,
    abandoned: (entries) => logger.warn(lostMessage, { entries }),
  });
}

const lostMessage =
  'shared data is lost with this shutdown, because no node stays that can take it: start the next node before you stop the last one, or set the option data';
