import { type FailureClass, isFailover, isOverload } from '../../base/failures.ts';
import { retry } from '../../base/time/retry.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';

/**
 * Time for which a request is retried. It is longer than a leader failover after a stop or crash, and shorter than the
 * deadline of a call.
 */
const failoverMs = 3000;
const retryIntervalMs = 50;

/**
 * Runs on a hub, the cluster that collects the streams of remote edges. An edge connects to any hub node, so this
 * forwards its idempotent request to the leader of the stream. It retries through a failover, a lost link or an
 * overload, because an error closes the edge's channel: the edge would back off, request its position and resend its
 * records.
 */
export function callLeader<T>(
  streams: NodeStreams,
  stream: string,
  request: (leader: ReturnType<NodeStreams['hostOf']>) => Promise<T>,
): Promise<T> {
  const { clock } = streams.parts;
  const plan = {
    budget: 'edges',
    pause: retryIntervalMs,
    untilMs: clock.now() + failoverMs,
    isIdempotent: true,
    classify,
  };
  return retry(clock, plan, () => request(streams.hostOf(stream)));
}

/**
 * `unknown` means that the request may or may not have run, so an idempotent one is retried. `final` is not retried.
 */
function classify(error: unknown): FailureClass {
  return isFailover(error) || isOverload(error) ? 'unknown' : 'final';
}
