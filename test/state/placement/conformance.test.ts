import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import {
  checkPlacement,
  type PlacementFixture,
  SimCluster,
  simulatedWaiter,
  Simulator,
  SinglePlacement,
} from '../../../src/testing/index.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';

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
  const placements = await Promise.all(nodes.map((node) => node.parts.placement()));
  return { ...simulatedWaiter(cluster.simulator), placements };
}
