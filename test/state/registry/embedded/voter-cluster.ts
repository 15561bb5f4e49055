import { silentLogger } from '../../../../src/base/logger.ts';
import type { NodeOptions } from '../../../../src/index.ts';
import { VoterLinks } from '../../../../src/node/connect-registry.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { seededSecrets, SimCluster } from '../../../../src/testing/sim-cluster.ts';

export interface VoterCluster {
  readonly cluster: SimCluster;
  readonly names: readonly string[];
  readonly voters: readonly string[];
  readonly options: NodeOptions;
  readonly guest: VoterLinks;
}

/** Whole simulated nodes that are voters, and a guest on a machine of its own. */
export async function startVoters(count: number, more: NodeOptions = {}, seed = 1): Promise<VoterCluster> {
  const names = Array.from({ length: count }, (_, index) => `v${index}`);
  const voters = names.map((name) => `${name}:7700`);
  const options = { data: 'data', registry: { voters }, ...more };
  const cluster = new SimCluster(seed, names);
  await cluster.settle(Promise.all(names.map((name) => cluster.start(name, options))));
  await cluster.until(() => names.every((name) => cluster.node(name).registry.state === 'connected'));
  return { cluster, names, voters, options, guest: createGuest(cluster) };
}

/** A client of the voters that is no member. */
export function createGuest(cluster: SimCluster): VoterLinks {
  const { clock, connections } = cluster.network.machine('guest');
  const secrets = seededSecrets(cluster.simulator.random.fork('guest'));
  return new VoterLinks({ clock, connections, secrets, logger: silentLogger, metrics: noMetrics });
}
