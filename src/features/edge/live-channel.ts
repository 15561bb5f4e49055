import type { Access } from '../../cluster/access/api.js';
import type { ServiceClient } from '../../cluster/rpc/service-types.js';
import { type Outbox, receiveMessages, sendMessages } from './carry-messages.js';
import { LiveLink, type LiveLinkParts, type LiveMessage } from './live-link.js';
import type { EdgeMethods, LiveStart } from './edge-contract.js';
import { ClusterError } from '../../base/errors.js';
import { PushQueue } from '../../base/collections/push-queue.js';

/** Messages that wait for a slow other side. Further events are dropped, because they are of the moment; streams keep what must arrive. */
const waitingMax = 10_000;

/** What each side of a live link takes from its node. */
type LiveParts = Pick<LiveLinkParts, 'bus' | 'logger' | 'edge' | 'metrics' | 'groupsOf' | 'quotas' | 'adaptRequest'>;

/** The edge's side of a live link, from its start to its end. */
export async function runLive(
  client: ServiceClient<EdgeMethods>,
  parts: LiveParts,
  signal: AbortSignal,
): Promise<void> {
  const queue = new PushQueue<LiveMessage>();
  let link: LiveLink | undefined;
  try {
    await receiveMessages(client.live(queue, { signal }), (message) => {
      if (message.kind === 'start') {
        const { patterns } = message;
        const hasCapacity = (): boolean => queue.size < waitingMax;
        link = new LiveLink({ ...parts, patterns, send: (one) => queue.push(one), hasCapacity });
      } else link?.receive(message);
    });
  } finally {
    link?.stop();
    queue.end();
  }
}

/** The hub's side of a live link. The rights of the account say what crosses it. */
export function serveLive(
  messages: AsyncIterable<LiveMessage>,
  parts: LiveParts,
  access: Access,
): AsyncIterable<LiveMessage | LiveStart> {
  return sendMessages(() => openLive(messages, parts, access));
}

function openLive(
  messages: AsyncIterable<LiveMessage>,
  parts: LiveParts,
  access: Access,
): Outbox<LiveMessage | LiveStart> {
  const { publish, subscribe, answer, request } = access.rightsOf(parts.edge);
  const queue = new PushQueue<LiveMessage | LiveStart>();
  // An edge that does not read would never get to the error, so the link lets go of everything at once.
  const disconnect = parts.quotas?.connect((why) => {
    link.stop();
    queue.clear();
    queue.fail(new ClusterError('overloaded', why));
  });
  queue.push({ kind: 'start', patterns: { sent: publish, asked: request, accepted: subscribe, answered: answer } });
  const link = new LiveLink({
    ...parts,
    principal: access.principalOf(parts.edge),
    patterns: { sent: subscribe, asked: answer, accepted: publish, answered: request },
    send: (message) => queue.push(message),
    hasCapacity: () => queue.size < waitingMax,
  });
  // The edge has gone: the end of its messages is the end of the link.
  void receiveMessages(messages, (message) => link.receive(message)).then(
    () => queue.end(),
    () => queue.end(),
  );
  const close = (): void => {
    link.stop();
    disconnect?.();
  };
  return { queue, close };
}
