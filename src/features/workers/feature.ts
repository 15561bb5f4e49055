import { defineFeature, type Feature } from '../../host/feature.js';
import { streams } from '../../state/streams/feature.js';
import { jobs } from '../jobs/feature.js';
import type { NodeWorkers } from './start.js';
import type { WorkersApi } from './wires.js';

/**
 * Runs handlers on behalf of workers, which are programs that take their work over HTTP. The first worker starts the
 * feature.
 */
export const workers: Feature<NodeWorkers, WorkersApi, unknown> = defineFeature({
  name: 'workers',
  uses: [streams, jobs],
  stops: 'first',
  load: () => import('./start.js'),
  operations: () => import('./operations.js'),
  api: (host): WorkersApi => ({
    take: async (take, request) => (await host.use(workers)).take(take, request),
    settleLeasedRun: async (entry, user) => (await host.use(workers)).settleLeasedRun(entry, user),
    members: () => host.members(),
  }),
});
