import { replicationOptionOf } from '../../host/replication-factor.ts';
import { defineFeature, extend, type Feature, type FeatureHost, type RunningFeature } from '../../host/feature.ts';
import { tenantParts } from '../../host/tenant-part.ts';
import { replicationCapability } from '../../host/member-traits.ts';
import { registry } from '../registry/feature.ts';
import { detectMissingReplication } from './api/missing-replication.ts';

/**
 * Delivers events that need an acknowledgement, such as device reports, to their *sinks*: the streams, bridges and
 * rules that select them. It runs on a node with replication (the option `copies`), and on a node with a data directory
 * as soon as another member has replication.
 */
export const sinks: Feature<RunningFeature, unknown, unknown> = defineFeature({
  // Names that are stored or sent call a sink a `taker`.
  name: 'takers',
  uses: [registry],
  stops: 'last',
  load: () => import('./start.ts'),
  extensions: [extend(tenantParts, () => import('./tenant-part.ts'))],
  onJoined: async (host) => {
    detectMissingReplication(host);
    if (replicationOptionOf(host) !== undefined) await host.use(sinks);
    else if (host.storage !== undefined) startWhenPeerReplicates(host);
  },
});

/**
 * Starts the feature as soon as a peer has replication. The reports that such a peer acknowledges must wait for this
 * node's rules and bridges, even while this node restarts to turn replication on.
 */
function startWhenPeerReplicates(host: FeatureHost): void {
  const { links } = host.clusterParts;
  const check = (): void => {
    if (!links.links().some(({ peer }) => peer.role === 'peer' && peer.capabilities.has(replicationCapability))) return;
    unlisten();
    host.use(sinks).catch((error: unknown) => {
      host.environment.logger.error('acknowledged reports do not wait for the rules and bridges of this node', {
        error,
      });
    });
  };
  const unlisten = links.listen(check);
  host.stopRequested.listen(unlisten);
  check();
}
