import assert from 'node:assert/strict';
import { readField } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';
import { hashAll, hashOf, inPieces, makeBytes, mebibyte } from './file-fixture.ts';

const three = ['a', 'b', 'c'];
const voters = three.map((name) => `${name}:7700`);
const diskBytes = 12 * mebibyte;
const huge = makeBytes(diskBytes + mebibyte);
let sim: SimCluster;

async function start(limited: readonly string[]): Promise<void> {
  sim = new SimCluster(1, three);
  await sim.settle(Promise.all(three.map((name) => sim.start(name, withReplication(three)))));
  await sim.pass(3000);
  for (const name of limited) sim.disk(name).faults.totalBytes = diskBytes;
}

/** Says whether a disk got so full that other streams would drop records. */
async function getsShort(work: Promise<unknown>): Promise<boolean> {
  let [isDone, isShort] = [false, false];
  void Promise.allSettled([work]).then(() => (isDone = true));
  await sim.until(() => {
    isShort ||= three.some((name) => sim.disk(name).freeBytes < diskBytes * 0.05);
    return isDone;
  }, 200_000);
  return isShort;
}

async function checkRecovered(): Promise<void> {
  await sim.pass(5000);
  for (const name of three) assert.ok(sim.disk(name).names.usedBytes < mebibyte, `the bytes are gone at ${name}`);
  await sim.settle(sim.node('b').registry.put('/after', 'works'));
  await sim.settle(sim.node('b').files.put('small', makeBytes(1000)));
}

describe('the disk reserve of the file store', () => {
  for (const [limited, message] of [
    [three, /file huge was not stored: the disk of node [abc] /],
    [['b'], /the disk of node b /],
    [['c'], /the disk of node c /],
  ] as const) {
    it(`aborts an upload of unknown size before it fills ${limited.join(', ')} @slow`, async () => {
      await start(limited);
      const putting = sim.node('a').files.put('huge', inPieces(huge));
      assert.equal(await getsShort(putting), false);
      await assert.rejects(putting, { code: 'disk-full', message });
      await checkRecovered();
    });
  }

  it('rejects an upload of known size before the first byte', async () => {
    await start(['c']);
    let sent = 0;
    const putting = sim.node('a').files.put('huge', huge, { onProgress: (count) => void (sent = count) });
    await assert.rejects(sim.settle(putting), { code: 'disk-full', message: /the disk of node c / });
    assert.equal(sent, 0);
    await checkRecovered();
  });

  it('is respected by many concurrent uploads through all nodes @slow', async () => {
    await start(three);
    const puts = three.flatMap((node) =>
      Array.from({ length: 6 }, (_, at) => sim.node(node).files.put(`${node}${at}`, inPieces(huge))),
    );
    const ending = Promise.allSettled(puts);
    assert.equal(await getsShort(ending), false);
    const codes = (await ending).map((result) => readField(readField(result, 'reason'), 'code'));
    assert.deepEqual(new Set(codes), new Set(['disk-full']));
    await checkRecovered();
  });

  it('is respected by the replica that replaces a lost one, which is created when there is space @slow', async () => {
    // With `copies: 1`, a file has two replicas, so the third node is spare.
    sim = new SimCluster(1, three);
    await sim.settle(
      Promise.all(three.map((name) => sim.start(name, { data: '/data', copies: 1, registry: { voters } }))),
    );
    await sim.pass(3000);
    await sim.settle(sim.node('a').files.put('huge', huge));
    const hasFile = (name: string): boolean => sim.disk(name).names.usedBytes > huge.length;
    const [lost = '', kept = '', spare = ''] = three.toSorted((left, right) => +hasFile(right) - +hasFile(left));
    sim.disk(spare).faults.totalBytes = diskBytes;
    sim.kill(lost, 'reset');
    assert.equal(await getsShort(sleep(sim.node(kept).parts.clock, 120_000)), false);
    assert.ok(sim.disk(spare).names.usedBytes > diskBytes / 2, 'the copy has begun');
    await sim.settle(sim.node(spare).registry.put('/after', 'works'));
    assert.equal(await sim.settle(hashAll(sim.node(spare).files.get('huge'))), hashOf(huge));
    sim.disk(spare).faults.totalBytes = 10 * diskBytes;
    await sim.until(() => hasFile(spare), 200_000);
  });

  it('is respected when many lost replicas are replaced concurrently @slow', async () => {
    sim = new SimCluster(1, three);
    const open = (name: string): Promise<unknown> =>
      sim.start(name, { data: '/data', registry: { voters: voters.slice(0, 1) } });
    await sim.settle(Promise.all(['a', 'b'].map(open)));
    await sim.pass(3000);
    const bytes = huge.subarray(0, 0.9 * mebibyte);
    for (let index = 0; index < 16; index += 1) await sim.settle(sim.node('a').files.put(`f${index}`, bytes));
    await sim.settle(open('c'));
    sim.disk('c').faults.totalBytes = diskBytes;
    sim.kill('b', 'reset');
    assert.equal(await getsShort(sleep(sim.node('a').parts.clock, 60_000)), false);
    assert.ok(sim.disk('c').names.usedBytes > diskBytes / 2, 'the copies have begun');
  });

  it('lets an upload continue without a replica that does not respond @slow', async () => {
    await start(three);
    const source = inPieces(huge.subarray(0, 4 * mebibyte), (offset) => {
      if (offset > 2 * mebibyte && sim.running.includes('c')) sim.kill('c', 'silent');
    });
    assert.equal((await sim.settle(sim.node('a').files.put('one', source), 200_000)).size, 4 * mebibyte);
  });
});
