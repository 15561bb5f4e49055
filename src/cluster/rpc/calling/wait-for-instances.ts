import { onAbort } from '../../../base/abort-listener.ts';
import { ClusterError, markAsNotRun } from '../../../base/errors.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { ServiceDescription } from '../api.ts';
import { cancelledError } from './calling-context.ts';
import type { RpcClients } from './rpc-clients.ts';

export interface InstanceRequirement {
  readonly service: ServiceDescription;
  readonly instancesMin: number;
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

/**
 * Implements `whenAvailable`, with which a program waits for a service that it depends on. Resolves when at least
 * `instancesMin` instances can be called. At the timeout it rejects with `deadline-exceeded`, or with `incompatible` if
 * that is why no instance can be called. Rejects with `stopped` as soon as this node stops.
 */
export async function waitForInstances(
  clients: RpcClients,
  { service, instancesMin, timeoutMs, signal }: InstanceRequirement,
): Promise<void> {
  const pool = clients.createPool(service, undefined);
  const isAvailable = (): boolean => pool.reachable.length >= instancesMin;
  await waitUntil(
    clients.shared.clock,
    timeoutMs,
    () => signal?.aborted === true || clients.stopReason !== undefined || isAvailable(),
    (check) => clients.changed.add(check),
    (check) => signal && onAbort(signal, check),
  );
  if (signal?.aborted === true) throw markAsNotRun(cancelledError(signal.reason));
  if (clients.stopReason !== undefined) throw pool.explainNoTarget({});
  if (isAvailable()) return;
  const { length } = pool.reachable;
  const reason = pool.explainNoTarget({});
  if (length === 0 && reason.code === 'incompatible') throw reason;
  const text = `${length} of ${instancesMin} instances of ${service.name} can be reached after ${timeoutMs} ms`;
  throw markAsNotRun(new ClusterError('deadline-exceeded', text));
}
