import assert from 'node:assert/strict';
import { defineObject, type NodeOptions } from '../../../src/index.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { counter } from './object-nodes.ts';

const dataNodes = ['a', 'b', 'c'];
const voters = withReplication(dataNodes);
const { slots: _slots, ...definition } = counter.definition;
const withoutSlots = defineObject('counter', definition);

let sim: SimCluster;

const start = (names: readonly string[], options: NodeOptions = {}): Promise<unknown> =>
  sim.settle(Promise.all(names.map((name) => sim.start(name, options))));
const define = (name: string, type = withoutSlots): Promise<unknown> => sim.settle(sim.node(name).objects.define(type));
const add = (name: string): Promise<number> => sim.node(name).objects.get(counter, 'k').add(1, { timeout: '60s' });

async function slotsOn(name: string): Promise<number | undefined> {
  return (await sim.settle(placementOf(sim.node(name)))).info().find(({ role }) => role === 'object:counter')?.slots;
}

/** Stores an object of a type with 16 slots, and stops all nodes. */
async function storeAndStop(): Promise<void> {
  await start(dataNodes, voters);
  await define('a', counter);
  assert.equal(await sim.settle(add('a')), 1);
  await sim.pass(5000);
  await sim.settle(Promise.all(dataNodes.map((name) => sim.stop(name))));
}

describe('a type without the option slots', () => {
  beforeEach(() => {
    sim = new SimCluster(1, [...dataNodes, 'w']);
    sim.isOneMachine = false;
  });

  it('gets 256 if it is new, also if it is defined before the other voters start', async () => {
    await start(['a'], voters);
    await define('a');
    const adding = add('a');
    await sim.pass(5000);
    await start(['b', 'c'], voters);
    assert.equal(await sim.settle(adding), 1);
    assert.equal(await slotsOn('a'), 256);
  });

  it('takes the number of the nodes that run it', async () => {
    await start(dataNodes, voters);
    await define('a', counter);
    await start(['w']);
    await define('w');
    assert.equal(await slotsOn('w'), 16);
  });

  it('takes that number without data nodes too, if it is defined right after the start', async () => {
    sim.isOneMachine = true;
    await start(['a', 'b']);
    await define('a', counter);
    await sim.pass(5000);
    await sim.settle(sim.start('w').then((node) => node.objects.define(withoutSlots)));
    assert.equal(await slotsOn('w'), 16);
  });

  it('takes the number in its own data directory', async () => {
    await storeAndStop();
    await start(['a'], voters);
    await define('a');
    assert.equal(await slotsOn('a'), 16);
  });

  it('waits for the data nodes on a worker that starts first, and finds the stored objects', async () => {
    await storeAndStop();
    await start(['w']);
    await define('w');
    await assert.rejects(sim.settle(sim.node('w').objects.define(withoutSlots)), { code: 'in-use' });
    const adding = Promise.all([add('w'), add('w')]);
    await sim.pass(5000);
    await start(dataNodes, voters);
    assert.deepEqual(await sim.settle(adding), [2, 3]);
    assert.equal(await slotsOn('w'), 16);
  });

  for (const [what, options] of [
    ['without a registry', {}],
    ['that is the only voter', { registry: true }],
  ] as const) {
    it(`changes to the number of the others on a restarted seed ${what}`, async () => {
      sim = new SimCluster(1, ['a', 'b', 'c', 'host', 'caller']);
      const seeds = ['a:7700'];
      const merge = (newer: number, older: number): number => newer + older;
      const own = 'registry' in options ? {} : { merge };
      const addTo = (name: string, key: string, amount: number): Promise<number> =>
        sim.settle(sim.node(name).objects.get(counter, key).add(amount, { timeout: '60s' }));
      await start(['a'], { seeds, ...options });
      await start(['b', 'c'], { seeds });
      for (const name of ['b', 'c']) await define(name, defineObject('counter', { ...definition, ...own, slots: 16 }));
      await addTo('b', 'old', 10);
      await sim.settle(sim.stop('a'));
      sim.network.faults.partition(['a', 'host', 'caller'], ['b', 'c']);
      await start(['a'], { seeds, ...options });
      await start(['host', 'caller'], { seeds });
      for (const name of ['a', 'host']) await define(name, defineObject('counter', { ...definition, ...own }));
      assert.deepEqual([await addTo('a', 'old', 1), await addTo('caller', 'new', 2), await slotsOn('a')], [1, 2, 256]);
      sim.network.faults.heal();
      await sim.pass(60_000);
      assert.deepEqual([await slotsOn('a'), await slotsOn('host')], [16, 16]);
      for (const name of ['a', 'b', 'host', 'caller']) {
        assert.deepEqual([await addTo(name, 'old', 0), await addTo(name, 'new', 0)], ['merge' in own ? 11 : 10, 2]);
      }
    });
  }

  it('lets a node stop while the number is unknown', async () => {
    await start(['a'], voters);
    await define('a');
    await sim.settle(sim.stop('a'), 20_000);
    assert.deepEqual(sim.running, []);
  });
});
