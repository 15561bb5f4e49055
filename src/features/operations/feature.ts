import { defineFeature } from '../../host/feature.ts';
import { placement } from '../../state/placement/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { sinks } from '../../state/sinks/feature.ts';
import { files } from '../files/feature.ts';
import { serveOperations } from './serve-operations.ts';
import { clearOwnLostMarker } from './lose-node.ts';
import { logMissingRegistry } from './read-storage-layout.ts';
import { type Concern, healthOf } from '../../host/node-health.ts';
import { isIsolated } from '../../host/isolated.ts';

/**
 * The health warning of a node with the option `isolated`, which runs a restored copy without contact to other systems.
 */
const isolation: Concern = {
  kind: 'stopped',
  subject: 'option isolated',
  message: 'Bridges, receivers, applied listeners and the requests of rules are off.',
  remedy: 'To put this copy into service, stop its original, and restart the nodes without the option.',
};

/** The operator tools of a node: drain, backup, doctor and bench. Every node serves them. */
export const operations = defineFeature({
  name: 'operations',
  uses: [sinks, registry, placement, streams, files],
  operations: () => import('./operations.ts'),
  onLinked: serveOperations,
  onRunning: (host) => {
    if (isIsolated(host)) healthOf(host).raise({ ...isolation, check: 'bridge' });
    clearOwnLostMarker(host);
    logMissingRegistry(host);
  },
});
