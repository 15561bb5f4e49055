import { silentLogger } from '../../src/base/logger.ts';
import { connectGuestIn, type GuestOptions } from '../../src/node/guests/connect-guest.ts';
import type { GuestNode } from '../../src/host/commands/guest-node.ts';
import { NodeCipher } from '../../src/io/nodejs/node-cipher.ts';
import { NodeSecrets } from '../../src/io/nodejs/node-secrets.ts';
import { noMetrics } from '../../src/io/metrics/no-metrics.ts';
import type { SimCluster } from '../../src/testing/sim-cluster.ts';

/** Attaches a guest from a machine of its own. */
export function attachGuest(
  cluster: SimCluster,
  key: Uint8Array | undefined,
  options: GuestOptions,
  acceptedKeys: readonly Uint8Array[] = [],
): Promise<GuestNode> {
  const machine = cluster.network.machine('laptop');
  const environment = {
    clock: machine.clock,
    random: cluster.simulator.random.fork('laptop'),
    secrets: new NodeSecrets(),
    cipher: new NodeCipher(),
    datagrams: machine.datagrams,
    connections: machine.connections,
    deviceConnections: machine.connections,
    logger: silentLogger,
    metrics: noMetrics,
    publicHost: () => 'laptop',
  };
  return connectGuestIn(environment, key, options, acceptedKeys);
}
