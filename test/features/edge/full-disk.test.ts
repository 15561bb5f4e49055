import assert from 'node:assert/strict';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import { EdgePair } from './edge-pair.ts';

/** An edge whose position has changed since it was stored, when its disk becomes full. */
async function fillDisk(seed: number): Promise<EdgePair> {
  const pair = new EdgePair(seed);
  await pair.start();
  await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
  await pair.define('edge', 'readings', {});
  await pair.cluster.pass(3000);
  pair.cluster.kill('hub', 'reset');
  await pair.append('edge', 'readings', [1, 2]);
  const { faults, names } = pair.cluster.disk('edge');
  faults.totalBytes = names.usedBytes;
  await pair.cluster.pass(10_000);
  await assert.rejects(pair.append('edge', 'readings', ['refused']), { code: 'disk-full' });
  await pair.startHub();
  return pair;
}

describe('an edge with a full disk', () => {
  it('sends its stored records, and resumes recording when there is space', async () => {
    const pair = await fillDisk(71);
    await pair.cluster.pass(150_000);
    assert.deepEqual(await pair.values('hub', 'all'), [1, 2]);
    pair.cluster.disk('edge').faults.totalBytes = healthyDisk().totalBytes;
    await pair.cluster.pass(15_000);
    await pair.append('edge', 'readings', [3]);
    await pair.cluster.pass(3000);
    assert.deepEqual(await pair.values('hub', 'all'), [1, 2, 3]);
    await pair.stop();
  });

  it('keeps what the hub does not have, and gets its space back by sending it', async () => {
    const pair = new EdgePair(73);
    await pair.start();
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    await pair.define('edge', 'readings', { retention: { bytes: 100_000 } });
    await pair.cluster.pass(3000);
    pair.cluster.kill('hub', 'reset');
    const values = Array.from({ length: 40 }, (_, index) => `${index}`.padEnd(10_000));
    for (const value of values) await pair.append('edge', 'readings', [value]);
    const { faults, names } = pair.cluster.disk('edge');
    faults.totalBytes = names.usedBytes;
    await pair.cluster.pass(30_000);
    await assert.rejects(pair.append('edge', 'readings', ['refused']), { code: 'disk-full' });
    await pair.startHub();
    await pair.cluster.pass(150_000);
    await pair.append('edge', 'readings', ['later']);
    await pair.cluster.pass(3000);
    assert.deepEqual(await pair.values('hub', 'all'), [...values, 'later']);
    await pair.stop();
  });

  it('stores its position when there is space', async () => {
    const pair = await fillDisk(72);
    await pair.cluster.pass(30_000);
    pair.cluster.disk('edge').faults.totalBytes = healthyDisk().totalBytes;
    await pair.cluster.pass(30_000);
    for (const name of ['hub', 'edge']) pair.cluster.kill(name, 'reset');
    await pair.startEdge();
    assert.equal((await pair.info('edge', 'readings')).upstream?.[0]?.waiting, 0);
    await pair.stop();
  });
});
