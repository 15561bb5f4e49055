import { type FailureClass, isFailover, isOverload } from '../../base/failures.js';
import { retry } from '../../base/time/retry.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';

/** Longer than the change of a leader after a stop or a crash, and shorter than the deadline of a call. */
const takeOverMs = 3000;
const askAgainMs = 50;

/**
 * Passes an idempotent request of an edge to the leader of a stream. It retries through a failover, a lost link or an overload, because an error
 * ends the edge's channel: the edge pauses, asks for its position and sends its records again.
 */
export function askLeader<T>(
  streams: NodeStreams,
  stream: string,
  ask: (leader: ReturnType<NodeStreams['hostOf']>) => Promise<T>,
): Promise<T> {
  const { clock } = streams.parts;
  const plan = { budget: 'edges', pause: askAgainMs, untilMs: clock.now() + takeOverMs, isIdempotent: true, classify };
  return retry(clock, plan, () => ask(streams.hostOf(stream)));
}

function classify(error: unknown): FailureClass {
  return isFailover(error) || isOverload(error) ? 'unknown' : 'final';
}
