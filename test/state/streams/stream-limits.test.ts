import assert from 'node:assert/strict';
import { lastValueFrom } from 'rxjs';
import type { EventStream, StreamDefinition, StreamGap } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { recoverReport } from '../../../src/cluster/bus/unconfirmed.ts';

describe('a stream at its limits', () => {
  let cluster: SimCluster;
  const define = (definition?: StreamDefinition, node = 'a'): Promise<EventStream> => {
    return cluster.settle(cluster.node(node).streams.define('jobs', definition));
  };

  beforeEach(async () => {
    cluster = new SimCluster(3, ['a', 'b']);
    await cluster.startAll({ data: 'data', copies: 1 });
  });

  afterEach(async () => {
    for (const name of cluster.running) await cluster.settle(cluster.stop(name));
  });

  it('rejects records that could not be read back', async () => {
    const stream = await define();
    const long = 'x'.repeat(9000);
    for (const options of [{ id: long }, { key: long }, { headers: { long } }, { expect: Number.NaN }]) {
      await assert.rejects(cluster.settle(stream.append(1, options)), { code: 'invalid-options' });
    }
    await assert.rejects(cluster.settle(stream.append(1, { topic: '/a/*' })), { code: 'invalid-topic' });
  });

  for (const limit of [{ events: 2 }, { bytes: 2000 }]) {
    it(`rejects appends at ${JSON.stringify(limit)} until a consumer frees space`, async () => {
      const stream = await define({ retention: { ...limit, untilAcknowledged: true }, whenFull: 'refuse' });
      const append = (): Promise<unknown> => cluster.settle(stream.append('x'.repeat(1000)));
      await append();
      await append();
      await assert.rejects(append(), { code: 'disk-full' });
      await cluster.settle(stream.consumer('worker').acknowledge(1));
      assert.deepEqual(await append(), { sequence: 3, repeated: false });
    });
  }

  it('reports in the error details that its limit rejected a record, also on another node', async () => {
    const stream = await define({ retention: { events: 1 }, whenFull: 'refuse' });
    await cluster.settle(stream.append(1));
    for (const node of cluster.running) {
      const opened = await cluster.settle(cluster.node(node).streams.open('jobs'));
      await assert.rejects(cluster.settle(opened.append(2)), { code: 'disk-full', details: { reason: 'limit' } });
    }
  });

  it('caps deliveries to a program that never acknowledges, and dead-letters those events', async () => {
    const stream = await define();
    await cluster.settle(Promise.all([1, 2, 3].map((value) => stream.append(value, { key: `${value}` }))));
    const consumer = stream.consumer('stuck', { inFlightMax: 2, ackWaitMs: 1000, retry: { attempts: 2 } });
    consumer.handle(() => new Promise(() => undefined));
    await cluster.pass(500);
    assert.equal((await cluster.settle(consumer.info())).inFlight, 2);
    await cluster.pass(20_000);
    const dead = await cluster.settle(cluster.node('b').streams.open('jobs.dead.stuck'));
    assert.equal((await cluster.settle(dead.info())).next, 4);
  });

  it('redelivers an event long after it was read', async () => {
    const stream = await define();
    const values = Array.from({ length: 40 }, (_, index) => `${index}`.padEnd(100_000));
    await cluster.settle(Promise.all(values.map((value, index) => stream.append(value, { key: `${index}` }))));
    const seen: unknown[] = [];
    stream.consumer('worker', { retry: { backoffMs: 5000 } }).handle(({ value }) => {
      if (seen.push(value) === 2) throw new Error('not now');
    });
    await cluster.until(() => seen.length === 41);
    assert.deepEqual(seen, [...values, values[1]]);
  });

  it('gives another stream only records that survive a power failure @slow', async () => {
    await define({ sync: 'never' });
    const all = await cluster.settle(cluster.node('b').streams.define('all', { sources: [{ stream: 'jobs' }] }));
    for (let round = 0; round < 4; round += 1) {
      const stream = await define({ sync: 'never' });
      await cluster.pass(11_000);
      for (const value of [1, 2, 3]) await cluster.settle(stream.append(value));
      await cluster.pass(200);
      cluster.failPower('a');
      await cluster.settle(cluster.start('a', { data: 'data' }));
    }
    assert.equal((await cluster.settle(all.info())).next, 13);
  });

  for (const node of ['a', 'b']) {
    it(`sends a slow reader on node ${node} little more than a megabyte ahead`, async () => {
      const definition = { retention: { untilAcknowledged: true } };
      const stream = await define(definition);
      await cluster.settle(Promise.all(Array.from({ length: 50 }, () => stream.append('x'.repeat(100_000)))));
      const events = (await define(definition, node)).read({ untilNow: true })[Symbol.asyncIterator]();
      await cluster.settle(events.next());
      await cluster.pass(5000);
      // What still comes after the deletion was in memory.
      await cluster.settle(stream.consumer('worker').acknowledge(50));
      let held = 0;
      while ((await cluster.settle(events.next())).done !== true) held += 1;
      assert.ok(held > 0 && held <= 12, `${held} events`);
    });
  }

  it('ends its readers with an error when the leader stops, and no other node takes its place', async () => {
    const ended = assert.rejects(lastValueFrom((await define()).read().toObservable()), { code: 'unavailable' });
    await cluster.pass(100);
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(ended);
    await cluster.pass(5000);
    await assert.rejects(cluster.settle((await define({}, 'b')).append(1)), { code: 'unavailable' });
  });

  it('keeps its records when redefined, and reports the recording gap to topic-filtered readers too', async () => {
    const stream = await define({ topics: ['/old'] });
    await cluster.settle(stream.append(1, { topic: '/old' }));
    const { streams, bus } = cluster.node('b');
    await cluster.settle(streams.update('jobs', { topics: ['/new'] }));
    for (const topic of ['/old', '/new']) {
      await cluster.settle(bus.publishConfirmed(topic, 2, { level: 'handled' }).catch(recoverReport));
    }
    const gaps: StreamGap[] = [];
    const reading = stream.read({ untilNow: true, topics: '/new', onGap: (gap) => gaps.push(gap) });
    assert.equal((await cluster.settle(lastValueFrom(reading.toObservable()))).sequence, 3);
    assert.deepEqual(
      gaps.map(({ reason }) => reason),
      ['not-recorded'],
    );
  });
});
