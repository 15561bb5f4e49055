import { sameBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { bytesToMessage } from '../machine/slot/stored-message.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { offlineMsMax } from './offline-events.ts';

type Presence = Pick<Message, 'topic' | 'publisher' | 'payload'>;

/**
 * Keeps a client's retained "online" from replacing that of its next connection. Call it after publishing a retained
 * message on the topic of the client's will.
 *
 * A new connection waits until the node of the previous one has stored its retained messages, but for `offlineMsMax` at
 * most, because that node may be dead. If it was only paused or cut off, its message arrives later and may overwrite
 * the newer one. That value is then gone, so the client is disconnected, which makes it publish the value again.
 */
export async function repairLatePresence(cluster: BrokerCluster, clock: Clock, message: Presence): Promise<void> {
  const { publisher: clientId, topic } = message;
  const { wasJustPaused } = cluster;
  const publishedAt = clock.now();
  await cluster.retainedWrites.markAsPresence(cluster.slotOf(topic));
  if (!wasJustPaused && clock.now() - publishedAt < offlineMsMax) return;
  const response = await cluster.request(clientId, { kind: 'list', clientId });
  for (const { isConnected, connection } of response.kind === 'clients' ? response.clients : []) {
    // The messages of one node are stored in order, so a connection on this node is not affected.
    if (!isConnected || connection.node === cluster.peers.self || !(await isRetained(cluster, message))) continue;
    cluster.notices.send(connection.node, { kind: 'disconnect', connection: connection.id, why: 'lost' });
  }
}

/** Whether the retained message of the topic is this one, or an equal one of the same client. */
async function isRetained(cluster: BrokerCluster, { topic, publisher, payload }: Presence): Promise<boolean> {
  const page = await cluster.request(topic, { kind: 'read', filter: topic, after: '' });
  if (page.kind !== 'page') return false;
  const [bytes] = page.messages;
  // An empty message deletes the retained one.
  if (bytes === undefined) return payload.length === 0;
  const stored = bytesToMessage(bytes, 0);
  return stored?.publisher === publisher && sameBytes(stored.payload, payload);
}
