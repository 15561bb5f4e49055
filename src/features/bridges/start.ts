import type { FeatureHost } from '../../host/feature.ts';
import { streams as streamsFeature } from '../../state/streams/feature.ts';
import type { RuleFunctions } from '../../expression/api.ts';
import { customConnectorsOf, type RunningBridges } from './load-bridges.ts';
import { NodeBridges } from './node-bridges.ts';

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
