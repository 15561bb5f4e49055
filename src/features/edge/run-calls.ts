import type { ServiceClient } from '../../cluster/rpc/service-types.js';
import { PushQueue } from '../../core/collections/push-queue.js';
import type { CallMessage } from './call-message.js';
import { carryCalls, type EdgeCallsParts } from './edge-calls.js';
import type { EdgeMethods } from './edge-contract.js';

const isAny = (): boolean => true;

/** The edge's side of the calls between both, from their start to the end of the connection. The hub decides what crosses. */
export async function runCalls(
  client: ServiceClient<EdgeMethods>,
  parts: Pick<EdgeCallsParts, 'rpc' | 'logger' | 'edge'>,
  signal: AbortSignal,
): Promise<void> {
  const queue = new PushQueue<CallMessage>();
  try {
    const received = client.calls(queue, { signal });
    for await (const message of carryCalls(received, { ...parts, peer: 'hub', isOffered: isAny, isWanted: isAny })) {
      queue.push(message);
    }
  } finally {
    queue.end();
  }
}
