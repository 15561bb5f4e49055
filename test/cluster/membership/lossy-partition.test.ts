import assert from 'node:assert/strict';
import { lanSwim } from '../../../src/cluster/membership/machine/swim-profiles.ts';
import { SimMembers } from '../../testing/scenarios/membership/sim-members.ts';

describe('a partition of a network with 20 % loss and 200 ms of delay @slow', function lossyPartition() {
  this.timeout(240_000);

  for (const [nodes, minority, seeds] of [
    [3, 1, 60],
    [5, 2, 100],
    [9, 3, 30],
  ] as const) {
    it(`removes members only across the cut when ${minority} of ${nodes} are cut off`, async () => {
      const wrong: string[] = [];
      for (let seed = 1; seed <= seeds; seed += 1) {
        const sim = new SimMembers({ seed, membership: { swim: lanSwim(nodes) } });
        const names = (await sim.startMany(nodes)).map(({ name }) => name);
        const side = names.slice(0, minority);
        sim.network.faults.setEverywhere({ lossPercent: 20, delayMinMs: 200, delayMaxMs: 202 });
        await sim.run(10_000);
        sim.network.faults.partition(side, names.slice(minority));
        await sim.run(60_000);
        const removals = sim.events.filter(({ kind }) => kind === 'failed');
        assert.ok(removals.length > 0, `seed ${seed}: the partition is detected`);
        for (const { observer, member } of removals) {
          const isSameSide = side.includes(observer) === side.includes(member.name);
          if (isSameSide) wrong.push(`seed ${seed}: ${observer} removed ${member.name}`);
        }
      }
      assert.deepEqual(wrong, []);
    });
  }
});
