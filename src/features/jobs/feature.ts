import { ClusterError } from '../../base/errors.js';
import { createLazyMethods } from '../../host/lazy-methods.js';
import { defineFeature, type Feature } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import { streams } from '../../state/streams/feature.js';
import type { ActiveJobRun, JobOptions, Jobs } from './api.js';
import type { JobContract } from './define-job.js';
import type { NodeJobs } from './node-jobs.js';
import { serveJobs } from './serve-jobs.js';

/** Work that runs on one node at a time, either on a schedule or once for each id. */
export const jobs: Feature<NodeJobs, Jobs, { readonly drainMs: number }> = defineFeature({
  name: 'jobs',
  uses: [registry, streams],
  // Stops before the other features, which running handlers may still use.
  stops: 'first',
  startsWhileDraining: true,
  load: () => import('./start.js'),
  operations: () => import('./operations.js'),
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
