import type { ServiceClient } from '../../cluster/rpc/service-types.js';
import type { PartChannel } from './hub-connection.js';
import type { ByteThrottle } from './byte-throttle.js';
import type { EdgeMethods, ChannelMessage } from './edge-contract.js';
import { PushQueue } from '../../base/collections/push-queue.js';

/** What is sent, and how fast. */
interface Way {
  readonly log: string;
  readonly throttle: ByteThrottle | undefined;
}

/** Passes messages on no faster than the limit allows. */
async function* throttledMessages(
  messages: AsyncIterable<ChannelMessage>,
  throttle: ByteThrottle,
): AsyncGenerator<ChannelMessage, undefined> {
  for await (const message of messages) {
    if (message.kind === 'part') await throttle.take(message.chunk.length);
    yield message;
  }
}

/** Begins to send a log to a hub, with many parts on their way at once. The channel keeps their order. */
export function openChannel(client: ServiceClient<EdgeMethods>, stream: string, { log, throttle }: Way): PartChannel {
  const messages = new PushQueue<ChannelMessage>();
  messages.push({ kind: 'open', stream, log });
  const close = new AbortController();
  return {
    send: (part) => messages.push({ kind: 'part', ...part }),
    positions: client.send(throttle === undefined ? messages : throttledMessages(messages, throttle), {
      signal: close.signal,
    }),
    close: () => {
      messages.end();
      close.abort();
    },
  };
}
