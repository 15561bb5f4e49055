import assert from 'node:assert/strict';
import { textToBytes } from '../../../src/base/text.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import type { NodeOptions } from '../../../src/node/options/node-options.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { PlacedNodes } from './placed-nodes.ts';

const names = ['a', 'b', 'c'];
const patient = { repeat: true, timeoutMs: 15_000 };
let nodes: PlacedNodes;
let options: NodeOptions;

async function begin(strict: boolean): Promise<ReturnType<PlacedNodes['placesOf']>> {
  nodes = new PlacedNodes(1, names, { strict, slots: 4 });
  useNewRegistry();
  await start(...names);
  await nodes.cluster.pass(7000);
  await nodes.calm();
  await nodes.call('a', 'k', 'one');
  return nodes.placesOf('k');
}

function useNewRegistry(): void {
  options = {
    data: 'data',
    ...(nodes.definition.strict === true && { copies: 2 }),
    registry: { backend: new MemoryRegistry(nodes.cluster.simulator), sessionMs: 2000 },
  };
}

async function start(...some: readonly string[]): Promise<void> {
  for (const name of some) await nodes.start(name, options);
}

function kill(...some: readonly string[]): void {
  for (const name of some) nodes.kill(name);
}

function concerns(kind: string): readonly string[] {
  return [...nodes.roles.keys()]
    .flatMap((name) => healthOf(nodes.cluster.node(name)).listRaisedWarnings())
    .filter((one) => one.kind === kind && one.subject === 'keys of words')
    .map(({ message, remedy }) => `${message} ${remedy}`);
}

/** Changes one bit of the first write that has the text. */
function flipBit(name: string, text: string): void {
  const disk = nodes.cluster.disk(name);
  for (const file of disk.names.filePaths.map((path) => disk.names.file(path))) {
    const bytes = Buffer.alloc(file.size);
    file.read(bytes, 0);
    if (!bytes.includes(text)) continue;
    file.flipBit(8 * bytes.indexOf(text));
    return;
  }
  assert.fail(`${name} has not stored ${text}`);
}

/** Writes a record into the slot of `k`. */
async function writeBeside(key: string, value: string | undefined): Promise<void> {
  const role = nodes.role(nodes.placesOf('k').owner);
  const change = { key, value: value === undefined ? undefined : textToBytes(value) };
  await nodes.cluster.settle(role.writeSlot(role.slotOf('k'), [change]));
}

function keysBeside(): readonly string[] {
  const role = nodes.role(nodes.placesOf('k').owner);
  return Array.from(role.records(role.slotOf('k')), ([key]) => key).toSorted();
}

for (const strict of [false, true]) {
  describe(`${strict ? 'strict' : 'default'} keys on a bad disk @slow`, () => {
    for (const victim of ['owner', 'copy'] as const) {
      it(`recover a record that the ${victim} has lost, and do not resurrect a deleted one`, async () => {
        const places = await begin(strict);
        await writeBeside('rotten', 'first');
        await writeBeside('deleted', 'second');
        await writeBeside('deleted', undefined);
        await nodes.call('a', 'k', 'two');
        kill(...names);
        flipBit(places[victim], 'rotten');
        await start(...names);
        await nodes.calm();
        assert.deepEqual(keysBeside(), ['k', 'rotten']);
        kill(places[victim === 'owner' ? 'copy' : 'owner']);
        assert.equal(await nodes.call(places.third, 'k', '', patient), 'one two');
        assert.deepEqual(keysBeside(), ['k', 'rotten']);
      });
    }

    it('recover the last change from the follower if the owner has lost it', async () => {
      const { owner } = await begin(strict);
      await nodes.call('a', 'k', 'confirmed');
      kill(...names);
      flipBit(owner, 'confirmed');
      await start(...names);
      assert.equal(await nodes.call('a', 'k', '', patient), 'one confirmed');
    });

    it('keep everything if owner and follower have lost different records', async () => {
      const { owner, copy } = await begin(strict);
      await writeBeside('left', 'first');
      await writeBeside('right', 'second');
      await nodes.call('a', 'k', 'two');
      kill(...names);
      flipBit(owner, 'left');
      flipBit(copy, 'right');
      await start(...names);
      await nodes.calm();
      assert.deepEqual(keysBeside(), ['k', 'left', 'right']);
    });

    it('move away from a full disk, and come back when it has space', async () => {
      const { owner, third } = await begin(strict);
      const { faults } = nodes.cluster.disk(owner);
      const { totalBytes } = faults;
      faults.totalBytes = 0;
      const word = 'x'.repeat(2_000_000);
      const write = nodes.role(owner).write('k', textToBytes(word));
      await assert.rejects(nodes.cluster.settle(write), { code: 'link-lost' });
      assert.equal((await nodes.call(third, 'k', 'two', { timeoutMs: 4000 })).slice(-4), ' two');
      assert.deepEqual([nodes.info(owner).owned, concerns('at-risk').length], [0, 1]);
      faults.totalBytes = totalBytes;
      await nodes.cluster.until(() => nodes.role(owner).owns('k'), 15_000);
      assert.equal((await nodes.call(third, 'k', 'three')).slice(-10), ' two three');
      assert.deepEqual(concerns('at-risk'), []);
    });
  });
}

describe('keys on a disk that fills up repeatedly', () => {
  it('avoid it for longer, but return immediately if no other node is left @slow', async () => {
    const { owner, copy, third } = await begin(false);
    const { faults } = nodes.cluster.disk(owner);
    const { totalBytes } = faults;
    for (let round = 0; round < 2; round += 1) {
      await nodes.cluster.until(() => nodes.role(owner).owns('k'), 15_000);
      faults.totalBytes = 0;
      const write = nodes.role(owner).write('k', new Uint8Array(2_000_000));
      await assert.rejects(nodes.cluster.settle(write), { code: 'link-lost' });
      faults.totalBytes = totalBytes;
    }
    await nodes.cluster.pass(20_000);
    assert.equal(nodes.info(owner).owned, 0);
    kill(copy, third);
    await nodes.cluster.until(() => nodes.info(owner).owned === 4, 9000);
  });
});

describe('keys whose follower starts alone after a power failure', () => {
  it('keep their confirmed changes when the owner returns with an unconfirmed one', async () => {
    const { owner, copy, third } = await begin(false);
    for (const name of [copy, third]) nodes.kill(name, 'silent');
    void Promise.allSettled([nodes.role(owner).write('k', textToBytes('unconfirmed'))]);
    await nodes.cluster.pass(200);
    kill(owner);
    await start(copy);
    assert.equal(await nodes.call(copy, 'k', 'two', patient), 'one two');
    await start(owner, third);
    await nodes.cluster.pass(8000);
    assert.equal(await nodes.call(third, 'k', ''), 'one two');
  });
});

describe('strict keys of a node that has detected data loss', () => {
  it('wait for the other replica, although the remaining data looks intact', async () => {
    const { owner, copy, third } = await begin(true);
    await nodes.call('a', 'k', 'confirmed');
    const other = ['x', 'y', 'z', 'w'].find((key) => nodes.role('a').slotOf(key) !== nodes.role('a').slotOf('k'));
    assert.ok(other);
    await nodes.call('a', other, 'later');
    await nodes.cluster.pass(31_000);
    kill(...names);
    flipBit(owner, 'confirmed');
    await start(owner, third);
    await assert.rejects(nodes.call(third, 'k', '', { timeoutMs: 20_000 }), {
      code: /^(unavailable|deadline-exceeded)$/,
    });
    assert.equal(concerns('stopped').length > 0, true);
    await start(copy);
    assert.equal(await nodes.call(third, 'k', '', patient), 'one confirmed');
  });
});

describe('keys that restarted empty', () => {
  it('yield to the complete records, also after a restart, and the dropped change is reported', async () => {
    const { owner, copy, third } = await begin(false);
    kill(owner, copy);
    assert.equal(await nodes.call(third, 'k', 'lone', patient), 'lone');
    await writeBeside('new', 'stays');
    kill(third);
    await start(third);
    assert.equal(await nodes.call(third, 'k', 'again', patient), 'lone again');
    await start(owner, copy);
    await nodes.cluster.pass(8000);
    assert.equal(await nodes.call(third, 'k', ''), 'one');
    assert.deepEqual(keysBeside(), ['k', 'new']);
    assert.match(concerns('lost').join(), /were dropped. Records: 1\./);
  });

  it('yield to records that restarted empty earlier @slow', async () => {
    const { owner, copy, third } = await begin(false);
    kill(owner, copy);
    for (const name of [owner, copy]) nodes.cluster.disk(name).erase();
    await nodes.call(third, 'k', 'second life', patient);
    await start(owner, copy);
    await nodes.cluster.pass(8000);
    await nodes.calm();
    await nodes.cluster.pass(2000);
    kill(owner, copy);
    assert.equal(await nodes.call(third, 'k', 'lone', patient), 'lone');
    await start(owner, copy);
    await nodes.cluster.pass(8000);
    assert.equal(await nodes.call(third, 'k', ''), 'second life');
  });
});

describe('strict keys after the registry was replaced', () => {
  it('resume automatically with a higher token', async () => {
    const { owner } = await begin(true);
    const slot = nodes.role(owner).slotOf('k');
    const token = nodes.role(owner).tokenOf(slot);
    kill(...names);
    useNewRegistry();
    await start(...names);
    assert.equal(await nodes.call('a', 'k', 'two', patient), 'one two');
    assert.ok(nodes.role(nodes.placesOf('k').owner).tokenOf(slot) > token);
  });

  it('resume without a restart of their nodes when the only voter has lost its disk @slow', async () => {
    nodes = new PlacedNodes(1, [...names, 'v'], { strict: true, slots: 4 });
    options = { data: 'data', registry: { voters: ['v:7700'], sessionMs: 5000 } };
    await nodes.start('v', { ...options, joins: false });
    await start(...names);
    await nodes.cluster.pass(7000);
    await nodes.call('a', 'k', 'one', patient);
    const slot = nodes.role('a').slotOf('k');
    const token = nodes.role(nodes.placesOf('k').owner).tokenOf(slot);
    kill('v');
    nodes.cluster.disk('v').erase();
    await nodes.start('v', { ...options, joins: false });
    await nodes.cluster.pass(10_000);
    assert.equal(await nodes.call('a', 'k', 'two', patient), 'one two');
    assert.ok(nodes.role(nodes.placesOf('k').owner).tokenOf(slot) > token);
  });

  describe('and a member with newer records that has not joined the role', () => {
    /** The folders of a and b name only each other. */
    async function restartWithOldReplicas(): Promise<void> {
      nodes = new PlacedNodes(1, ['a', 'b', 'c', 'd'], { strict: true, slots: 1 });
      useNewRegistry();
      await start('a', 'b');
      await nodes.call('a', 'k', 'one', patient);
      await nodes.cluster.pass(1000);
      kill('a', 'b');
      const backups = ['a', 'b'].map((name) => ({ name, files: nodes.cluster.disk(name).backUp() }));
      await start('a', 'b', 'c');
      await nodes.cluster.pass(7000);
      kill('b');
      await nodes.call('a', 'k', 'two', patient);
      kill('a', 'c');
      for (const { name, files } of backups) nodes.cluster.disk(name).restore(files);
      useNewRegistry();
      await nodes.start('c', { ...options, joins: false });
      await start('a', 'b');
      await assert.rejects(nodes.call('a', 'k', '', { timeoutMs: 5000 }), {
        code: /^(unavailable|deadline-exceeded)$/,
      });
    }

    it('wait until it joins', async () => {
      await restartWithOldReplicas();
      nodes.join('c');
      assert.equal(await nodes.call('a', 'k', '', patient), 'one two');
    });

    it('resume without it after the command that the warning suggests', async () => {
      await restartWithOldReplicas();
      const [, path = '', value = ''] = /registry put (\S+) (\S+)`/.exec(concerns('stopped').join()) ?? [];
      await nodes.cluster.settle(nodes.cluster.node('a').registry.put(path, value));
      assert.equal(await nodes.call('a', 'k', '', patient), 'one');
    });
  });

  it('do not wait for a member that has left the role with older records', async () => {
    const { owner, copy, third } = await begin(true);
    await nodes.stop(copy);
    await nodes.call(owner, 'k', 'two', patient);
    kill(owner, third);
    useNewRegistry();
    await nodes.start(copy, { ...options, joins: false });
    await start(owner, third);
    assert.equal(await nodes.call(owner, 'k', '', patient), 'one two');
  });

  for (const end of ['return', 'are given up']) {
    it(`stop with a warning while both replicas may be down, until they ${end}`, async () => {
      const { owner, copy, third } = await begin(true);
      for (let index = 0; index < 20; index += 1) await nodes.call('a', `other ${index}`, 'one');
      kill(...names);
      useNewRegistry();
      await start(third);
      await nodes.cluster.pass(15_000);
      const lost = [owner, copy].toSorted();
      assert.equal(nodes.info(third).owned, 0);
      assert.match(concerns('stopped').join(), new RegExp(`Start ${lost.join(', ')} .*scalebus lose NAME`));
      assert.deepEqual(nodes.info(third).waiting, { slots: 4, nodes: lost });
      if (end === 'return') {
        await start(copy);
        assert.equal(await nodes.call(third, 'k', '', patient), 'one');
      } else await nodes.cluster.settle(nodes.cluster.node(third).registry.put('/placement/words/lost', lost.join()));
      await nodes.cluster.until(() => !concerns('stopped').join().includes('have stopped'), 15_000);
      assert.ok(nodes.info(third).owned > 0);
    });
  }
});

describe('strict keys whose nodes were all renamed together', () => {
  it('warn that the old names are needed, and resume under them', async () => {
    await begin(true);
    kill(...names);
    for (const name of names) await nodes.start(name, { ...options, name: `new-${name}` });
    await nodes.cluster.pass(15_000);
    assert.match(concerns('stopped').join(), /Start [abc, ]+ with these names/);
    kill(...names);
    await start(...names);
    assert.equal(await nodes.call('a', 'k', '', patient), 'one');
  });
});
