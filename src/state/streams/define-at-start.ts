import { ClusterError, errorText } from '../../base/errors.ts';
import { type FailureClass, isTransient } from '../../base/failures.ts';
import { retry } from '../../base/time/retry.ts';
import { startGraceMs } from '../../base/time/start-grace.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { registry } from '../registry/feature.ts';

/** How much later than this node the voters may start. */
const voterWaitMinutes = 5;

/**
 * Runs the definition of a stream that needs the registry. Machines start in any order, so it is repeated until this
 * node has reached the registry for the first time, and a little longer, while the stream gets its leader.
 */
export async function defineAtStart<T>(host: FeatureHost, stream: string, define: () => Promise<T>): Promise<T> {
  const { clock } = host.environment;
  const deadlineMs = clock.now() + voterWaitMinutes * 60_000;
  const isConnecting = (): boolean => host.api(registry).isPresent && host.api(registry).state === 'connecting';
  // An attempt that began without the registry can fail after the voters have arrived.
  let untilMs = -Infinity;
  let wasConnecting = false;
  const classify = (error: unknown): FailureClass => {
    if (wasConnecting) untilMs = Math.min(deadlineMs, clock.now() + startGraceMs);
    return isTransient(error) && host.state === 'running' ? 'unknown' : 'final';
  };
  const plan = { budget: 'streams', pause: 250, isIdempotent: true, untilMs: () => untilMs, classify };
  try {
    return await retry(clock, plan, () => {
      wasConnecting = isConnecting();
      return define();
    });
  } catch (cause) {
    if (clock.now() < deadlineMs || !isConnecting()) throw cause;
    const text = `stream ${stream} cannot be defined: after ${voterWaitMinutes} minutes, the voters of the registry have not started`;
    throw new ClusterError('unavailable', `${text}: ${errorText(cause)}`, { cause });
  }
}
