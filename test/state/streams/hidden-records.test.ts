import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { dataOwnersOf } from '../../../src/host/data-owners.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import type { CommitOptions } from '../../../src/state/resources/api.ts';
import type { SimFile } from '../../../src/testing/sim-file.ts';
import { ReplicaCluster } from './replica-cluster.ts';

/** Time for a failover, and for each log to apply its limits. */
const settleMs = 16_000;
const padding = 'x'.repeat(20_000);

let site: ReplicaCluster;
let fields: string;
let written: string[];

const anyNode = (): string => must(site.cluster.running[0], 'a node');

async function apply(retention: string, options?: CommitOptions): Promise<void> {
  const text = `{ kind: stream, name: jobs, retention: { ${retention} }, ${fields} }`;
  await site.cluster.settle(site.cluster.node(anyNode()).resources.apply([{ file: 'f', text }], options));
  await site.cluster.pass(settleMs);
}

async function rollBack(): Promise<void> {
  await site.cluster.settle(site.cluster.node(anyNode()).resources.rollback());
  await site.cluster.pass(settleMs);
}

async function write(count: number, node = anyNode()): Promise<void> {
  for (let n = 0; n < count; n += 1) {
    const id = `record ${written.length}.`;
    await site.use(node, (stream) => stream.append(id + padding, { topic: `/in/${n % 4}` }));
    written.push(id);
  }
  await site.cluster.pass(settleMs);
}

/** Starts the nodes, and writes records that fill several files. */
async function begin(names: readonly string[], given: string): Promise<void> {
  site = new ReplicaCluster(['a', 'b', 'c']);
  [fields, written] = [given, []];
  await site.start(...names);
  await apply('bytes: 2MB');
  await write(20);
}

async function stop(name: string): Promise<void> {
  await site.stop(name);
  await site.cluster.pass(settleMs);
}

async function start(name: string): Promise<void> {
  await site.start(name);
  await site.cluster.pass(settleMs);
}

async function read(): Promise<string[]> {
  return (await site.read(anyNode())).map((value) => String(value).replace(padding, ''));
}

async function assertRestored(): Promise<void> {
  assert.deepEqual((await read()).toSorted(), written.toSorted());
}

/** Of two replicas, the first is the leader. */
async function findRoles(): Promise<readonly [leader: string, follower: string]> {
  return (await site.info(anyNode())).home === 'a' ? ['a', 'b'] : ['b', 'a'];
}

function findOnDisk(node: string, text: string): { readonly file: SimFile; readonly at: number } | undefined {
  const { names } = site.cluster.disk(node);
  for (const file of names.filePaths.map((path) => names.file(path))) {
    const bytes = Buffer.alloc(file.size);
    file.read(bytes, 0);
    const at = bytes.indexOf(text);
    if (at !== -1) return { file, at };
  }
  return undefined;
}

describe('the hidden records of a replicated stream @slow', () => {
  afterEach(() => site.killAll());

  for (const [retention, given] of [
    ['events: 4', 'copies: 3, strict: false'],
    ['events: 4', 'copies: 3, strict: true'],
    ['events: 4', 'copies: 3, strict: false, partitions: 2'],
    ['bytes: 128KB', 'copies: 3, strict: false'],
    ['age: 1s', 'copies: 3, strict: true'],
    ['eventsPerTopic: 1, events: 4', 'copies: 3, strict: false'],
  ] as const) {
    it(`are restored after each node has missed some in a rolling restart, with ${retention}, ${given}`, async () => {
      await begin(['a', 'b', 'c'], given);
      await apply(retention);
      for (const name of ['a', 'b', 'c']) {
        await stop(name);
        await write(16);
        await start(name);
      }
      assert.ok((await read()).length < 16);
      await rollBack();
      await assertRestored();
      for (const name of ['a', 'b', 'c']) {
        await stop(name);
        await assertRestored();
        await start(name);
      }
    });
  }

  for (const retention of ['events: 4', 'age: 1s']) {
    it(`stay hidden at a new leader, with ${retention}`, async () => {
      await begin(['a', 'b', 'c'], 'copies: 3, strict: false');
      await apply(retention);
      const visible = await read();
      assert.ok(visible.length <= 4);
      await site.stop((await site.info(anyNode())).home);
      assert.deepEqual(await read(), visible);
      await rollBack();
      await assertRestored();
    });

    it(`stay hidden at a restarted leader, with ${retention}`, async () => {
      await begin(['a', 'b'], 'copies: 2, strict: false');
      await apply(retention);
      const visible = await read();
      await site.stop('a', 'b');
      await site.start('a', 'b');
      assert.deepEqual(await read(), visible);
    });
  }

  it('stay deleted at a new leader after a purge', async () => {
    await begin(['a', 'b', 'c'], 'copies: 3, strict: false');
    await apply('events: 4', { purge: true });
    await site.stop((await site.info(anyNode())).home);
    assert.deepEqual(await read(), written.slice(-4));
  });

  it('reach a new replica', async () => {
    await begin(['a', 'b'], 'copies: 2, strict: false');
    await apply('events: 4');
    await start('c');
    for (const name of ['a', 'b']) await stop(name);
    await rollBack();
    await assertRestored();
  });

  it('stay on a follower that has not learned of the grace period, until the leader ends it', async () => {
    await begin(['a', 'b'], 'copies: 2, strict: false');
    const [, follower] = await findRoles();
    must(dataOwnersOf(hostOf(site.cluster.node(follower))).resources, 'resources').gracePeriodsOf = () => [];
    const { names } = site.cluster.disk(follower);
    await write(40);
    await apply('events: 4');
    assert.ok(names.usedBytes > 1_200_000);
    await apply('events: 4', { purge: true });
    assert.ok(names.usedBytes < 600_000);
  });

  it('are not sent to a follower that is low on disk space', async () => {
    await begin(['a', 'b'], 'copies: 2, strict: false');
    const ballast = await site.cluster.settle(
      site.cluster.node('a').streams.define('ballast', { copies: 2, strict: false }),
    );
    for (let n = 0; n < 40; n += 1) await site.cluster.settle(ballast.append(new Uint8Array(500_000)));
    await apply('events: 4');
    const [, follower] = await findRoles();
    await stop(follower);
    await write(16);
    const { faults, names } = site.cluster.disk(follower);
    faults.totalBytes = Math.ceil(names.usedBytes / 0.92);
    await start(follower);
    assert.notEqual(findOnDisk(follower, 'record 35.'), undefined);
    assert.equal(findOnDisk(follower, 'record 25.'), undefined);
  });

  it('are merged after both sides of a partition have written', async () => {
    await begin(['a', 'b'], 'copies: 2, strict: false');
    await apply('eventsPerTopic: 9, events: 4');
    site.cluster.network.faults.isolate('b');
    await site.cluster.pass(60_000);
    for (const name of ['a', 'b']) await write(12, name);
    site.cluster.network.faults.heal();
    await site.cluster.pass(60_000);
    await rollBack();
    await assertRestored();
    await stop((await findRoles())[0]);
    await assertRestored();
  });

  it('are repaired from another replica when the leader sends corrupt ones', async () => {
    await begin(['a', 'b'], 'copies: 3, strict: false');
    await apply('events: 4');
    const [leader, follower] = await findRoles();
    const { file, at } = must(findOnDisk(leader, 'record 2.'), 'the record');
    file.write(Uint8Array.of(0), at);
    file.makeSafe(file.takeDirty());
    await start('c');
    await stop(follower);
    await stop(leader);
    await rollBack();
    await assertRestored();
  });
});

describe('the discarded records of a stream whose nodes restart @slow', () => {
  afterEach(() => site.killAll());

  for (const names of [['a'], ['a', 'b']]) {
    for (const [retention, purge] of [
      ['events: 4', false],
      ['events: 4', true],
      ['bytes: 128KB', false],
      ['age: 5m', false],
    ] as const) {
      it(`do not reappear, with ${retention}, copies: ${names.length}, purge: ${purge}`, async () => {
        await begin(names, `copies: ${names.length}`);
        await write(20);
        await site.cluster.pass(400_000);
        await write(4);
        await apply(retention, { purge });
        const visible = await read();
        assert.ok(visible.length >= 2 && visible.length <= 20);
        await site.stop(...names);
        await site.start(...names);
        assert.deepEqual(await read(), visible);
        if (purge) return;
        await rollBack();
        await assertRestored();
      });
    }
  }
});
