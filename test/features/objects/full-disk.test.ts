import assert from 'node:assert/strict';
import { defineObject } from '../../../src/index.ts';
import { ObjectNodes } from './object-nodes.ts';

const ticker = defineObject('ticker', {
  state: 0,
  slots: 4,
  methods: {
    begin: (object) => object.setReminder('tick', { everyMs: 500 }),
    tick: (object) => (object.state += 1),
  },
  reads: { count: ({ state }) => state },
});

describe('timers while all disks are full', () => {
  it('crash no node: reminders and the expiry of shared entries resume when there is space', async () => {
    const nodes = await new ObjectNodes(ticker).start('ab', { data: 'data' });
    const { cluster } = nodes;
    const map = cluster.node('a').shared.map('m');
    await nodes.settle(nodes.get('a', 'k').begin());
    await nodes.settle(map.set('short', 1, { ttlMs: 12_000 }));
    const disks = cluster.running.map((name) => cluster.disk(name).faults);
    const totalBytes = disks[0]?.totalBytes ?? 0;
    for (const disk of disks) disk.totalBytes = 0;
    await cluster.pass(20_000);
    // The registry cannot store the session either, so the call does not begin.
    await assert.rejects(nodes.settle(nodes.get('a', 'other').tick(undefined, { timeoutMs: 2000 })), {
      code: 'unavailable',
    });
    for (const disk of disks) disk.totalBytes = totalBytes;
    await cluster.pass(15_000);
    const before = await nodes.settle(nodes.get('a', 'k').count());
    await cluster.pass(2000);
    assert.ok((await nodes.settle(nodes.get('a', 'k').count())) > before);
    assert.equal(await nodes.settle(map.size()), 0);
  });
});
