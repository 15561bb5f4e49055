import type { StreamDefinition } from '../../state/streams/api.ts';
import type { QueueLeader } from './bridge-parts.ts';

/** The remedy in the warnings about a queue that fills. Applying either change takes effect immediately. */
export const fullQueueRemedy =
  'see scalebus bridge ls for why it does not drain. To gain time, raise queue.bytes or queue.messages. ' +
  'To release the senders and give up the oldest messages, set queue.whenFull to drop-oldest';

/** Returns how close a queue is to refusing messages, from 0 to 1. It is 0 for a queue that never refuses. */
export function findQueueFill(log: QueueLeader['log'], { retention = {}, whenFull }: StreamDefinition): number {
  if (whenFull !== 'refuse') return 0;
  const { bytes = Infinity, events = Infinity } = retention;
  return Math.min(1, Math.max(log.bytesFrom(log.first) / bytes, (log.next - log.first) / events));
}
