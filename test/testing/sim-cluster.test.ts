import assert from 'node:assert/strict';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

describe('a simulated cluster', () => {
  it('starts all nodes that are not running, and returns all of them', async () => {
    const cluster = new SimCluster(1, ['a', 'b', 'c']);
    const first = await cluster.startAll();
    assert.deepEqual(
      first.map(({ name }) => name),
      ['a', 'b', 'c'],
    );
    cluster.kill('b', 'reset');
    const second = await cluster.startAll();
    assert.equal(second[0], first[0]);
    assert.notEqual(second[1], first[1]);
    assert.deepEqual(cluster.running.toSorted(), ['a', 'b', 'c']);
    cluster.failPower();
    assert.deepEqual(cluster.running, []);
  });

  it('waits 60 simulated seconds by default, and leaves the timers and the clock of the process alone', async () => {
    const real = [setTimeout, Date.now];
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll();
    const { clock } = cluster.node('a').parts;
    const startMs = clock.now();
    await assert.rejects(
      cluster.until(() => false),
      { code: 'deadline-exceeded' },
    );
    await assert.rejects(cluster.settle(new Promise(() => undefined)), { code: 'deadline-exceeded' });
    assert.deepEqual([Math.round(clock.now() - startMs), setTimeout, Date.now], [120_000, ...real]);
  });

  it('names the seed when something does not happen in time', async () => {
    const cluster = new SimCluster(7, []);
    const never = new Promise(() => undefined);
    await assert.rejects(cluster.settle(never, 100), { code: 'deadline-exceeded', message: /100 ms.*seed 7/ });
    assert.equal(cluster.simulator.now(), 100);
  });
});
