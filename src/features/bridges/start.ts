import type { FeatureHost } from '../../host/feature.js';
import { streams as streamsFeature } from '../../state/streams/feature.js';
import type { RuleFunctions } from '../../expression/api.js';
import { customConnectorsOf, type RunningBridges } from './load-bridges.js';
import { NodeBridges } from './node-bridges.js';

/** Lets a node run bridges, and serve queries about all bridges of the cluster. */
export async function start(
  host: FeatureHost<{ readonly resources: { readonly functions?: RuleFunctions } }>,
): Promise<RunningBridges> {
  const { streams } = await host.use(streamsFeature);
  const { functions = {} } = host.options.resources;
  const { secrets } = host.environment;
  const bridges = new NodeBridges({ node: host, streams, secrets, functions, connectors: customConnectorsOf(host) });
  return { bridges, stop: () => bridges.stopAll() };
}
