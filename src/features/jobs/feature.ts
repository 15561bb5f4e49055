import { ClusterError } from '../../core/errors.js';
import { callLater } from '../../host/call-later.js';
import { defineFeature, type Feature } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import type { Jobs } from './api.js';
import type { NodeJobs } from './node-jobs.js';

/** Work that runs on one node, by a schedule or once for each id. */
export const jobs: Feature<NodeJobs, Jobs, { readonly drainMs: number }> = defineFeature({
  name: 'jobs',
  uses: [registry],
  stops: 'first',
  startsWhileDraining: true,
  load: () => import('./start.js'),
  api: (host): Jobs => ({
    ...callLater((): Promise<Jobs> => host.use(jobs), ['start', 'status', 'wait']),
    define: async (name, options, run) => {
      if (host.state !== 'running') throw new ClusterError('stopped', 'the node has stopped');
      return (await host.use(jobs)).define(name, options, run);
    },
  }),
});
