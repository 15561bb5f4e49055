import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { checkBus } from './conformance/bus.ts';
import { simulatedWaiter } from '../../testing/simulated-waiter.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { TestCluster } from './three-nodes.ts';

const runner = { describe, it };

checkBus(runner, 'one node', async () => {
  const sim = new Simulator({ seed: 1 });
  const bus = createLocalBus({ clock: sim, random: new SeededRandom(1), name: 'one', logger: false });
  await Promise.resolve();
  return {
    ...simulatedWaiter(sim),
    buses: [bus, bus, bus],
    isCluster: false,
    stop: async () => {
      bus.stop();
      await Promise.resolve();
    },
  };
});

checkBus(runner, 'three nodes on memory links', async () => {
  const cluster = new TestCluster();
  await cluster.add('a', 'b', 'c');
  return {
    ...simulatedWaiter(cluster.sim),
    buses: [cluster.bus('a'), cluster.bus('b'), cluster.bus('c')],
    isCluster: true,
    restart: async (index) => {
      const name = index === 1 ? 'b' : 'c';
      await cluster.restart(name);
      await cluster.sim.runAsync(100);
      return cluster.bus(name);
    },
    stop: () => cluster.stop(),
  };
});
