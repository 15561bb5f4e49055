import assert from 'node:assert/strict';
import { EdgePair } from './edge-pair.ts';

describe('an edge whose only route to its hub is cut', () => {
  for (const dead of [[], ['x'], ['x', 'y']]) {
    it(`reconnects within 15 s after the route heals, after any outage, with ${dead.length} dead addresses @slow`, async () => {
      const pair = new EdgePair(1, { edge: { hub: ['hub', ...dead].map((name) => `${name}:7700`) }, others: dead });
      await pair.start();
      const { cluster } = pair;
      const all = await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
      const readings = await pair.define('edge', 'readings');
      const records = all.read()[Symbol.asyncIterator]();
      const times: number[] = [];
      for (let cutMs = 3000; cutMs < 130_000; cutMs += 1700) {
        cluster.network.faults.isolate('edge');
        await pair.settle(readings.append(cutMs));
        await cluster.pass(cutMs);
        cluster.network.faults.heal();
        for (const name of dead) cluster.network.faults.cut('edge', name);
        const fromMs = cluster.simulator.now();
        await cluster.settle(records.next());
        times.push(Math.round(cluster.simulator.now() - fromMs));
        await cluster.pass(6000);
      }
      assert.ok(Math.max(...times) <= 15_000, times.join());
    });
  }
});
