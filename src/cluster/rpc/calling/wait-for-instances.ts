import { after } from '../../../base/clock.ts';
import { ClusterError, markAsNotRun } from '../../../base/errors.ts';
import type { ServiceDescription } from '../api.ts';
import type { RpcClients } from './rpc-clients.ts';

export interface InstanceRequirement {
  readonly service: ServiceDescription;
  readonly instancesMin: number;
  readonly timeoutMs: number;
}

/**
 * Implements `whenAvailable`, with which a program waits for a service that it depends on. Resolves when at least
 * `instancesMin` instances can be called. At the timeout it rejects with `deadline-exceeded`, or with `incompatible` if
 * that is why no instance can be called. Rejects with `stopped` as soon as this node stops.
 */
export function waitForInstances(
  clients: RpcClients,
  { service, instancesMin, timeoutMs }: InstanceRequirement,
): Promise<void> {
  const pool = clients.createPool(service, undefined);
  const { clock } = clients.shared;
  return new Promise((resolve, reject) => {
    const stopWaiting = (): void => {
      cancelTimer();
      unlisten();
    };
    const check = (): void => {
      if (clients.stopReason !== undefined) reject(pool.explainNoTarget({}));
      else if (pool.reachable.length >= instancesMin) resolve();
      else return;
      stopWaiting();
    };
    const cancelTimer = clock.setTimer(after(clock.now(), timeoutMs), () => {
      stopWaiting();
      const { length } = pool.reachable;
      const reason = pool.explainNoTarget({});
      if (length === 0 && reason.code === 'incompatible') {
        reject(reason);
        return;
      }
      const text = `${length} of ${instancesMin} instances of ${service.name} can be reached after ${timeoutMs} ms`;
      reject(markAsNotRun(new ClusterError('deadline-exceeded', text)));
    });
    const unlisten = clients.changed.add(check);
    check();
  });
}
