import { checkRpc } from '../../testing/conformance/rpc.ts';
import type { RpcFixture } from '../../testing/conformance/rpc-fixture.ts';
import { simulatedWaiter } from '../../testing/simulated-waiter.ts';
import { MemoryRpc } from '../../testing/scenarios/rpc/memory-rpc.ts';
import { SimNetwork } from '../../../src/testing/sim-network.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { NodeCipher } from '../../../src/io/nodejs/node-cipher.ts';
import { NodeSecrets } from '../../../src/io/nodejs/node-secrets.ts';
import { lan } from '../../../src/cluster/membership/node-profiles.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import type { TestRunner } from '../../../src/testing/conformance/suite.ts';
import { startWholePair, type WholeNode } from './whole-pair.ts';

/** One case of the suite makes values that are larger than any link carries. */
const runner: TestRunner = {
  describe,
  it: (title, body) => void it(title.startsWith('refuses what no link carries') ? `${title} @slow` : title, body),
};

checkRpc(runner, 'links in memory', async (): Promise<RpcFixture> => {
  const simulator = new Simulator({ seed: 7 });
  const cluster = new MemoryRpc(simulator, simulator.random);
  const [one, two] = [await cluster.add('one'), await cluster.add('two')];
  // Tables keep a channel each way on the link.
  const idleStreams = 4;
  return {
    ...simulatedWaiter(simulator),
    one: one.rpc,
    two: two.rpc,
    oneName: 'one',
    twoName: 'two',
    drop: () => cluster.hub.drop('one', 'two'),
    streamCount: () => Math.max(0, cluster.hub.streamCount() - idleStreams),
    stop: () => cluster.stop(),
  };
});

checkRpc(runner, 'whole nodes on a network in memory', async (): Promise<RpcFixture> => {
  const simulator = new Simulator({ seed: 8 });
  const network = new SimNetwork(simulator);
  const waiter = simulatedWaiter(simulator);
  const make = (name: string): WholeNode => {
    const { clock, datagrams, connections } = network.machine(name);
    return {
      options: { name, host: name, port: 7700, insecure: true, profile: lan(2) },
      environment: {
        clock,
        random: simulator.random.fork(name),
        secrets: new NodeSecrets(),
        cipher: new NodeCipher(),
        datagrams,
        connections,
        deviceConnections: connections,
        logger: silentLogger,
        metrics: noMetrics,
        publicHost: () => name,
      },
    };
  };
  return startWholePair(waiter, make('one'), make('two'));
});
