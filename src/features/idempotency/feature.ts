import { defineFeature, type Feature } from '../../host/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import type { StoredResponses } from './stored-responses.ts';

/**
 * Stores the responses of calls with an idempotency key in the registry, and replays them to retries. The first such
 * call starts the feature.
 */
export const idempotency: Feature<StoredResponses, unknown, unknown> = defineFeature({
  name: 'idempotency',
  uses: [registry],
  startsWhileDraining: true,
  load: () => import('./start.ts'),
  // The responses are stored in the registry, so wait until the node has one. From then on, the RPC server passes every
  // call with an idempotency key to this callback.
  onJoined: async (host) =>
    host.api(registry).whenPresent(() => {
      host.clusterParts.rpc.keepAnswers(async (call) => (await host.use(idempotency)).respond(call));
    }),
});
