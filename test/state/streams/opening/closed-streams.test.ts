import assert from 'node:assert/strict';
import { healthOf } from '../../../../src/host/node-health.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import type { StreamDefinition } from '../../../../src/state/streams/api.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const noFiles = { lacksOpenFiles: true };
const full = { totalBytes: 0 };
const healed = healthyDisk();

describe('a stream that is changed while its disk fails', () => {
  // The later times lie around the first read of the log after it was opened.
  for (const [title, before, change, fault, timesMs] of [
    ['gets topics', {}, { topics: ['/a'] }, noFiles, [0]],
    ['keeps the newest', {}, { retention: { eventsPerTopic: 1 } }, noFiles, [5, 8]],
    ['gets copies', {}, { copies: 2, strict: false }, noFiles, [22, 25]],
    ['gets copies on a full disk', {}, { copies: 2, strict: false }, full, [2]],
  ] satisfies [string, StreamDefinition, StreamDefinition, object, number[]][]) {
    for (const afterMs of timesMs) {
      it(`recovers automatically afterwards if it ${title}, and the fault begins after ${afterMs} ms`, async () => {
        const cluster = new SimCluster(1, ['a', 'b']);
        await cluster.startAll({ data: 'data', copies: 1 });
        const node = cluster.node('a');
        const stream = await cluster.settle(node.streams.define('s', before));
        await cluster.pass(1000);
        const { sequence } = await cluster.settle(stream.append('before'));
        const changed = Promise.allSettled([node.streams.update('s', change)]);
        await cluster.pass(afterMs);
        Object.assign(cluster.disk('a').faults, fault);
        await cluster.pass(5000);
        const during = healthOf(node).listRaisedWarnings();
        Object.assign(cluster.disk('a').faults, healed);
        await cluster.pass(15_000);
        assert.equal((await cluster.settle(changed))[0].status, 'rejected');
        assert.ok((await cluster.settle(stream.append('after'))).sequence > sequence);
        await cluster.settle(node.streams.update('s', change));
        assert.deepEqual(healthOf(node).listRaisedWarnings(), []);
        if (afterMs === 0) assert.match(JSON.stringify(during), /cannot be opened/);
      });
    }
  }
});

describe('a stream that is removed', () => {
  for (const [title, fault, restarts] of [
    ['gives its room back at once on a full disk', full, false],
    ['loses its files later if the node cannot open any', noFiles, false],
    ['does so also after a restart', noFiles, true],
  ] as const) {
    it(`${title}, and its records do not come back`, async () => {
      const cluster = new SimCluster(1, ['a', 'b']);
      await cluster.startAll({ data: 'data', copies: 1 });
      const { faults, names } = cluster.disk('a');
      const hasFiles = (): boolean => names.filePaths.some((path) => path.includes('gone'));
      const append = async (): Promise<number> =>
        (await (await cluster.node('a').streams.define('gone')).append(1)).sequence;
      await cluster.settle(append());
      Object.assign(faults, fault);
      await cluster.settle(Promise.allSettled([cluster.node('a').streams.remove('gone')]));
      assert.equal(hasFiles(), fault === noFiles);
      Object.assign(faults, healed);
      if (fault === noFiles) await assert.rejects(cluster.settle(append()), { code: 'disk-failed' });
      if (restarts) {
        await cluster.settle(cluster.stop('a'));
        await cluster.settle(cluster.start('a', { data: 'data' }));
      }
      await cluster.pass(15_000);
      assert.deepEqual([hasFiles(), healthOf(cluster.node('a')).listRaisedWarnings()], [false, []]);
      assert.equal(await cluster.settle(append()), 1);
    });
  }
});
