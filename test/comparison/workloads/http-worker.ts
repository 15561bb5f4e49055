import type { ClientTask, WorkRequest } from '../../../src/clients/http/client-types.ts';
import { ClientWorker } from '../../../src/clients/http/client-worker.ts';
import type { WorkloadContext } from '../workload.ts';

/** Starts a worker of `scalebus/client` behind the load balancer. It runs until the simulation ends. */
export function startWorker(
  { site, record }: WorkloadContext,
  request: WorkRequest,
  handler: (task: ClientTask) => unknown,
): void {
  // The worker reports each lost connection. What counts is the fate of its tasks, which the workloads record.
  new ClientWorker(site.http, request, handler, { onError: () => undefined })
    .run()
    .catch((error: unknown) => record('end of a worker', String(error)));
}
