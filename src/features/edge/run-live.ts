import type { ServiceClient } from '../../cluster/rpc/service-types.js';
import { LiveLink, type LiveLinkParts, type LiveMessage } from './live-link.js';
import type { EdgeMethods } from './edge-contract.js';
import { PushQueue } from '../../core/collections/push-queue.js';

/** Messages that wait for a slow hub. Further events are dropped, because they are of the moment; streams keep what must arrive. */
const waitingMax = 10_000;

/** The edge's side of a live link, from its start to its end. */
export async function runLive(
  client: ServiceClient<EdgeMethods>,
  parts: Pick<LiveLinkParts, 'bus' | 'logger' | 'edge' | 'metrics' | 'groupsOf'>,
  signal: AbortSignal,
): Promise<void> {
  const queue = new PushQueue<LiveMessage>();
  let link: LiveLink | undefined;
  try {
    for await (const message of client.live(queue, { signal })) {
      if (message.kind === 'start') {
        const { patterns } = message;
        const hasRoom = (): boolean => queue.size < waitingMax;
        link = new LiveLink({ ...parts, patterns, send: (one) => queue.push(one), hasRoom });
      } else link?.receive(message);
    }
  } finally {
    link?.stop();
    queue.end();
  }
}
