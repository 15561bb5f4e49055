import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { checkPlacement, type PlacementFixture } from '../../testing/conformance/placement.ts';
import { SimCluster } from '../../../src/testing/index.ts';
import { simulatedWaiter } from '../../testing/simulated-waiter.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { SinglePlacement } from '../../testing/single-placement.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const runner = { describe, it };

checkPlacement(runner, 'SinglePlacement', () => {
  const simulator = new Simulator({ seed: 1 });
  return Promise.resolve({ ...simulatedWaiter(simulator), placements: [new SinglePlacement('a', simulator)] });
});
checkPlacement(runner, 'one node', () => start(['a']));
checkPlacement(runner, 'three nodes with data folders', () => start(['a', 'b', 'c'], { data: 'data' }));
checkPlacement(runner, 'a strict role', () => start(['a', 'b', 'c']), { strict: true });

async function start(names: readonly string[], options: NodeOptions = {}): Promise<PlacementFixture> {
  const cluster = new SimCluster(1, names);
  const nodes = await cluster.startAll({ ...options, registry: new MemoryRegistry(cluster.simulator) });
  const placements = await Promise.all(nodes.map((node) => placementOf(node)));
  return { ...simulatedWaiter(cluster.simulator), placements };
}
