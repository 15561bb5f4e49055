import assert from 'node:assert/strict';
import { defineObject, type NodeOptions } from '../../../src/index.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { counter, upTo } from './object-nodes.ts';

const dataNodes = ['a', 'b', 'c'];
const threeVoters = withReplication(dataNodes);
const oneVoter = withReplication(['a']);
const keys = upTo(10).map(String);

let sim: SimCluster;

async function start(names: readonly string[], options: NodeOptions = {}): Promise<void> {
  await sim.settle(Promise.all(names.map((name) => sim.start(name, options))));
}

async function startHosts(names: readonly string[], options: NodeOptions = {}): Promise<void> {
  await start(names, options);
  await sim.settle(Promise.all(names.map((name) => sim.node(name).objects.define(counter))));
}

const stop = (...names: string[]): Promise<unknown> => sim.settle(Promise.all(names.map((name) => sim.stop(name))));

/** Adds to each key, and returns the distinct new values or error codes. */
async function add(from: string, amount: number): Promise<readonly unknown[]> {
  const calls = keys.map((key) =>
    sim.node(from).objects.get(counter, key).add(amount, { timeout: '25s', repeat: true }),
  );
  const results = await sim.settle(Promise.allSettled(calls));
  return [...new Set(results.map((result) => (result.status === 'fulfilled' ? result.value : 'failed')))];
}

async function isStrict(name: string): Promise<boolean | undefined> {
  const infos = (await sim.settle(placementOf(sim.node(name)))).info();
  return infos.find(({ role }) => role === 'object:counter')?.kept.strict;
}

describe('objects without any option', () => {
  beforeEach(() => {
    sim = new SimCluster(1, [...dataNodes, 'w1', 'w2']);
    sim.isOneMachine = false;
  });

  it('keep each change that was confirmed during a partition', async () => {
    await startHosts(dataNodes, threeVoters);
    await sim.pass(8000);
    assert.deepEqual(await add('a', 1000), [1000]);
    sim.network.faults.partition(['a', 'b'], ['c']);
    await sim.pass(15_000);
    assert.deepEqual([await add('a', 100), await add('c', 10)], [[1100], ['failed']]);
    sim.network.faults.heal();
    await sim.pass(15_000);
    assert.deepEqual(await add('c', 0), [1100]);
  });

  it('have replicas on all data nodes if only one defines them', async () => {
    await start(['b', 'c'], threeVoters);
    await startHosts(['a'], threeVoters);
    assert.deepEqual(await add('b', 1), [1]);
    sim.kill('a', 'reset');
    await sim.settle(sim.node('b').objects.define(counter));
    assert.deepEqual(await add('c', 1), [2]);
  });

  for (const [title, names, options] of [
    ['three voters', dataNodes, threeVoters],
    ['one voter', ['a'], oneVoter],
  ] as const) {
    it(`of workers without data that start before ${title} survive a power failure of all nodes`, async () => {
      await startHosts(['w1', 'w2']);
      await sim.pass(5000);
      const early = keys.map((key) => sim.node('w1').objects.get(counter, key).add(1, { timeout: '25s' }));
      await start(names, options);
      assert.deepEqual(new Set(await sim.settle(Promise.all(early))), new Set([1]));
      await sim.pass(8000);
      assert.deepEqual(await add('w2', 1), [2]);
      sim.failPower();
      await start(names, options);
      await startHosts(['w3']);
      assert.deepEqual(await add('w3', 1), [3]);
    });

    it(`of workers without data move without a failed call, with ${title}`, async () => {
      await start(names, options);
      await startHosts(['w1']);
      assert.deepEqual(await add('a', 1), [1]);
      await startHosts(['w2']);
      await stop('w1');
      assert.deepEqual(await add('a', 1), [2]);
      await stop('w2');
      await startHosts(['w3']);
      assert.deepEqual(await add('a', 1), [3]);
    });
  }

  it('of a worker are not confirmed with one of three disks', async () => {
    await start(dataNodes, { ...oneVoter, copies: 3 });
    await startHosts(['w1']);
    assert.deepEqual(await add('w1', 1), [1]);
    sim.failPower('b', 'c');
    assert.deepEqual(await add('w1', 1), ['failed']);
  });

  it('that merge are stored for workers without data too', async () => {
    const peak = defineObject('peak', { ...counter.definition, merge: Math.max });
    const addOn = async (name: string): Promise<number> => {
      await start(['a'], oneVoter);
      await start([name]);
      await sim.settle(sim.node(name).objects.define(peak));
      return sim.settle(sim.node(name).objects.get(peak, 'k').add(1));
    };
    assert.equal(await addOn('w1'), 1);
    sim.failPower();
    assert.equal(await addOn('w2'), 2);
  });

  it('need no claims on a lone data node, and stay strict there after a second node', async () => {
    await startHosts(['a'], oneVoter);
    assert.deepEqual([await add('a', 1), await isStrict('a')], [[1], false]);
    await startHosts(['b'], oneVoter);
    await sim.pass(8000);
    assert.deepEqual([await add('b', 1), await isStrict('a')], [[2], true]);
    sim.network.faults.partition(['a'], ['b']);
    await sim.pass(15_000);
    assert.deepEqual([await add('a', 1), await add('b', 10)], [[3], ['failed']]);
    sim.failPower();
    sim.network.faults.heal();
    await startHosts(['b'], oneVoter);
    assert.deepEqual(await add('b', 10), ['failed']);
    await startHosts(['a'], oneVoter);
    assert.deepEqual(await add('b', 1), [4]);
  });

  it('need no claims on a lone data node that is still founding its registry', async () => {
    const starting = sim.start('a', { data: '/data', registry: false, seeds: [] });
    await sim.settle(starting.then((node) => node.objects.define(counter)));
    assert.deepEqual([await add('a', 1), await isStrict('a')], [[1], false]);
  });

  it('are served soon after a crash of a lone data node, also with an explicit strict', async () => {
    const ticket = defineObject('ticket', { ...counter.definition, strict: true });
    const next = async (): Promise<number> => {
      await start(['a'], oneVoter);
      await sim.settle(sim.node('a').objects.define(ticket));
      return sim.settle(sim.node('a').objects.get(ticket, 'k').add(1), 3000);
    };
    assert.equal(await next(), 1);
    sim.failPower();
    assert.equal(await next(), 2);
  });

  describe('in a cluster without data', () => {
    it('are refused on a reachable node that names no registry and no other node', async () => {
      await start(['a'], { seeds: [] });
      await assert.rejects(
        sim.settle(sim.node('a').objects.define(counter)),
        /invalid-options.*registry.*strict: false/,
      );
    });

    it('name the choice when a call has waited for a registry in vain', async () => {
      await startHosts(['a', 'b']);
      await assert.rejects(sim.settle(sim.node('a').objects.get(counter, 'k').add(1)), /unavailable.*strict: false/);
    });

    it('need no registry with the node option strict: false', async () => {
      await startHosts(['a'], { seeds: [], strict: false });
      assert.deepEqual(await add('a', 1), [1]);
    });

    it('need no option on one machine, and become strict when voters join', async () => {
      sim.isOneMachine = true;
      await startHosts(['w1'], { seeds: ['w1:7700', 'a:7700'] });
      assert.deepEqual([await add('w1', 1), await isStrict('w1')], [[1], false]);
      await start(['a'], oneVoter);
      await sim.pass(10_000);
      assert.deepEqual([await add('w1', 1), await isStrict('w1')], [[2], true]);
    });

    it('wait on one machine for seeds that are down, instead of starting empty', async () => {
      sim.isOneMachine = true;
      await startHosts(dataNodes, threeVoters);
      assert.deepEqual(await add('a', 1), [1]);
      await stop(...dataNodes);
      await startHosts(['w1']);
      assert.deepEqual(await add('w1', 1), ['failed']);
      await start(dataNodes, threeVoters);
      assert.deepEqual(await add('w1', 1), [2]);
    });

    it('serve on one machine as soon as a seed turns out to have no data', async () => {
      sim.isOneMachine = true;
      await startHosts(['w1', 'w2']);
      await start(['a']);
      assert.deepEqual([await add('w1', 1), await add('w2', 1), await isStrict('w1')], [[1], [2], false]);
    });

    it('keep serving on one machine after the start of a data node was refused', async () => {
      sim.isOneMachine = true;
      await startHosts(['w1'], { seeds: ['w1:7700', 'a:7700'] });
      assert.deepEqual(await add('w1', 1), [1]);
      const withoutVoters = { data: '/data', seeds: ['w1:7700'], registry: {} };
      await assert.rejects(start(['a'], withoutVoters), /has found no voter/);
      await sim.pass(10_000);
      assert.deepEqual([await add('w1', 1), await isStrict('w1')], [[2], false]);
    });

    it('wait for a node that is down, but not for records that have ended with their process', async () => {
      await start(['a'], { registry: { voters: ['a:7700'] } });
      await startHosts(['w1']);
      assert.deepEqual(await add('w1', 1), [1]);
      await stop('w1');
      await startHosts(['w2']);
      assert.deepEqual(await add('w2', 5), [5]);
      sim.kill('w2', 'reset');
      await startHosts(['w3']);
      assert.deepEqual(await add('w3', 1), ['failed']);
      await startHosts(['w2']);
      assert.deepEqual(await add('w3', 1), [1]);
    });
  });
});
