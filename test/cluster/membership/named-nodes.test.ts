import assert from 'node:assert/strict';
import type { Connections } from '../../../src/io/transport/connections.ts';
import type { Datagrams } from '../../../src/io/transport/datagrams.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const machines = ['a', 'b', 'c', 'd'];

/** Lets a machine look up names, as the transports of a real node do. */
function addResolver(cluster: SimCluster, name: string, dns: ReadonlyMap<string, string>): void {
  const machine = cluster.network.machine(name);
  const { datagrams, connections } = machine;
  const resolve = (address: string): string => address.replace(/^[^:]+/, (host) => dns.get(host) ?? host);
  const resolving: { datagrams: Datagrams; connections: Connections } = {
    datagrams: {
      async bind(local) {
        const socket = await datagrams.bind(local);
        return {
          local: socket.local,
          send: (to, bytes) => socket.send(resolve(to), bytes),
          leadsTo: (address, origin) => resolve(address) === origin,
          listen: (handle) => socket.listen(handle),
          close: () => socket.close(),
        };
      },
    },
    connections: {
      listen: (local, accept) => connections.listen(local, accept),
      dial: ({ host, port }, options) => connections.dial({ host: resolve(host), port }, options),
    },
  };
  Object.assign(machine, resolving);
}

/** The simulated time until a node is removed that has moved from the machine `c` to `d`, and has then failed. */
async function measureRemovalMs(seed: number, hasNames: boolean, how: 'reset' | 'silent'): Promise<number> {
  const cluster = new SimCluster(seed, machines);
  const dns = new Map<string, string>();
  for (const machine of machines) addResolver(cluster, machine, dns);
  const start = (name: string, machine: string): Promise<unknown> => {
    dns.set(`${name}.test`, machine);
    return cluster.settle(cluster.start(machine, { name, ...(hasNames && { advertise: `${name}.test:7700` }) }));
  };
  const haveMembers = (count: number) => () => ['a', 'b'].every((one) => cluster.node(one).members().length === count);
  for (const name of ['a', 'b', 'c']) await start(name, name);
  await cluster.settle(cluster.stop('c'));
  await start('c', 'd');
  await cluster.pass(5000);
  assert.ok(haveMembers(3)());
  const failedMs = cluster.simulator.now();
  cluster.kill('d', how);
  await cluster.until(haveMembers(2));
  return cluster.simulator.now() - failedMs;
}

describe('a node that advertises a host name and has a new address @slow', () => {
  for (const how of ['reset', 'silent'] as const) {
    it(`is removed as fast as one with an address, after a ${how} failure`, async () => {
      const sums = { names: 0, addresses: 0 };
      for (let seed = 1; seed <= 5; seed += 1) {
        sums.names += await measureRemovalMs(seed, true, how);
        sums.addresses += await measureRemovalMs(seed, false, how);
      }
      assert.ok(sums.names <= 1.25 * sums.addresses, JSON.stringify(sums));
    });
  }
});
