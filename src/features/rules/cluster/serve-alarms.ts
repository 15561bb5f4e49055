import { perNode } from '../../../host/host-of.ts';
import { placementOf } from '../../../state/placement/feature.ts';
import { withEdgeAlarms } from '../edges/with-edge-alarms.ts';
import { alarmsContract } from '../operations.ts';
import { addDeliveries } from '../receivers/add-deliveries.ts';
import { receiversOf } from '../receivers/node-receivers.ts';
import { activeAlarms } from './cluster-alarms.ts';
import { peersContract } from './peers-contract.ts';

/**
 * Registers the service that lists, acknowledges and clears alarms, once per node. A node does that when it runs a rule
 * with state, or has an edge that does.
 */
export const serveAlarms = perNode('service of alarms', (host) => {
  const { rpc } = host.clusterParts;
  const alarms = withEdgeAlarms(rpc, activeAlarms(host));
  const list: typeof alarms.list = async (query) => {
    const page = await alarms.list(query);
    const hasQueues = rpc.instances(peersContract).length + receiversOf(host).findReceivers(undefined).size > 0;
    return hasQueues ? addDeliveries(host, await placementOf(host), page) : page;
  };
  return rpc.register(alarmsContract, { ...alarms, list }, { id: 'node' });
});
