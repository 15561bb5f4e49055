import assert from 'node:assert/strict';
import { healthOf } from '../../../src/host/node-health.ts';
import { healthyDisk } from '../../../src/testing/sim-disk.ts';
import type { SimFile } from '../../../src/testing/sim-file.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import type { EventStream, StreamDefinition } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const orders = ['order 1', 'order 2', 'order 3', 'order 4', 'order 5'];
let cluster: SimCluster;
let registry: MemoryRegistry;
let errors: string[];
let warnings: string[];
let onInfo: ((text: string) => void) | undefined;

function replaceRegistry(): void {
  registry = new MemoryRegistry(cluster.network.machine('registry').clock);
}

async function start(...names: readonly string[]): Promise<void> {
  const ignore = (): void => undefined;
  const logger = {
    error: (text: string) => void errors.push(text),
    warn: (text: string) => void warnings.push(text),
    info: (text: string) => onInfo?.(text),
    debug: ignore,
  };
  await cluster.settle(
    Promise.all(names.map((name) => cluster.start(name, { data: 'data', copies: 1, registry, logger }))),
  );
  await cluster.pass(1000);
}

async function stop(...names: readonly string[]): Promise<void> {
  await cluster.settle(Promise.all(names.map((name) => cluster.stop(name))));
}

/** Node a is the leader, and b has the copy. Node c is not started. */
async function begin(definition: StreamDefinition, values: readonly unknown[] = orders): Promise<void> {
  cluster = new SimCluster(7, ['a', 'b', 'c']);
  errors = [];
  warnings = [];
  onInfo = undefined;
  replaceRegistry();
  await start('a', 'b');
  await define('a', definition);
  for (const value of values) await append('a', value);
}

function use<T>(node: string, work: (stream: EventStream) => Promise<T>): Promise<T> {
  return cluster.settle(cluster.node(node).streams.open('jobs').then(work));
}

const define = (node: string, definition: StreamDefinition) =>
  cluster.settle(cluster.node(node).streams.define('jobs', definition));
const append = (node: string, value: unknown) => use(node, (stream) => stream.append(value));
const info = (node: string) => use(node, (stream) => stream.info());
const concerns = (node: string) => healthOf(cluster.node(node)).listRaisedWarnings();

function read(node: string): Promise<unknown[]> {
  return use(node, async (stream) => {
    const seen: unknown[] = [];
    for await (const { value } of stream.read({ untilNow: true, onGap: () => seen.push('gap') })) seen.push(value);
    return seen;
  });
}

/** Lets node a take over again, by a new definition, and calls `harm` before it has a complete copy. */
async function harmNewLeader(definition: StreamDefinition, harm: () => unknown): Promise<void> {
  onInfo = (text) => {
    if (!text.startsWith('this node is the leader')) return;
    onInfo = undefined;
    harm();
  };
  // The change may fail for the disk.
  void Promise.allSettled([cluster.node('a').streams.update('jobs', { ...definition, retention: { events: 100 } })]);
  await cluster.until(() => onInfo === undefined);
}

function files(node: string): readonly string[] {
  return cluster.disk(node).names.filePaths.filter((path) => /jobs.*\.segment$/.test(path));
}

function find(file: SimFile, text: string): number {
  const bytes = Buffer.alloc(file.size);
  file.read(bytes, 0);
  return bytes.indexOf(text);
}

function damage(node: string, text: string): void {
  for (const path of files(node)) {
    const file = cluster.disk(node).names.file(path);
    const at = find(file, text);
    if (at === -1) continue;
    file.write(Uint8Array.of(0), at);
    file.makeSafe(file.takeDirty());
    return;
  }
  assert.fail(`node ${node} does not have ${text}`);
}

describe('the replicas of a replicated stream', () => {
  afterEach(() => stop(...cluster.running));

  describe('with corrupt records', () => {
    it('repair each other on a read, and persist the repair', async () => {
      await begin({ copies: 2, strict: false });
      damage('a', 'order 2');
      damage('a', 'order 3');
      damage('b', 'order 4');
      assert.deepEqual(await read('a'), orders);
      await stop('b', 'a');
      await start('a');
      await cluster.pass(15_000);
      assert.deepEqual(await read('a'), orders);
      await cluster.settle(cluster.node('a').streams.remove('jobs'));
      assert.deepEqual(files('a'), []);
    });

    it('repair records that nobody reads', async () => {
      await begin({ copies: 2, strict: false });
      damage('b', 'order 2');
      await cluster.pass(65_000);
      await stop('a');
      await cluster.pass(1000);
      assert.deepEqual(await read('b'), orders);
    });

    it('report what no replica has, and keep the rest', async () => {
      await begin({ copies: 2, strict: false });
      for (const text of ['order 2', 'order 3']) damage('a', text);
      damage('b', 'order 2');
      assert.deepEqual(await read('a'), orders.with(1, 'gap'));
      assert.match(concerns('a')[0]?.message ?? '', /^Records 2 to 2 are damaged on node a/);
    });

    it('make a consumer wait for an intact replica that is down', async () => {
      await begin({ copies: 2, strict: false });
      damage('a', 'order 2');
      await stop('b');
      const handled: unknown[] = [];
      const stream = await define('a', { copies: 2, strict: false });
      stream.consumer('billing').handle(({ value }) => void handled.push(value));
      await cluster.pass(10_000);
      assert.deepEqual(handled, ['order 1']);
      await start('b');
      await cluster.pass(3000);
      assert.deepEqual(handled, orders);
    });

    for (const survivor of ['a', 'c']) {
      it(`delete an old replica only when ${survivor} has all of its records`, async () => {
        await begin({ strict: true });
        await start('c');
        damage('a', 'order 2');
        await stop('b');
        await cluster.pass(2000);
        assert.equal((await info('a')).copy, 'c');
        await start('b');
        await cluster.pass(2000);
        assert.deepEqual([files('b'), concerns('a')], [[], []]);
        await stop(survivor === 'a' ? 'c' : 'a');
        await cluster.pass(2000);
        assert.deepEqual(await read(survivor), orders);
      });
    }
  });

  for (const strict of [false, true]) {
    for (const [damaged, intact] of [
      ['a', 'b'],
      ['b', 'a'],
    ] as const) {
      async function startDamaged(): Promise<void> {
        await begin({ copies: 2, strict });
        cluster.failPower('a', 'b');
        const { names } = cluster.disk(damaged);
        for (const path of names.filePaths.filter((one) => one.endsWith('.segment'))) {
          const file = names.file(path);
          const isState = !path.includes('jobs');
          if (isState && damaged === 'b') continue;
          // The leader forgets that it had a copy, but not the stream.
          const at = find(file, isState ? '"copy":"b"' : 'order 3');
          if (at !== -1) file.write(new Uint8Array(file.size - at), at);
          file.makeSafe(file.takeDirty());
        }
        await start(damaged, 'c');
      }

      it(`wait for ${intact} when the files of ${damaged} are truncated, with strict: ${strict}`, async () => {
        await startDamaged();
        await start(intact);
        await cluster.pass(15_000);
        assert.deepEqual(await read('c'), orders);
      });

      it(`add the records that only ${intact} has when ${damaged} continued without it, with strict: ${strict} @slow`, async () => {
        await startDamaged();
        await cluster.pass(15_000);
        await start(intact);
        await cluster.pass(15_000);
        assert.deepEqual(new Set(await read('c')), new Set(orders));
      });
    }
  }

  for (const strict of [false, true]) {
    for (const end of ['stop', 'power failure']) {
      it(`keep records missing on a restored follower that took over after a ${end} of the leader, with strict: ${strict} @slow`, async () => {
        await begin({ copies: 2, strict }, orders.slice(0, 3));
        const backup = cluster.disk('b').backUp();
        for (const order of orders.slice(3)) await append('a', order);
        if (end === 'stop') {
          cluster.kill('b', 'reset');
          await stop('a');
        } else {
          await cluster.pass(6000);
          cluster.failPower('a', 'b');
        }
        cluster.disk('b').restore(backup);
        await start('b', 'c');
        await cluster.pass(15_000);
        if (strict) {
          assert.match(concerns('b')[0]?.remedy ?? '', /scalebus lose a/);
          await cluster.settle(cluster.node('b').registry.put('/lost/a', ''));
          await cluster.pass(1000);
          assert.match(concerns('b')[0]?.message ?? '', /^Node a is declared lost. Any records from 4 on/);
        }
        await append('b', 'meanwhile');
        await start('a');
        await cluster.pass(15_000);
        assert.deepEqual(new Set(await read('c')), new Set([...orders, 'meanwhile']));
        const reported = concerns('a').filter(({ message }) => message.includes('lacked records 4 to 5'));
        assert.equal(reported.length, strict ? 1 : 0);
      });
    }
  }

  describe('with a new registry', () => {
    async function restartWithout(lost: readonly string[]): Promise<void> {
      await begin({ strict: true });
      cluster.failPower('a', 'b');
      for (const name of lost) cluster.disk(name).erase();
      replaceRegistry();
    }

    it('re-register a strict stream when both are up @slow', async () => {
      await restartWithout([]);
      await start('b', 'c');
      await cluster.pass(15_000);
      await assert.rejects(
        cluster.settle(
          cluster
            .node('b')
            .streams.open('jobs')
            .then((one) => one.info()),
        ),
      );
      assert.match(concerns('b')[0]?.remedy ?? '', /^Start a with/);
      await start('a');
      assert.equal((await append('b', 'later')).sequence, 6);
      assert.deepEqual(concerns('b'), []);
      await stop('a');
      await cluster.pass(2000);
      assert.deepEqual(await read('b'), [...orders, 'later']);
    });

    it('re-register a running strict stream', async () => {
      await begin({ strict: true });
      await cluster.settle(cluster.node('a').registry.delete('/streams/jobs'));
      await cluster.pass(12_000);
      await start('c');
      cluster.kill('a', 'reset');
      await cluster.pass(15_000);
      assert.equal((await append('b', 'later')).sequence, 6);
    });

    it('resume with one replica after the command that the warning suggests', async () => {
      await restartWithout(['a']);
      await start('a', 'b');
      const [, path = '', value = ''] = /registry put (\S+) '(.*)'$/.exec(concerns('b')[0]?.remedy ?? '') ?? [];
      await cluster.settle(cluster.node('a').registry.put(path, value));
      await cluster.pass(2000);
      assert.deepEqual([await read('a'), concerns('b')], [orders, []]);
    });

    it('remove a strict stream that cannot resume @slow', async () => {
      await restartWithout(['a']);
      await start('a', 'b');
      await cluster.settle(cluster.node('b').streams.remove('jobs'));
      assert.deepEqual([files('b'), concerns('b')], [[], []]);
      await define('a', { strict: true });
      assert.equal((await append('b', 'new')).sequence, 1);
    });

    it('keep the records of a strict stream that an empty node has recreated @slow', async () => {
      await restartWithout([]);
      await start('c');
      await define('c', { strict: true });
      await start('a', 'b');
      await cluster.pass(15_000);
      assert.deepEqual(await read('c'), orders);
    });
  });

  it('do not remove a strict stream whose leader is only temporarily down @slow', async () => {
    await begin({ strict: true });
    cluster.failPower('a', 'b');
    await start('b');
    await assert.rejects(cluster.settle(cluster.node('b').streams.remove('jobs')), { code: 'unavailable' });
    await start('a');
    assert.deepEqual(await read('b'), orders);
  });

  it('keep sequences and positions when a node with a new disk has recreated the stream', async () => {
    await begin({ copies: 2, strict: false });
    await use('a', (stream) => stream.consumer('billing').acknowledge(5));
    cluster.failPower('a', 'b');
    cluster.disk('a').erase();
    await start('a');
    const handled: unknown[] = [];
    const stream = await define('a', { copies: 2, strict: false });
    await append('a', 'meanwhile');
    stream.consumer('billing').handle(({ value }) => void handled.push(value));
    await start('b', 'c');
    await cluster.pass(15_000);
    assert.deepEqual(await read('c'), [...orders, 'meanwhile']);
    assert.deepEqual(new Set(handled), new Set(['meanwhile']));
  });

  it('let all nodes define a strict stream concurrently', async () => {
    await begin({ strict: true }, []);
    await start('c');
    const defining = cluster.running.map(async (name) => {
      return (await (await cluster.node(name).streams.define('new', { strict: true })).append(name)).sequence;
    });
    assert.deepEqual(new Set(await cluster.settle(Promise.all(defining))), new Set([1, 2, 3]));
  });

  for (const fault of [{ totalBytes: 1 }, { delayMaxMs: 3_600_000 }]) {
    for (const strict of [false, true]) {
      it(`fail over from a leader whose disk has ${JSON.stringify(fault)}, with strict: ${strict}`, async () => {
        await begin({ copies: 2, strict });
        if (strict) await start('c');
        Object.assign(cluster.disk('a').faults, fault);
        const appendOnce = () => use('b', (stream) => stream.append('later', { id: 'later' }));
        // The first try may fail or go on at the new leader.
        await Promise.allSettled([appendOnce()]);
        await cluster.pass(2000);
        assert.equal((await appendOnce()).copies, strict ? 2 : 1);
        assert.deepEqual([(await info('b')).home, await read('b')], ['b', [...orders, 'later']]);
        cluster.kill('a', 'reset');
      });
    }
  }

  it('blame no other node for the full disk of a new leader @slow', async () => {
    await begin({ copies: 2, strict: false, whenFull: 'refuse' });
    await start('c');
    const { faults } = cluster.disk('a');
    await harmNewLeader({ copies: 2, strict: false, whenFull: 'refuse' }, () => (faults.totalBytes = 1));
    await cluster.pass(3000);
    Object.assign(faults, healthyDisk());
    await cluster.pass(8000);
    const { home: leader, copy } = await info('b');
    assert.deepEqual([leader, copy, files('c')], ['a', 'b', []]);
    assert.doesNotMatch(warnings.join(), /continues without its replica/);
  });

  for (const fault of [{ totalBytes: 1 }, { delayMaxMs: 3_600_000 }, { syncFailPercent: 100 }]) {
    it(`fail over from a strict leader whose disk has ${JSON.stringify(fault)} before its first receipt @slow`, async () => {
      await begin({ strict: true });
      await start('c');
      await harmNewLeader({ strict: true }, () => Object.assign(cluster.disk('a').faults, fault));
      const appendOnce = () => use('b', (stream) => stream.append('later', { id: 'later' }));
      await Promise.allSettled([appendOnce()]);
      await cluster.pass(2000);
      assert.equal((await appendOnce()).copies, 2);
      assert.deepEqual([(await info('b')).home, await read('b')], ['b', [...orders, 'later']]);
      cluster.kill('a', 'reset');
    });
  }

  it('use the disk of the old leader again when it has space @slow', async () => {
    await begin({ strict: true });
    cluster.disk('a').faults.totalBytes = 1;
    await assert.rejects(append('b', 'refused'), { code: 'disk-full' });
    await cluster.pass(20_000);
    Object.assign(cluster.disk('a').faults, healthyDisk());
    await cluster.pass(10_000);
    assert.deepEqual(await append('b', 'later'), { sequence: 6, repeated: false, copies: 2 });
    assert.equal((await info('a')).home, 'b');
  });

  it('stay readable at the leader when both disks are full', async () => {
    await begin({ strict: true });
    for (const name of ['a', 'b']) cluster.disk(name).faults.totalBytes = 1;
    await cluster.pass(10_000);
    await assert.rejects(append('b', 'refused'), { code: 'disk-full' });
    await cluster.pass(2000);
    assert.deepEqual([(await info('b')).home, await read('b')], ['a', orders]);
    for (const name of ['a', 'b']) cluster.kill(name, 'reset');
  });

  for (const retention of [{ events: 2 }, { untilAcknowledged: true }]) {
    it(`apply the retention ${JSON.stringify(retention)} on a new replica, and report no loss @slow`, async () => {
      await begin({ copies: 2, strict: false, retention });
      await use('a', (stream) => stream.consumer('billing').acknowledge(3));
      await cluster.pass(10_000);
      await stop('b');
      await start('c');
      await append('a', 'later');
      await use('a', (stream) => stream.consumer('billing').acknowledge(4));
      await cluster.pass(10_000);
      await stop('a');
      await cluster.pass(1000);
      assert.deepEqual([await read('c'), errors], [['order 5', 'later'], []]);
    });
  }
});
