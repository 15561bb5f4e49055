import assert from 'node:assert/strict';
import { replicaLeaseMs } from '../../../src/state/placement/machine/replica-leases.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

const names = ['a', 'b', 'c'];

async function startAtRest(strict: boolean): Promise<PlacedNodes> {
  const nodes = new PlacedNodes(1, names, { strict, slots: 8 });
  const registry = new MemoryRegistry(nodes.cluster.simulator);
  for (const name of names) await nodes.start(name, { registry });
  await nodes.cluster.pass(6000);
  await nodes.call('a', 'k', 'one');
  await nodes.cluster.pass(4000);
  return nodes;
}

describe('idle placement', function () {
  this.timeout(60_000);

  for (const strict of [false, true]) {
    it(`serves ${strict ? 'strict' : 'plain'} keys at every moment`, async () => {
      const nodes = await startAtRest(strict);
      const role = nodes.role(nodes.placesOf('k').owner);
      const slot = role.slotOf('k');
      assert.equal(await nodes.cluster.simulator.runUntil(() => !role.isServing(slot), 5000), false);
    });
  }

  it('keeps its leases when wall clocks jump by a fraction of the period', async () => {
    const nodes = await startAtRest(true);
    const { simulator, network } = nodes.cluster;
    const role = nodes.role(nodes.placesOf('k').owner);
    const slot = role.slotOf('k');
    for (const [at, offsetMs] of [137, -499, 3_600_251, -1, -86_400_350, 499].entries()) {
      for (const [other, name] of names.entries()) network.machine(name).loop.setWallClock(offsetMs * (at + other));
      assert.equal(await simulator.runUntil(() => !role.isServing(slot), 3170), false, `a step of ${offsetMs} ms`);
    }
  });

  it('replaces an unresponsive replica as soon after its last lease as a busy node does', async () => {
    const nodes = await startAtRest(true);
    const { simulator, network } = nodes.cluster;
    const { owner, copy } = nodes.placesOf('k');
    const role = nodes.role(owner);
    const slot = role.slotOf('k');
    // The last question has just been answered.
    await nodes.cluster.pass(520 - (simulator.now() % 500));
    const askedMs = simulator.now() - 20;
    network.machine(copy).loop.pause(10_000);
    await nodes.cluster.until(() => !role.isServing(slot));
    await nodes.cluster.until(() => role.isServing(slot));
    assert.ok(simulator.now() - askedMs <= replicaLeaseMs + 250, `after ${simulator.now() - askedMs} ms`);
  });
});
