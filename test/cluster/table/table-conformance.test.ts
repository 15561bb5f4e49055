import { SharedTables } from '../../../src/cluster/table/shared-tables.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { simulatedWaiter } from '../../testing/simulated-waiter.ts';
import { checkTables, type TablesFixture } from './tables-conformance.ts';
import { MemoryLinks, type MemoryNode } from '../../testing/memory-links.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { CountedMetrics } from '../../testing/counted-metrics.ts';

checkTables({ describe, it }, 'the table room', async (): Promise<TablesFixture> => {
  const simulator = new Simulator({ seed: 5 });
  const hub = new MemoryLinks(simulator);
  const start = async ({ links, membership }: MemoryNode): Promise<SharedTables> => {
    const metrics = new CountedMetrics();
    const capacity = new SharedTables({ links, membership, clock: simulator, logger: silentLogger, metrics });
    await capacity.start();
    return capacity;
  };
  const [oneNode, twoNode] = [hub.add('one'), hub.add('two')];
  const [one, two] = [await start(oneNode), await start(twoNode)];
  await simulator.runAsync(50);
  return {
    ...simulatedWaiter(simulator),
    one,
    two,
    oneId: oneNode.id,
    twoId: twoNode.id,
    drop: () => hub.drop('one', 'two'),
    removeOne: () => hub.remove('one'),
    stop: async () => {
      await one.stop();
      await two.stop();
      hub.stop();
    },
  };
});
