import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { startPlaced } from './placed-nodes.ts';

const names = ['a', 'b', 'c'];

describe('placement while nodes join and leave', () => {
  for (const group of [['a', 'b'], names]) {
    it(`fails no call during a rolling restart of ${group.length} nodes under load${group.length === 2 ? '' : ' @slow'}`, async () => {
      const nodes = await startPlaced(group, { slots: 256 }, { data: 'data' });
      await nodes.start('d', { joins: false });
      const { simulator } = nodes.cluster;
      const load = { isOver: false, longestMs: 0 };
      const work = async (key: string): Promise<void> => {
        for (let count = 1; !load.isOver; count += 1) {
          const startMs = simulator.now();
          assert.equal((await nodes.send('d', key, 'w')).length, 2 * count - 1);
          load.longestMs = Math.max(load.longestMs, simulator.now() - startMs);
        }
      };
      const workers = Promise.all(Array.from({ length: 6 }, (_, index) => work(`k${index}`)));
      for (const name of group) {
        await nodes.stop(name);
        await nodes.start(name, { data: 'data' });
        await nodes.calm();
      }
      load.isOver = true;
      await nodes.cluster.settle(workers);
      assert.ok(nodes.ran.length > 100);
      assert.ok(load.longestMs < 400, `a call waited ${load.longestMs} ms`);
    });
  }

  it('moves records at the rate that the option allows', async () => {
    const nodes = await startPlaced(['a'], { copies: 1 }, { transferBytesPerSecond: 200_000 });
    await nodes.fill(2000, 1000);
    await nodes.start('b');
    while (nodes.info('a').moving === 0) await nodes.cluster.pass(50);
    const startMs = nodes.cluster.simulator.now();
    while (nodes.info('a').moving > 0) await nodes.cluster.pass(50);
    const share = (nodes.cluster.simulator.now() - startMs) / (nodes.info('b').records * 5);
    assert.ok(share > 0.85 && share < 1.15, `${share} of the time that the rate needs`);
  });

  it('does not throttle the records that a call waits for', async () => {
    const nodes = await startPlaced(names, {}, { transferBytesPerSecond: 1000 });
    await nodes.fill(500, 1000);
    const { owner, third } = nodes.placesOf('k');
    nodes.kill(owner);
    assert.equal(await nodes.call(third, 'k', 'w', { repeat: true }), 'w');
    assert.ok(nodes.info(third).incomplete > 0);
  });

  it('confirms with another node within about a second when the follower is unresponsive @slow', async () => {
    const nodes = await startPlaced(names);
    const { owner, copy, third } = nodes.placesOf('k');
    nodes.kill(copy, 'silent');
    await nodes.call(owner, 'k', 'w', { timeoutMs: 1200 });
    assert.equal(nodes.placesOf('k').copy, third);
  });

  it('takes over through a third node when a link is down @slow', async () => {
    const nodes = await startPlaced([...names, 'd']);
    await nodes.call('a', 'k', 'one');
    const { owner, copy, third } = nodes.placesOf('k');
    nodes.cluster.network.faults.cut(copy, third);
    await nodes.cluster.pass(30_000);
    nodes.kill(owner);
    assert.equal(await nodes.call(copy, 'k', 'two', { repeat: true, timeoutMs: 20_000 }), 'one two');
  });

  it('reports that one side of a partition is missing records, and merges the changes of both sides @slow', async () => {
    const nodes = await startPlaced(names, {
      merge: (_key, sides) =>
        textToBytes(
          sides
            .map(({ value }) => bytesToText(value))
            .toSorted()
            .join('+'),
        ),
    });
    await nodes.call('a', 'k', 'one');
    const { owner, third } = nodes.placesOf('k');
    const role = nodes.role(third);
    nodes.cluster.network.faults.isolate(third);
    await nodes.cluster.until(() => role.owns('k'));
    assert.ok(role.isPartial(role.slotOf('k')));
    assert.equal(await nodes.call(third, 'k', 'two'), 'two');
    nodes.cluster.network.faults.heal();
    await nodes.cluster.pass(15_000);
    assert.equal(await nodes.call(owner, 'k', ''), 'one+two');
    assert.deepEqual(
      names.map((name) => nodes.info(name).partial),
      [0, 0, 0],
    );
  });

  it('keeps its slots through a pause that was not detected as a failure', async () => {
    for (const group of [['a'], names]) {
      const nodes = await startPlaced(group);
      const role = nodes.role('a');
      const [slot = 0] = role.owned();
      const token = role.tokenOf(slot);
      nodes.cluster.network.machine('a').loop.stall(2500, 'timer');
      await nodes.cluster.pass(3000);
      assert.deepEqual([role.isServing(slot), role.tokenOf(slot)], [true, token]);
    }
  });

  it('makes a change wait for a second node if the role requires it, but not forever @slow', async () => {
    const nodes = await startPlaced(['a', 'b'], { confirmAlone: false });
    nodes.kill('b');
    await nodes.cluster.pass(20_000);
    await assert.rejects(nodes.cluster.settle(nodes.role('a').write('k', textToBytes('x')), 70_000), {
      code: 'link-lost',
    });
    const receipt = nodes.role('a').write('k', textToBytes('y'));
    await nodes.start('b');
    assert.deepEqual(await nodes.cluster.settle(receipt), { copies: 2 });
  });
});
