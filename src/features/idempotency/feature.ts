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
  // Once the node has a registry, hook into the RPC server, which passes every call with an idempotency key to
  // `keepAnswers`' callback.
  onJoined: async (host) =>
    host.api(registry).whenPresent(() => {
      host.clusterParts.rpc.keepAnswers(async (call) => (await host.use(idempotency)).respond(call));
    }),
});
