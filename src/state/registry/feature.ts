import { defineFeature, type Feature } from '../../host/feature.ts';
import { awaitFirstSession } from './first-session.ts';
import { NodeRegistry, type RegistryHostOptions, type RunningRegistry } from './node-registry.ts';
import { ownVoterOf } from './own-voter.ts';

/** Keys that all nodes agree on, with locks, elections and a service directory. */
export const registry: Feature<RunningRegistry, NodeRegistry, RegistryHostOptions> = defineFeature({
  name: 'registry',
  stops: 'last',
  load: () => import('./start.ts'),
  operations: () => import('./operations.ts'),
  api: (host) =>
    new NodeRegistry(
      () => host.use(registry),
      () => host.holdStop(),
    ),
  loadJoinCheck: async () => (await import('./settle-voters.ts')).settleVoters,
  onJoined: async (host) => {
    const { options, environment } = host;
    const { isGiven } = options.registry;
    // A voter is a node that keeps the embedded registry by Raft, and has stored data in this table. It must load the
    // registry now, as must a node whose program set the option `registry` (`isGiven`).
    const wasVoter = (host.storage?.state.table('registry').size ?? 0) > 0;
    const isNeeded = isGiven || wasVoter || ownVoterOf(host).isOwnVoter;
    await host.api(registry).attach(host.clusterParts, environment.logger, isNeeded);
    if (isGiven) await awaitFirstSession(host.api(registry), options.registry, environment, host.stopRequested);
  },
});
