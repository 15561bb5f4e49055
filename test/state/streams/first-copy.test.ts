import assert from 'node:assert/strict';
import { concernsOf } from '../../../src/host/concerns.js';
import { soundDisk } from '../../../src/io/storage/sim/sim-disk.js';
import { lostNodePath } from '../../../src/state/registry/api/lost-nodes.js';
import type { StreamSettings } from '../../../src/state/streams/api.js';
import { HolderCluster } from './holder-cluster.js';

const names = ['a', 'b', 'c'];
const oldCount = 8;
const old = Array.from({ length: oldCount }, () => 'old');
let nodes: HolderCluster;

/** Turns the switch on, and returns when the stream has just got its new definition. The disks of the copies are slow. */
async function begin(copies: 2 | 3, running = names, settings: StreamSettings = {}): Promise<void> {
  nodes = new HolderCluster(names);
  await nodes.start('a');
  await nodes.define('a', settings);
  for (let count = 0; count < oldCount; count += 1) await nodes.use('a', (one) => one.append(new Uint8Array(600_000)));
  await nodes.stop('a');
  nodes.options = { copies };
  await nodes.start(...running);
  for (const name of ['b', 'c']) nodes.cluster.disk(name).faults.delayMaxMs = 300;
  await nodes.cluster.until(() => nodes.holders().length > 1);
}

async function appendEarly(id: string): Promise<void> {
  assert.equal((await nodes.append('a', id)).copies, 2);
  assert.ok(isGrowing(), 'the receipt has waited for the whole copy');
}

function isGrowing(): boolean {
  const points = concernsOf(nodes.cluster.node('a')).weakPoints();
  return points.some(({ message }) => message.includes('first copy is not complete'));
}

async function finish(): Promise<void> {
  for (const name of names) Object.assign(nodes.cluster.disk(name).faults, soundDisk());
  await nodes.cluster.pass(5000);
}

async function read(node: string): Promise<readonly unknown[]> {
  return (await nodes.read(node)).map((value) => (value instanceof Uint8Array ? 'old' : value));
}

/** Each copy must have everything by itself, and not as a repair. */
async function assertWhole(count: number, ...added: readonly string[]): Promise<void> {
  await finish();
  assert.equal(nodes.holders().length, count);
  for (const name of nodes.holders()) {
    assert.ok(!nodes.cluster.disk(name).names.filePaths.some((path) => path.includes('repair')), name);
  }
  const last = nodes.holders().find((name) => name !== 'a') ?? 'no copy';
  nodes.cluster.kill('a', 'reset');
  await nodes.append(last, 'last');
  assert.deepEqual(await read(last), [...old, ...added, 'last']);
}

function listConcerns(): readonly string[] {
  const { cluster } = nodes;
  return cluster.running.flatMap((name) => concernsOf(cluster.node(name)).list()).map(({ subject }) => subject);
}

describe('a large stream from before the switch', () => {
  afterEach(() => nodes.killAll());

  for (const copies of [2, 3] as const) {
    it(`gives receipts for two disks while the first of ${copies} copies is filled @slow`, async () => {
      await begin(copies);
      await appendEarly('new');
      assert.deepEqual((await nodes.info('b')).definition, { copies, strict: true });
      await assertWhole(copies, 'new');
      assert.deepEqual(listConcerns(), []);
    });
  }

  it('keeps its new records if the disk of its home is lost meanwhile @slow', async () => {
    await begin(3);
    await appendEarly('new');
    nodes.cluster.kill('a', 'reset');
    await finish();
    assert.equal((await nodes.cluster.settle(nodes.cluster.node('b').streams.list()))[0]?.available, false);
    await nodes.cluster.settle(nodes.cluster.node('b').registry.put(lostNodePath('a'), ''));
    await nodes.append('b', 'later');
    assert.deepEqual(
      (await read('b')).filter((value) => value !== 'old'),
      ['gap', 'new', 'later'],
    );
  });

  for (const killed of [['b'], ['c'], names]) {
    it(`goes on after ${killed.join(', ')} was killed meanwhile @slow`, async () => {
      await begin(3);
      await appendEarly('new');
      for (const name of killed) nodes.cluster.kill(name, 'reset');
      await nodes.start(...killed);
      assert.notEqual((await nodes.append('a', 'later')).copies, 1);
      await assertWhole(3, 'new', 'later');
      assert.deepEqual(listConcerns(), []);
    });
  }

  it('gets its new records back if its home is restored from a backup meanwhile @slow', async () => {
    await begin(3);
    await appendEarly('new');
    const backup = nodes.cluster.disk('a').backUp();
    await appendEarly('later');
    nodes.cluster.kill('a', 'reset');
    nodes.cluster.disk('a').restore(backup);
    await nodes.start('a');
    await assertWhole(3, 'new', 'later');
    assert.deepEqual(listConcerns(), ['sequences of stream jobs']);
  });

  it('gives a receipt for two disks if retention has deleted its beginning @slow', async () => {
    await begin(3, names, { retention: { bytes: 4_000_000 } });
    await appendEarly('new');
    await finish();
    const before = await read('a');
    assert.ok(before.length <= oldCount && before.at(-1) === 'new');
    nodes.cluster.kill('a', 'reset');
    await nodes.append('b', 'last');
    assert.deepEqual(await read('b'), [...before, 'last']);
  });

  it('waits for the whole copy if only one other node is there @slow', async () => {
    await begin(2, ['a', 'b']);
    assert.equal((await nodes.append('a', 'new')).copies, 2);
    assert.ok(!isGrowing());
  });
});
