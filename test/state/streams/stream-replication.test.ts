import assert from 'node:assert/strict';
import { call, defineService } from '../../../src/cluster/rpc/contract.ts';
import type { EventStream, StreamDefinition } from '../../../src/state/streams/api.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';

const data = { data: 'data', copies: 1 } as const;
let cluster: SimCluster;

async function begin(names: readonly string[], definition: StreamDefinition = {}): Promise<MemoryRegistry> {
  cluster = new SimCluster(5, names);
  const registry = new MemoryRegistry(cluster.network.machine('registry').clock);
  await cluster.startAll(definition.strict === true ? { ...data, registry } : data);
  await cluster.pass(500);
  await cluster.settle(cluster.node('a').streams.define('jobs', { copies: 2, strict: false, ...definition }));
  return registry;
}

function use<T>(node: string, work: (stream: EventStream) => Promise<T>): Promise<T> {
  return cluster.settle(cluster.node(node).streams.open('jobs').then(work));
}

const append = (node: string, id: string) => use(node, (stream) => stream.append(id, { id }));
const info = (node: string) => use(node, (stream) => stream.info());

function values(node: string): Promise<unknown[]> {
  return use(node, async (stream) => {
    const seen: unknown[] = [];
    for await (const { value } of stream.read({ untilNow: true })) seen.push(value);
    return seen;
  });
}

function logFiles(node: string): readonly string[] {
  return cluster.disk(node).names.filePaths.filter((path) => /jobs.*\.segment$/.test(path));
}

/** Damage to the last batch looks like a torn write, so the log opens without it. */
function damageEnd(node: string): void {
  const file = cluster.disk(node).names.file(logFiles(node).toSorted().at(-1) ?? '');
  file.write(new Uint8Array(16).fill(0xff), file.size - 16);
  file.makeSafe(file.takeDirty());
}

describe('a replicated stream', () => {
  afterEach(async () => {
    for (const name of cluster.running) await cluster.settle(cluster.stop(name));
  });

  it('fails over to its follower, with records, ids and consumers', async () => {
    await begin(['a', 'b', 'c']);
    assert.deepEqual(await append('b', 'one'), { sequence: 1, repeated: false, copies: 2 });
    await use('b', (stream) => stream.consumer('worker').acknowledge(1));
    const before = await info('b');
    cluster.failPower('a');
    assert.deepEqual(await append('b', 'one'), { sequence: 1, repeated: true, copies: 2 });
    const { home: leader, id, consumers } = await info('c');
    assert.deepEqual([leader, id, consumers?.[0]?.position], [before.copy, before.id, 2]);
  });

  it('neither delivers nor acknowledges records that the follower is missing', async () => {
    await begin(['a', 'b']);
    await append('a', 'one');
    const stream = await cluster.settle(cluster.node('a').streams.open('jobs'));
    const seen: unknown[] = [];
    const reading = stream
      .read()
      .toObservable()
      .subscribe(({ value }) => seen.push(value));
    cluster.network.machine('b').loop.stall(1000, 'timer');
    void stream.append('two').then(() => seen.push('receipt'));
    await cluster.pass(800);
    assert.deepEqual(seen, ['one']);
    await cluster.until(() => seen.length === 3);
    reading.unsubscribe();
  });

  it('does not inherit the deadline of a call whose handler started the work', async () => {
    await begin(['a', 'b']);
    const { rpc, streams } = cluster.node('b');
    const stream = await cluster.settle(streams.open('jobs'));
    const shop = defineService('shop', { version: '1.0.0', methods: { order: call() } });
    let later: Promise<unknown> = Promise.resolve();
    rpc.register(shop, {
      order: () => {
        later = (async () => {
          for (let order = 0; order < 50; order += 1) await stream.append(order);
        })();
      },
    });
    await cluster.settle(rpc.client(shop).order(undefined, { timeoutMs: 20 }));
    await cluster.settle(later);
    assert.equal((await values('a')).length, 50);
  });

  it('merges both sides of a network partition without duplicates @slow', async () => {
    await begin(['a', 'b']);
    await append('a', 'before');
    cluster.network.faults.isolate('b');
    await cluster.pass(60_000);
    for (const node of ['a', 'b']) {
      assert.deepEqual(await append(node, node), { sequence: 2, repeated: false, copies: 1 });
      await append(node, 'both');
    }
    await use('b', (stream) => stream.consumer('late', { from: 'new' }).acknowledge(0));
    cluster.network.faults.heal();
    await cluster.pass(90_000);
    await cluster.settle(cluster.stop('a'));
    await append('b', 'after');
    assert.deepEqual(await values('b'), ['before', 'a', 'both', 'b', 'after']);
    assert.deepEqual(
      (await info('b')).consumers?.map(({ name, position }) => [name, position]),
      [['late', 4]],
    );
  });

  it('becomes one stream if both sides of a network partition defined it', async () => {
    cluster = new SimCluster(5, ['a', 'b']);
    await cluster.startAll(data);
    await cluster.until(() => cluster.node('b').registry.state === 'connected');
    cluster.network.faults.isolate('b');
    await cluster.pass(30_000);
    for (const name of ['a', 'b']) {
      await cluster.settle(cluster.node(name).streams.define('jobs', { copies: 2, strict: false }));
      await append(name, name);
    }
    cluster.network.faults.heal();
    await cluster.pass(90_000);
    assert.deepEqual([await values('b'), (await info('a')).copy], [['a', 'b'], 'b']);
  });

  it('has no gap if all nodes define it concurrently', async () => {
    await begin(['a', 'b', 'c']);
    cluster.disk('c').faults.delayMaxMs = 30;
    const define = (name: string) =>
      cluster.node(name).streams.define('new', { copies: 2, strict: false, topics: ['/new'] });
    await cluster.settle(Promise.all(cluster.running.map(define)));
    await cluster.pass(5000);
    assert.equal((await cluster.settle(define('a').then((stream) => stream.info()))).next, 1);
  });

  it('fills a new replica from the oldest retained record, and propagates a new definition', async () => {
    await begin(['a'], { retention: { untilAcknowledged: true } });
    for (const id of ['one', 'two']) await append('a', id);
    await use('a', (stream) => stream.consumer('worker').acknowledge(1));
    await cluster.settle(cluster.start('b', data));
    await cluster.pass(2000);
    await cluster.settle(cluster.node('b').streams.update('jobs', { copies: 2, strict: false, topics: ['/job'] }));
    cluster.kill('a', 'reset');
    await append('b', 'three');
    await cluster.settle(cluster.node('b').bus.publishConfirmed('/job', 'four', { level: 'handled' }));
    assert.deepEqual(await values('b'), ['two', 'three', 'four']);
  });

  it('stays removed when a node with its records comes back', async () => {
    await begin(['a', 'b']);
    await append('a', 'old');
    await cluster.settle(cluster.stop('b'));
    await cluster.settle(cluster.node('a').streams.remove('jobs'));
    await cluster.settle(cluster.start('b', data));
    await cluster.pass(20_000);
    assert.deepEqual(await cluster.settle(cluster.node('b').streams.list()), []);
    await cluster.settle(cluster.node('b').streams.define('jobs', { copies: 2, strict: false }));
    assert.deepEqual(await values('a'), []);
  });

  it('is unavailable on the side without the registry if it is strict, and can later be a source @slow', async () => {
    const registry = await begin(['a', 'b', 'c', 'd'], { strict: true });
    await append('a', 'before');
    const { copy = '' } = await info('a');
    const [left = '', right = ''] = ['b', 'c', 'd'].filter((name) => name !== copy);
    const all = await cluster.settle(cluster.node(left).streams.define('all', { sources: [{ stream: 'jobs' }] }));
    cluster.network.faults.partition(['a', left], [copy, right]);
    for (const name of ['a', left]) registry.cutOff(name);
    await assert.rejects(append('a', 'minority'), { code: 'deadline-exceeded' });
    assert.equal((await append(right, 'majority')).sequence, 2);
    cluster.network.faults.heal();
    for (const name of ['a', left]) registry.reconnect(name);
    await cluster.pass(90_000);
    assert.deepEqual(await values('a'), ['before', 'majority']);
    assert.equal((await cluster.settle(all.info())).next, 3);
  });

  for (const strict of [false, true]) {
    it(`recovers from the follower what the disk of the leader has lost, with strict: ${strict}`, async () => {
      const registry = await begin(['a', 'b'], { strict });
      for (const id of ['one', 'two']) await append('a', id);
      cluster.failPower('a', 'b');
      damageEnd('a');
      for (const name of ['a', 'b']) {
        await cluster.settle(cluster.start(name, { ...data, registry }));
        await cluster.pass(15_000);
      }
      assert.deepEqual(await values('a'), ['one', 'two']);
    });

    it(`lets the longer log take over after a restart of all nodes, with strict: ${strict}`, async () => {
      const registry = await begin(['a', 'b'], { strict });
      for (const id of ['one', 'two']) await append('a', id);
      cluster.failPower('a', 'b');
      damageEnd('b');
      for (const name of ['b', 'a']) {
        await cluster.settle(cluster.start(name, { ...data, registry }));
        await cluster.pass(3000);
      }
      assert.deepEqual(await values('a'), ['one', 'two']);
    });

    it(`fails over from a leader whose disk fails, with strict: ${strict}`, async () => {
      await begin(['a', 'b', 'c'], { strict });
      await append('b', 'one');
      cluster.disk('a').faults.syncFailPercent = 100;
      await assert.rejects(append('b', 'two'), { code: 'disk-failed' });
      await cluster.pass(2000);
      assert.deepEqual(await append('b', 'two'), { sequence: 2, repeated: false, copies: 2 });
      assert.deepEqual(await values('c'), ['one', 'two']);
      cluster.kill('a', 'reset');
    });
  }

  for (const fault of [{ syncFailPercent: 100 }, { totalBytes: 1 }]) {
    it(`continues alone while the disk of the only other node has ${JSON.stringify(fault)} @slow`, async () => {
      await begin(['a', 'b']);
      await append('a', 'one');
      Object.assign(cluster.disk('b').faults, fault);
      assert.deepEqual(await append('a', 'two'), { sequence: 2, repeated: false, copies: 1 });
      await cluster.pass(10_000);
      cluster.kill('b', 'reset');
      Object.assign(cluster.disk('b').faults, healthyDisk());
      await cluster.settle(cluster.start('b', data));
      await cluster.pass(3000);
      assert.equal((await append('a', 'three')).copies, 2);
      await cluster.settle(cluster.stop('a'));
      assert.deepEqual(await values('b'), ['one', 'two', 'three']);
    });
  }

  it('does not promote a node that crashed while deleting its records, if it is strict', async () => {
    const registry = await begin(['a', 'b'], { strict: true, retention: { eventsPerTopic: 5 } });
    const start = (name: string) => cluster.start(name, { ...data, registry });
    await append('a', 'one');
    cluster.network.faults.isolate('a');
    await assert.rejects(append('a', 'no receipt'));
    await cluster.pass(20_000);
    cluster.network.faults.heal();
    await cluster.until(() => logFiles('a').length === 0);
    for (const name of ['a', 'b']) cluster.kill(name, 'reset');
    for (const name of ['a', 'b']) {
      await cluster.settle(start(name));
      await cluster.pass(15_000);
    }
    assert.deepEqual(await values('a'), ['one']);
  });

  it('recovers if it is strict and its old leader returns while the new one restarts', async () => {
    const registry = await begin(['a', 'b'], { strict: true });
    await append('a', 'one');
    cluster.network.faults.isolate('a');
    await cluster.pass(20_000);
    cluster.kill('b', 'reset');
    cluster.network.faults.heal();
    await cluster.settle(cluster.start('b', { ...data, registry }));
    await cluster.pass(15_000);
    assert.deepEqual(await append('b', 'two'), { sequence: 2, repeated: false, copies: 2 });
  });

  it('rejects strict mode with sync: never', async () => {
    await begin(['a']);
    const { streams } = cluster.node('a');
    await assert.rejects(cluster.settle(streams.define('safe', { strict: true, sync: 'never' })), /always/);
    await cluster.settle(streams.define('safe'));
  });

  it('confirms nothing on a lone node unless it has strict: false, and says why', async () => {
    await begin(['a']);
    assert.equal((await append('a', 'one')).copies, 1);
    const safe = await cluster.settle(cluster.node('a').streams.define('safe', { copies: 2 }));
    await assert.rejects(cluster.settle(safe.append('one')), /strict: false/);
  });
});
