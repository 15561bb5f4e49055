import { defineFeature, type Feature } from '../../host/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { jobs } from '../jobs/feature.ts';
import type { NodeWorkers } from './start.ts';
import type { WorkersApi } from './wires.ts';

/**
 * Runs handlers on behalf of workers, which are programs that take their work over HTTP. The first worker starts the
 * feature.
 */
export const workers: Feature<NodeWorkers, WorkersApi, unknown> = defineFeature({
  name: 'workers',
  uses: [streams, jobs],
  stops: 'first',
  load: () => import('./start.ts'),
  operations: () => import('./operations.ts'),
  api: (host): WorkersApi => ({
    take: async (take, request) => (await host.use(workers)).take(take, request),
    settleLeasedRun: async (entry, user) => (await host.use(workers)).settleLeasedRun(entry, user),
    members: () => host.members(),
  }),
});
