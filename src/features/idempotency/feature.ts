import { defineFeature, type Feature } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import type { StoredResponses } from './stored-responses.js';

/**
 * Stores the responses of calls with an idempotency key in the registry, and replays them to retries. The first such
 * call starts the feature.
 */
export const idempotency: Feature<StoredResponses, unknown, unknown> = defineFeature({
  name: 'idempotency',
  uses: [registry],
  startsWhileDraining: true,
  load: () => import('./start.js'),
  // The responses are stored in the registry, so wait until the node has one. From then on, the RPC server passes every
  // call with an idempotency key to this callback.
  onJoined: async (host) =>
    host.api(registry).whenPresent(() => {
      host.clusterParts.rpc.keepAnswers(async (call) => (await host.use(idempotency)).respond(call));
    }),
});
