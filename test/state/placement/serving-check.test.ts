import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { PlacedRole } from '../../../src/state/placement/api.ts';
import { RoleContext } from '../../../src/state/placement/machine/role-context.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { startPlaced } from './placed-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const names = ['a', 'b', 'c', 'd'];

describe('the check that a node serves all its slots', function check() {
  this.timeout(60_000);

  for (const strict of [false, true]) {
    it(`visits one ${strict ? 'strict ' : ''}slot while nothing changes @slow`, async () => {
      const three = names.slice(0, 3);
      const nodes = await startPlaced(three, { strict }, strict ? withReplication(three) : {});
      const role = nodes.role('a');
      role.isServingAll?.();
      await nodes.cluster.pass(15_000);
      const visits = mock.method(RoleContext.prototype, 'isExclusiveOwner');
      try {
        assert.deepEqual([role.isServingAll?.(), visits.mock.callCount()], [true, 1]);
      } finally {
        visits.mock.restore();
      }
    });

    it(`agrees with the check of each ${strict ? 'strict ' : ''}slot while nodes join, fail and leave @slow`, async () => {
      const cluster = new SimCluster(1, names);
      const roles = new Map<string, PlacedRole>();
      const results = new Set<boolean>();
      const start = async (name: string): Promise<void> => {
        const node = await cluster.start(name, strict ? withReplication(names.slice(0, 3)) : {});
        const placement = await placementOf(node);
        roles.set(name, placement.join({ name: 'keys', slots: 16, strict, handle: ({ body }) => ({ answer: body }) }));
      };
      /** Compares the two checks at every instant of the next 15 s. */
      const compare = (): Promise<boolean> =>
        cluster.simulator.runUntil(() => {
          for (const role of roles.values()) {
            const expected = [...role.owned()].every((slot) => role.isServing(slot));
            assert.equal(role.isServingAll?.(), expected);
            results.add(expected);
          }
          return false;
        }, 15_000);
      const { faults } = cluster.network;
      await Promise.all([...names.slice(0, 3).map(start), compare()]);
      await Promise.all([start('d'), compare()]);
      for (const other of ['a', 'b', 'c']) faults.cut(other, 'd');
      await compare();
      faults.heal();
      await compare();
      cluster.kill('c', 'reset');
      roles.delete('c');
      await compare();
      await Promise.all([cluster.stop('d'), compare()]);
      assert.equal(results.size, 2);
    });
  }
});
