import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import { createNode } from '../../../src/node/create-node.ts';
import { makeFolder } from '../../io/storage/real-folder.ts';
import { startPlaced } from './placed-nodes.ts';
import { placementOf } from '../../../src/state/placement/feature.ts';

const data = { data: 'data' };

describe('placement with data directories', () => {
  it('sends only what changed to a node that returns @slow', async () => {
    const nodes = await startPlaced(['a', 'b'], {}, data);
    await nodes.fill(1000, 1000);
    await nodes.stop('b');
    await nodes.fill(200, 1);
    await nodes.cluster.settle(nodes.role('a').write('k999', undefined));
    const { counts } = nodes.cluster.network.faults;
    const before = counts.streamBytes;
    await nodes.start('b', data);
    await nodes.calm();
    assert.ok(counts.streamBytes - before < 100_000, `${counts.streamBytes - before} bytes`);
    await nodes.stop('a');
    assert.deepEqual(
      ['k0', 'k500', 'k999'].map((key) => nodes.role('b').read(key)?.length),
      [1, 1000, undefined],
    );
  });

  it('waits ten seconds for the nodes listed in its data directory, and then reports that records may be missing', async () => {
    const nodes = await startPlaced(['a', 'b'], {}, data);
    await nodes.call('a', 'k', 'one');
    nodes.cluster.failPower();
    await nodes.start('a', data);
    await assert.rejects(nodes.call('a', 'k', '', { timeoutMs: 9000 }), { code: 'unavailable' });
    assert.equal(await nodes.call('a', 'k', ''), 'one');
    assert.equal(nodes.info('a').partial, 64);
  });

  it('stores a large change atomically, whenever the power fails @slow', async () => {
    const nodes = await startPlaced(['a'], { slots: 1 }, data);
    const write = (round: number): Promise<unknown> => {
      const value = new Uint8Array(500_000).fill(round);
      return nodes.role('a').writeSlot(
        0,
        Array.from({ length: 10 }, (_, index) => ({ key: `k${index}`, value })),
      );
    };
    await nodes.cluster.settle(write(0));
    const kept = new Set<boolean>();
    for (const round of [1, 2, 3, 5, 8, 200]) {
      void write(round);
      await nodes.cluster.pass(round - 1);
      nodes.cluster.failPower();
      await nodes.start('a', data);
      await nodes.calm();
      const rounds = Array.from(nodes.role('a').records(0), ([, value]) => value[0]);
      assert.deepEqual([rounds.length, new Set(rounds).size], [10, 1]);
      kept.add(rounds[0] === round);
    }
    assert.equal(kept.size, 2);
  });

  it('replicates and stores a record of the maximum size, and rejects a larger one @slow', async () => {
    const nodes = await startPlaced(['a', 'b'], {}, data);
    const { owner, copy } = nodes.placesOf('k');
    const bytes = 15 * 1024 * 1024;
    await assert.rejects(nodes.role(owner).write('k', new Uint8Array(bytes + 1)), { code: 'too-large' });
    assert.deepEqual(await nodes.cluster.settle(nodes.role(owner).write('k', new Uint8Array(bytes))), { copies: 2 });
    await nodes.stop(owner);
    assert.equal(nodes.role(copy).read('k')?.length, bytes);
  });

  it('confirms nothing while the disk is full, and resumes afterwards @slow', async () => {
    const nodes = await startPlaced(['a'], {}, data);
    const { faults } = nodes.cluster.disk('a');
    const { totalBytes } = faults;
    faults.totalBytes = 0;
    await assert.rejects(nodes.call('a', 'k', 'x'.repeat(2_000_000), { timeoutMs: 2000 }), {
      code: 'deadline-exceeded',
    });
    faults.totalBytes = totalBytes;
    await nodes.call('a', 'k', 'two');
    nodes.cluster.failPower();
    await nodes.start('a', data);
    assert.equal((await nodes.call('a', 'k', '')).slice(-5), 'x two');
  });

  it('stores a shared value once, until the last slot has deleted it', async () => {
    const nodes = await startPlaced(['a'], { slots: 4, sharedPrefix: 'm' }, data);
    const write = (slots: readonly number[], value?: Uint8Array): Promise<unknown> =>
      nodes.cluster.settle(Promise.all(slots.map((slot) => nodes.role('a').writeSlot(slot, [{ key: 'm', value }]))));
    const countShared = (): number | undefined =>
      nodes.cluster.node('a').parts.storage?.state.table('placement/shared/words').size;
    await write([0, 1, 2], new Uint8Array(1000).fill(7));
    await write([0]);
    await nodes.stop('a');
    await nodes.start('a', data);
    await nodes.calm();
    const [one, two] = [1, 2].map((slot) => new Map(nodes.role('a').records(slot)).get('m'));
    assert.deepEqual([one?.[999], one?.buffer === two?.buffer, two?.byteOffset, countShared()], [7, true, 0, 1]);
    await write([1, 2]);
    assert.equal(countShared(), 0);
  });

  it('opens a data directory of format 1, and rejects a different number of slots @slow', async () => {
    const { path, remove } = makeFolder();
    cpSync('test/fixtures/placement-format-1', path, { recursive: true });
    const node = createNode({ name: 'a', port: 0, seeds: [], data: path, logger: false });
    try {
      await node.start();
      const placement = await placementOf(node);
      const definition = { name: 'words', slots: 2, handle: () => ({ answer: textToBytes('') }) };
      assert.throws(() => placement.join({ ...definition, slots: 4 }), /2 slots in the data directory/);
      const role = placement.join(definition);
      await placement.call({ role: 'words', key: 'k', body: textToBytes(''), timeoutMs: 50_000 });
      const texts = [0, 1].map((slot) =>
        Array.from(role.records(slot), ([key, value]) => `${key}=${bytesToText(value)}`).toSorted(),
      );
      assert.deepEqual(texts, [
        ['m=shared', 'zwölf=0'],
        ['m=shared', 'zwölf=1'],
      ]);
    } finally {
      await node.stop();
      remove();
    }
  });
});
