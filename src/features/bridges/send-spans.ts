import { ClusterError } from '../../base/errors.ts';
import type { BridgeFailure, BridgeMessage } from './api/bridge.ts';
import { messagingAttributes, type Tracing } from '../../io/metrics/tracing.ts';

/** Opens a span for each traced message of a batch, and ends it when the server responds. */
export async function traceBatch(
  tracing: Tracing,
  bridge: string,
  batch: readonly BridgeMessage[],
  response: Promise<readonly BridgeFailure[]>,
): Promise<readonly BridgeFailure[]> {
  const spans = batch.map(({ id, topic: remote, event: { topic, headers } }) => {
    if (headers['traceparent'] === undefined) return undefined;
    const attributes = { ...messagingAttributes('send', 'send', remote), 'messaging.message.id': id };
    return tracing.start({ name: `send ${bridge}`, kind: 'client', topic, headers, attributes });
  });
  const failures = await response.catch((error: unknown) => {
    for (const span of spans) span?.end(error);
    throw error;
  });
  const reasons = new Map(failures.map(({ index, reason }) => [index, reason]));
  for (const [index, span] of spans.entries()) {
    const reason = reasons.get(index);
    span?.end(reason === undefined ? undefined : new ClusterError('rejected', reason));
  }
  return failures;
}
