import assert from 'node:assert/strict';
import { defineEvent } from '../../../../src/cluster/bus/define-event.ts';
import { must } from '../../../../src/base/assert.ts';
import { findKeyPartition } from '../../../../src/base/partition.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import type { EventStream, Streams, StreamSettings } from '../../../../src/state/streams/api.ts';
import { streamToLines } from '../../../../src/state/streams/commands/stream-lines.ts';
import { streams } from '../../../../src/state/streams/feature.ts';
import type { NodeStreams } from '../../../../src/state/streams/node-streams.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { ReplicaCluster } from '../replica-cluster.ts';

const three = ['a', 'b', 'c'];
const keys = Array.from({ length: 12 }, (_, at) => `key ${at}`);
let nodes: ReplicaCluster;

const on = (node: string): Streams => nodes.cluster.node(node).streams;
const inner = (node: string): NodeStreams => must(hostOf(nodes.cluster.node(node)).find(streams), 'streams').streams;
const settle = <T>(work: Promise<T>): Promise<T> => nodes.cluster.settle(work);
const listNames = async (node: string): Promise<string[]> => (await settle(on(node).list())).map(({ name }) => name);

async function begin(settings: StreamSettings = {}): Promise<EventStream> {
  nodes = new ReplicaCluster([...three, 'd']);
  await nodes.start(...three);
  await settle(on('a').define('jobs', { partitions: 3, ...settings }));
  return settle(on('b').open('jobs'));
}

async function fill(stream: EventStream): Promise<void> {
  for (const key of keys) {
    await settle(stream.append(key, { key }));
    await nodes.cluster.pass(5);
  }
}

describe('a partitioned stream', () => {
  afterEach(() => nodes.killAll());

  it('appends by key, and reads either one partition or all of them in time order', async () => {
    const stream = await begin();
    await fill(stream);
    assert.deepEqual(await nodes.read('c'), keys);
    const own = keys.filter((key) => findKeyPartition(key, 3) === 1);
    const options = { key: must(own[0], 'a key'), id: 'once' };
    const receipt = { sequence: own.length + 1, repeated: false, partition: 1 };
    assert.deepEqual(await settle(stream.append('last', options)), receipt);
    assert.deepEqual(await settle(stream.append('last', options)), { ...receipt, repeated: true });
    const seen: unknown[] = [];
    const reading = stream.read({ partition: 1, from: { sequence: 2 }, untilNow: true }).toObservable();
    await settle(reading.forEach(({ value, partition, topic }) => seen.push([value, partition, topic])));
    assert.deepEqual(
      seen,
      [...own.slice(1), 'last'].map((value) => [value, 1, '/stream/jobs']),
    );
  });

  it('checks expect per topic, and rejects operations that need a total order of records', async () => {
    const stream = await begin();
    const { sequence } = await settle(stream.append(1, { topic: '/job/7', expect: 0 }));
    await assert.rejects(settle(stream.append(2, { topic: '/job/7/', expect: 0 })), { code: 'conflict' });
    await settle(stream.append(2, { topic: '/job/7', expect: sequence }));
    await assert.rejects(stream.append(3, { key: 'k', expect: 0 }), /expect: give it without key/);
    const named = /each partition of jobs has its own sequences/;
    assert.throws(() => stream.read({ from: { sequence: 1 } }), named);
    assert.throws(() => stream.read({ after: { sequence: 1, timeMs: 0 } }), named);
    assert.throws(() => stream.read({ partition: 3 }), { code: 'invalid-options' });
    assert.throws(() => stream.consumer('work', { from: { sequence: 1 } }), named);
    await assert.rejects(stream.consumer('work').reset({ sequence: 1 }), named);
    await assert.rejects(stream.consumer('work').acknowledge(1), named);
  });

  it('is listed as one stream, even on a node without a data directory, and reports an unavailable partition', async () => {
    const stream = await begin();
    await fill(stream);
    await settle(nodes.cluster.start('d'));
    const info = await nodes.info('d');
    assert.deepEqual([info.definition, info.first, info.next], [{ partitions: 3 }, 1, 13]);
    assert.deepEqual(info.partitions?.map(({ home }) => home).toSorted(), three);
    assert.deepEqual(await settle(on('d').list()), [info]);
    assert.match(streamToLines(info).join('\n'), /in 3 partitions at a, b, c: 12 records[^]*jobs\.part-2/);
    await nodes.stop('c');
    const { available, home } = await settle(stream.info());
    assert.deepEqual([available, home], [false, 'c']);
    const results = await settle(
      Promise.allSettled(keys.map(async (key) => (await stream.append(0, { key })).partition)),
    );
    const served = new Set(results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])));
    assert.equal(served.size, 2);
    await assert.rejects(nodes.read('a'), { code: 'unavailable' });
  });

  it('divides its limits among the partitions, also after an update', async () => {
    const stream = await begin({ retention: { events: 6 }, whenFull: 'refuse' });
    const countStored = async (): Promise<number> => {
      await settle(Promise.allSettled([...keys, ...keys, ...keys].map((key) => stream.append(key, { key }))));
      return (await nodes.read('a')).length;
    };
    assert.equal(await countStored(), 6);
    await settle(on('c').update('jobs', { retention: { events: 9 }, whenFull: 'refuse' }));
    assert.equal(await countStored(), 9);
    await settle(on('c').define('jobs', { partitions: 3, retention: { events: 12 }, whenFull: 'refuse' }));
    assert.equal(await countStored(), 12);
    assert.deepEqual((await nodes.info('a')).definition.retention, { events: 12 });
  });

  it('has a fixed partition count, and rejects incompatible definitions', async () => {
    await begin();
    await settle(on('a').define('plain'));
    await settle(on('a').define('taken.part-1'));
    const refusals: readonly (readonly [() => Promise<unknown>, RegExp])[] = [
      [() => on('b').define('jobs', { partitions: 4 }), /exists with partitions 3, which is fixed/],
      [() => on('b').update('jobs', { partitions: 3, keyLevels: 2 }), /exists with keyLevels not set/],
      [() => on('b').define('plain', { partitions: 2 }), /exists with partitions not set/],
      [() => on('b').update('jobs', { sources: [{ stream: 'plain' }] }), /has only topics/],
      [() => on('b').define('new', { partitions: 2, sources: [{ stream: 'history.x.inbox' }] }), /has only topics/],
      [() => on('b').define('all', { sources: [{ stream: 'jobs' }] }), /name each one, such as jobs.part-0/],
      [() => on('b').remove('jobs.part-1'), /is a partition/],
      [() => on('b').update('jobs.part-1', {}), /is a partition/],
      [() => on('b').define('taken', { partitions: 2 }), /there is a stream taken.part-1/],
      [() => on('b').define('x'.repeat(93), { partitions: 2 }), /at most 92 characters/],
      [() => on('b').define('new', { keyLevels: 2 }), /only with partitions/],
    ];
    for (const [call, message] of refusals) await assert.rejects(settle(call()), { code: 'invalid-options', message });
    assert.deepEqual(await listNames('a'), ['jobs', 'plain', 'taken.part-1']);
  });

  for (const copies of [1, 2] as const) {
    it(`is created once when nodes define it concurrently, and starts empty after a removal, with ${copies} replicas`, async () => {
      const old = await begin({ copies, strict: false });
      await fill(old);
      await settle(on('c').remove('jobs'));
      await nodes.cluster.pass(25_000);
      await assert.rejects(settle(on('a').open('jobs')), { code: 'not-found' });
      assert.deepEqual([await listNames('b'), nodes.holders()], [[], []]);
      const all = await settle(
        Promise.all(three.map((node) => on(node).define('jobs', { partitions: 4, copies, strict: false }))),
      );
      for (const stream of all) await fill(stream);
      assert.deepEqual(await nodes.read('a'), [...keys, ...keys, ...keys]);
      await assert.rejects(old.append(1), /open it again/);
    });

    it(`is completed after a crash in the middle of its definition, with ${copies} replicas`, async () => {
      nodes = new ReplicaCluster(three);
      await nodes.start(...three);
      const isBegun = (): boolean => inner('a').partitions.find('jobs').length > 0;
      void Promise.allSettled([on('c').define('jobs', { partitions: 6, copies, strict: false })]);
      await nodes.cluster.until(isBegun);
      nodes.cluster.kill('c', 'reset');
      await nodes.cluster.pass(1000);
      assert.notDeepEqual(inner('b').partitions.findMissing('jobs'), []);
      await nodes.start('c');
      await nodes.cluster.pass(25_000);
      await fill(await settle(on('b').open('jobs')));
      assert.deepEqual([(await nodes.info('c')).available, await nodes.read('c')], [true, keys]);
    });

    it(`is gone after a crash of all nodes in the middle of its removal, with ${copies} replicas`, async () => {
      await fill(await begin({ copies, strict: false }));
      void Promise.allSettled([on('a').remove('jobs')]);
      await nodes.cluster.until(() => inner('a').partitions.findMissing('jobs').length > 0);
      nodes.killAll();
      await nodes.start(...three);
      await nodes.cluster.pass(45_000);
      for (const node of three) assert.deepEqual(await listNames(node), []);
      assert.deepEqual(nodes.holders(), []);
    });
  }

  it('is rejected on an edge node', async () => {
    nodes = new ReplicaCluster(['a'], { edge: { hub: ['hub:7700'], key: 'k'.repeat(32) } });
    await nodes.start('a');
    await assert.rejects(settle(on('a').define('jobs', { partitions: 2 })), { code: 'incompatible', message: /edge/ });
  });

  it('finishes a removal when the node of a partition is back', async () => {
    await begin();
    await nodes.stop('c');
    await assert.rejects(settle(on('a').remove('jobs')), { code: 'unavailable' });
    await assert.rejects(settle(on('b').open('jobs')), /is being removed/);
    await nodes.start('c');
    await nodes.cluster.pass(25_000);
    assert.deepEqual([await listNames('c'), nodes.holders()], [[], []]);
  });

  for (const settings of [{ copies: 1 }, { copies: 2 }, { copies: 2, strict: true }] as const) {
    it(`is not partly created or removed by a new node while a partition is down, and its consumer waits, with ${JSON.stringify(settings)}`, async () => {
      const five = [...three, 'e', 'f'];
      nodes = new ReplicaCluster([...five, 'd']);
      await nodes.start(...five);
      await nodes.define('a', { partitions: 5, ...settings });
      await nodes.use('a', async (stream) => Promise.all(keys.map((key) => stream.append(key, { key }))));
      const places = inner('a').partitions.find('jobs');
      const away = must(
        places
          .map(({ name }) => inner('a').parts.directory.replicasOf(name))
          .find((replicas) => !replicas.includes('a')),
        'a partition of other nodes',
      );
      for (const node of away) nodes.cluster.kill(node, 'reset');
      await nodes.cluster.pass(15_000);
      await nodes.start('d');
      const consumed = new Set<unknown>();
      (await settle(on('d').open('jobs'))).consumer('work').handle(({ value }) => consumed.add(value));
      await assert.rejects(settle(on('d').define('jobs', settings)), { code: 'unavailable' });
      await assert.rejects(nodes.read('d'), { code: 'unavailable' });
      await assert.rejects(settle(on('d').remove('jobs')), { code: 'unavailable' });
      await nodes.start(...away);
      await nodes.cluster.pass(15_000);
      assert.deepEqual([new Set(await nodes.read('d')), consumed], [new Set(keys), new Set(keys)]);
    });
  }

  for (const concurrencyMax of [1, 2, 4]) {
    it(`runs ${concurrencyMax} handlers concurrently, and does not redeliver queued events`, async () => {
      const stream = await begin();
      await fill(stream);
      const seen: unknown[] = [];
      let [running, most] = [0, 0];
      const stop = stream.consumer('work', { ackWait: '1s' }).handle(
        async ({ value, key = '', partition }) => {
          most = Math.max(most, (running += 1));
          await sleep(nodes.cluster.node('b').parts.clock, 800);
          running -= 1;
          seen.push(partition === findKeyPartition(key, 3) && value);
        },
        { concurrencyMax },
      );
      await nodes.cluster.pass(15_000);
      await settle(stop());
      assert.deepEqual([most, seen.length, new Set(seen)], [concurrencyMax, 12, new Set(keys)]);
    });
  }

  it('has one consumer with one dead-letter stream, which can be reset and removed', async () => {
    const stream = await begin();
    await fill(stream);
    const consumer = stream.consumer('work', { retry: { attempts: 1 } });
    const stop = consumer.handle(() => assert.fail('no'));
    await nodes.cluster.pass(10_000);
    await settle(stop());
    assert.deepEqual(new Set(await nodes.read('a', 'jobs.dead.work')), new Set(keys));
    const { position, pending, deadLettered } = await settle(consumer.info());
    assert.deepEqual([position, pending, deadLettered], [13, 0, 12]);
    await settle(consumer.reset('start'));
    assert.equal((await nodes.info('a')).consumers?.[0]?.pending, 12);
    const codes: string[] = [];
    consumer.handle(() => undefined, { onError: ({ code }) => codes.push(code) });
    await nodes.cluster.pass(1000);
    await settle(consumer.remove());
    await nodes.cluster.pass(1000);
    assert.deepEqual([codes, (await nodes.info('a')).consumers], [['not-found'], []]);
  });

  it('yields typed events to iterators, and counts no attempt for events that were not yielded', async () => {
    const stream = await begin();
    const done = defineEvent('/job/{id}/done');
    for (const id of '012345') await settle(done.append(stream, { id }, id));
    const seen: string[] = [];
    const takeOne = async (): Promise<void> => {
      for await (const event of done.consumer(stream, 'work')) {
        seen.push(`${event.captures.id} ${event.attempt}`);
        await sleep(nodes.cluster.node('b').parts.clock, 100);
        await event.done();
        break;
      }
    };
    for (let count = 0; count < 6; count += 1) await settle(takeOne());
    assert.deepEqual(
      seen.toSorted(),
      '012345'.split('').map((id) => `${id} 1`),
    );
  });
});

describe('the partitioned stream of a tenant', () => {
  it('accepts events, appends and rule outputs, counts each partition, and is removed with its tenant @slow', async () => {
    const site = await TenantSite.start({ copies: 3 }, ['b', 'c']);
    const user = 'admin@acme';
    const stream = (more: string): string => `{ kind: stream, name: jobs, topics: ['/job/**'], keyLevels: 2, ${more} }`;
    await site.apply(user, stream('partitions: 4'), '{ kind: rule, name: keep, from: /other, stream: jobs }');
    await site.plant.pass(5000);
    for (const topic of ['/job/1/a', '/job/1/b', '/other']) await site.read(user, 'publish', { topic, value: 1 });
    const { partition } = JSON.parse(await site.read(user, 'streams/jobs/append', { topic: '/job/1/c', value: 1 }));
    await site.plant.pass(1000);
    const readTopics = async (query: string): Promise<unknown> =>
      (await site.read(user, `streams/jobs/events?${query}`)).match(/(?<="topic":")[^"]*/g)?.toSorted();
    assert.deepEqual(await readTopics(''), ['/job/1/a', '/job/1/b', '/job/1/c', '/other']);
    assert.match(String(await readTopics(`partition=${partition}&last=true`)), /a,.*b,.*c/);
    assert.equal((await site.ask(user, 'streams/jobs/events?last=true')).status, 400);
    assert.match((await site.apply(user, stream('partitions: 5'))).text, /fixed when a stream is created/);
    await site.apply(user, stream('partitions: 4, retention: { age: 1d }'));
    await site.plant.pass(10_000);
    const listed = await site.read(user, 'streams');
    assert.equal(listed.match(/"ageMs":86400000/g)?.length, 5);
    assert.doesNotMatch(listed, /tenant/);
    assert.equal(await site.read('admin@zeta', 'streams'), '[]\n');
    const names = Array.from({ length: 140 }, (_, at) => `tenant--acme.s${at}`);
    await site.plant.settle(Promise.all(names.map((name) => site.node.streams.define(name, { copies: 1 }))));
    assert.match((await site.apply(user, '{ kind: stream, name: big, partitions: 64 }')).text, /can have 200 streams/);
    await site.read('root', 'tenants/remove', { name: 'acme', yes: true });
    await site.plant.pass(40_000);
    assert.equal(await site.read('root', 'streams'), '[]\n');
  });
});
