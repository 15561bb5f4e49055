import type { Clock } from '../../../base/clock.js';
import type { BrokerCluster } from './broker-cluster.js';
import { offlineMsMax } from './offline-events.js';

/**
 * Keeps a client's retained "online" from replacing that of its next connection. Call it after publishing a retained
 * message on the topic of the client's will.
 *
 * A new connection waits until the node of the previous one has stored its retained messages, but for `offlineMsMax` at
 * most, because that node may be dead. If it was only paused or cut off, its message arrives later and overwrites the
 * newer one. That value is gone, so the client is disconnected, which makes it publish the value again.
 */
export async function repairLatePresence(
  cluster: BrokerCluster,
  clock: Clock,
  { publisher: clientId, topic }: { readonly publisher: string; readonly topic: string },
): Promise<void> {
  const publishedAt = clock.now();
  await cluster.retainedWrites.whenOwnStored([cluster.slotOf(topic)]);
  if (clock.now() - publishedAt < offlineMsMax) return;
  const response = await cluster.request(clientId, { kind: 'list', clientId });
  for (const { isConnected, connection } of response.kind === 'clients' ? response.clients : []) {
    // The messages of one node are stored in order, so a connection on this node is not affected.
    if (!isConnected || connection.node === cluster.peers.self) continue;
    cluster.notices.send(connection.node, { kind: 'disconnect', connection: connection.id, why: 'lost' });
  }
}
