import { ClusterError } from '../../base/errors.ts';
import { createLazyMethods } from '../../host/lazy-methods.ts';
import { defineFeature, type Feature } from '../../host/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import type { ActiveJobRun, JobOptions, Jobs } from './api.ts';
import type { JobContract } from './define-job.ts';
import type { NodeJobs } from './node-jobs.ts';
import { serveJobs } from './serve-jobs.ts';

/** Work that runs on one node at a time, either on a schedule or once for each id. */
export const jobs: Feature<NodeJobs, Jobs, { readonly drainMs: number }> = defineFeature({
  name: 'jobs',
  uses: [registry, streams],
  // Stops before the other features, which running handlers may still use.
  stops: 'first',
  startsWhileDraining: true,
  load: () => import('./start.ts'),
  operations: () => import('./operations.ts'),
  api: (host): Jobs => ({
    ...createLazyMethods(
      (): Promise<Jobs> => host.use(jobs),
      [
        'start',
        'startMany',
        'status',
        'wait',
        'list',
        'cancel',
        'retry',
        'add',
        'pause',
        'resume',
        'retryAll',
        'cancelAll',
        'removeAll',
      ],
    ),
    define: async (job: string | JobContract, options: JobOptions, run: (run: ActiveJobRun) => unknown) => {
      if (host.state !== 'running') throw new ClusterError('stopped', 'the node has stopped');
      return (await host.use(jobs)).define(job, options, run);
    },
  }),
  onRunning: (host) =>
    host.api(registry).whenPresent(() => {
      if (!host.stopRequested.cancelled) serveJobs(host, () => host.use(jobs));
    }),
});
