import type { FeatureHost, FeatureRef } from '../../host/feature.ts';
import { perNode } from '../../host/host-of.ts';
import { checkUsable } from '../../host/running-node.ts';
import type { Bridges } from './api.ts';
import type { BridgeEnd } from './api/bridge.ts';
import type { NodeBridges } from './node-bridges.ts';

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
