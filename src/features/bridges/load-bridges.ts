import type { FeatureHost, FeatureRef } from '../../host/feature.js';
import { perNode } from '../../host/host-of.js';
import { checkUsable } from '../../host/running-node.js';
import type { Bridges } from './api.js';
import type { BridgeEnd } from './api/bridge.js';
import type { NodeBridges } from './node-bridges.js';

/** The bridges of a running node. */
export interface RunningBridges {
  readonly bridges: NodeBridges;
  stop(): Promise<void>;
}

export const bridgesRef: FeatureRef<RunningBridges, Bridges> = { name: 'bridges' };

/** The connectors that the program has defined, by type. It may define them before the node starts. */
export const customConnectorsOf = perNode('ends of bridges', () => new Map<string, BridgeEnd>());

/**
 * Loads the bridges feature. Rejects with `not-started` or `stopped` if the node is not running and never had bridges.
 */
export async function loadBridges(host: FeatureHost): Promise<NodeBridges> {
  if (host.find(bridgesRef) === undefined) checkUsable(host);
  return (await host.use(bridgesRef)).bridges;
}
