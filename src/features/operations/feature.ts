import { defineFeature } from '../../host/feature.js';
import { placement } from '../../state/placement/feature.js';
import { registry } from '../../state/registry/feature.js';
import { streams } from '../../state/streams/feature.js';
import { sinks } from '../../state/sinks/feature.js';
import { files } from '../files/feature.js';
import { serveOperations } from './serve-operations.js';
import { clearOwnLostMarker } from './lose-node.js';
import { logWrongReplication } from './read-storage-layout.js';
import { type Concern, healthOf } from '../../host/node-health.js';
import { isIsolated } from '../../host/isolated.js';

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
  operations: () => import('./operations.js'),
  onLinked: serveOperations,
  onRunning: (host) => {
    if (isIsolated(host)) healthOf(host).raise({ ...isolation, check: 'bridge' });
    clearOwnLostMarker(host);
    logWrongReplication(host);
  },
});
