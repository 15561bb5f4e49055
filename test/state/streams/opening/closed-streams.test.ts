import assert from 'node:assert/strict';
import { concernsOf } from '../../../../src/host/concerns.js';
import { soundDisk } from '../../../../src/io/storage/sim/sim-disk.js';
import type { StreamDefinition } from '../../../../src/state/streams/api.js';
import { SimCluster } from '../../../../src/testing/sim-cluster.js';

describe('a stream that is changed while its node cannot open files', () => {
  // The later times lie around the first read of the log after it was opened.
  for (const [title, before, change, timesMs] of [
    ['gets topics', {}, { topics: ['/a'] }, [0]],
    ['keeps the newest', {}, { retention: { eventsPerTopic: 1 } }, [5, 8, 11]],
    ['gets copies', {}, { copies: 2 }, [22, 25, 28]],
  ] satisfies [string, StreamDefinition, StreamDefinition, number[]][]) {
    for (const afterMs of timesMs) {
      it(`goes on by itself afterwards if it ${title}, and the fault begins after ${afterMs} ms`, async () => {
        const cluster = new SimCluster(1, ['a', 'b']);
        await cluster.startAll({ data: 'data' });
        const node = cluster.node('a');
        const stream = await cluster.settle(node.streams.define('s', before));
        await cluster.pass(1000);
        const { sequence } = await cluster.settle(stream.append('before'));
        const changed = Promise.allSettled([node.streams.update('s', change)]);
        await cluster.pass(afterMs);
        cluster.disk('a').faults.lacksOpenFiles = true;
        await cluster.pass(5000);
        const during = concernsOf(node).list();
        cluster.disk('a').faults.lacksOpenFiles = false;
        await cluster.pass(15_000);
        await cluster.settle(changed);
        assert.ok((await cluster.settle(stream.append('after'))).sequence > sequence);
        await cluster.settle(node.streams.update('s', change));
        assert.deepEqual(concernsOf(node).list(), []);
        if (afterMs === 0) assert.match(JSON.stringify(during), /cannot be opened/);
      });
    }
  }
});

describe('a stream that is removed', () => {
  for (const [title, fault, filesDuring] of [
    ['gives its room back at once on a full disk', { totalBytes: 0 }, false],
    ['loses its files later if the node cannot open any', { lacksOpenFiles: true }, true],
  ] as const) {
    it(`${title}, and its records do not come back`, async () => {
      const cluster = new SimCluster(1, ['a']);
      await cluster.startAll({ data: 'data' });
      const [{ streams }, { faults, names }] = [cluster.node('a'), cluster.disk('a')];
      const hasFiles = (): boolean => names.filePaths.some((path) => path.includes('gone'));
      const append = async (): Promise<number> => (await (await streams.define('gone')).append(1)).sequence;
      await cluster.settle(append());
      Object.assign(faults, fault);
      await cluster.settle(Promise.allSettled([streams.remove('gone')]));
      assert.equal(hasFiles(), filesDuring);
      Object.assign(faults, soundDisk(), { lacksOpenFiles: false });
      if (filesDuring) await assert.rejects(cluster.settle(append()), { code: 'disk-failed' });
      await cluster.pass(15_000);
      assert.deepEqual([hasFiles(), concernsOf(cluster.node('a')).list()], [false, []]);
      assert.equal(await cluster.settle(append()), 1);
    });
  }
});
