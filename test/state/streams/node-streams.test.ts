import assert from 'node:assert/strict';
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { until } from '../../../bench/harness/clock.ts';
import { createMsgpackCodec } from '../../../src/io/codec/msgpack-codec.ts';
import type { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { NodeClock } from '../../../src/io/nodejs/node-clock.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import type { StreamEvent, StreamGap } from '../../../src/state/streams/api.ts';
import type { SharedTable } from '../../../src/cluster/table/api.ts';
import type { DataDirectory } from '../../../src/io/storage/data-directory.ts';
import { VersionMismatches } from '../../../src/cluster/bus/event-version.ts';
import { NodeHealth } from '../../../src/host/node-health.ts';
import { LocalStreams } from '../../../src/state/streams/local-streams.ts';
import { NodeStreams, type NodeStreamsParts } from '../../../src/state/streams/node-streams.ts';
import type { BusApi } from '../../../src/cluster/bus/api.ts';
import type { LocalStreamsParts } from '../../../src/state/streams/stream-context.ts';
import { StreamDirectory } from '../../../src/state/streams/stream-directory.ts';
import { makeFolder, openRealFolder } from '../../io/storage/real-folder.ts';

/** A table that no other node reads. */
const lonelyTable: SharedTable = {
  revision: 0,
  set: () => undefined,
  remove: () => undefined,
  rowsOf: () => new Map(),
  nodes: () => [],
  listen: () => () => undefined,
  whenHeld: (_revision, done) => {
    done();
    return () => undefined;
  },
};

/** The sinks of a node that receives no device reports. */
function createUnlistedSinks(bus: BusApi): LocalStreamsParts['sinks'] & NodeStreamsParts['sinks'] {
  const done = (): Promise<void> => Promise.resolve();
  return {
    claim: () => ({ known: done, withdraw: done, release: () => undefined, handOver: () => undefined }),
    keepOutput: (topic, value, output) => {
      const { id: _id, ...options } = output;
      bus.publish(topic, value, options);
      return { reached: 1, outcome: Promise.resolve({ kind: 'kept', reached: 1, missing: 0 }) };
    },
    mayBeListed: () => false,
    remove: done,
    removeListed: done,
    serveStreams: () => undefined,
  };
}

describe('a stream on a single node', () => {
  const disk = makeFolder();
  const codec = createMsgpackCodec();
  const clock = new NodeClock();
  const bus = createLocalBus();
  let folder: DataDirectory;
  let streams: NodeStreams;

  before(start);
  after(async () => {
    await stop();
    bus.stop();
    disk.remove();
  });

  async function start(): Promise<void> {
    folder = await openRealFolder(disk.path);
    const shared = { self: 'a', edge: undefined, codec, clock, logger: silentLogger, concerns: new NodeHealth(clock) };
    const directory = new StreamDirectory('a', lonelyTable, folder.state.table('places'));
    const local = new LocalStreams({
      findLeader: () => undefined,
      newId: () => crypto.randomUUID().replaceAll('-', ''),
      ...shared,
      metrics: noMetrics,
      logs: folder.logs,
      store: folder.state,
      bus,
      directory,
      sinks: createUnlistedSinks(bus),
    });
    streams = new NodeStreams({
      versionMismatches: new VersionMismatches(clock, silentLogger),
      isUnresponsive: () => false,
      metrics: noMetrics,
      decoder: createMsgpackCodec().createDecoder(),
      ...shared,
      directory,
      local,
      sinks: createUnlistedSinks(bus),
      findHost: () => undefined,
    });
    await streams.start();
  }

  async function stop(): Promise<void> {
    await streams.stop();
    await folder.close();
  }

  async function readAll(name: string, options = {}): Promise<StreamEvent[]> {
    const events: StreamEvent[] = [];
    const stream = await streams.open(name);
    for await (const event of stream.read({ untilNow: true, ...options })) events.push(event);
    return events;
  }

  it('records what is published, and reads stored records before live ones', async () => {
    const stream = await streams.define('readings', { topics: ['/device/**'] });
    await bus.publishConfirmed('/device/b1/report', { temperature: 20 }, { level: 'handled' });
    await bus.publishConfirmed('/other', 1, { level: 'written' });
    await bus.publishConfirmed('/device/b2/report', { temperature: 21 }, { level: 'handled' });
    const seen: string[] = [];
    for await (const { sequence, topic, value } of stream.read()) {
      seen.push(`${sequence} ${topic} ${JSON.stringify(value)}`);
      if (seen.length === 2) bus.publish('/device/b1/report', { temperature: 22 });
      if (seen.length === 3) break;
    }
    assert.deepEqual(seen, [
      '1 /device/b1/report {"temperature":20}',
      '2 /device/b2/report {"temperature":21}',
      '3 /device/b1/report {"temperature":22}',
    ]);
    const chosen = await readAll('readings', { topics: '/device/b2/**' });
    assert.deepEqual(
      chosen.map(({ sequence }) => sequence),
      [2],
    );
  });

  it('can be piped with Readable.from', async () => {
    const stream = await streams.define('piped');
    const values = Array.from({ length: 50 }, (_, index) => index);
    await Promise.all(values.map((value) => stream.append(value)));
    const got: unknown[] = [];
    const sink = new Writable({
      objectMode: true,
      write: ({ value }: StreamEvent, _encoding, done) => {
        got.push(value);
        setImmediate(done);
      },
    });
    await pipeline(Readable.from(stream.read({ untilNow: true })), sink);
    assert.deepEqual(got, values);
  });

  it('stores an id once, and rejects an append whose writer has missed a newer record', async () => {
    const stream = await streams.define('orders');
    assert.deepEqual(await stream.append('first', { id: 'one' }), { sequence: 1, repeated: false });
    assert.deepEqual(await stream.append('first', { id: 'one' }), { sequence: 1, repeated: true });
    await stream.append('second', { expect: 1 });
    await assert.rejects(stream.append('third', { expect: 1 }), { code: 'conflict' });
    assert.deepEqual(
      (await readAll('orders')).map(({ value }) => value),
      ['first', 'second'],
    );
  });

  it('resumes after a restart, with a gap for the time in which nothing was recorded', async () => {
    await stop();
    await start();
    const gaps: StreamGap[] = [];
    const events = await readAll('readings', { onGap: (gap: StreamGap) => gaps.push(gap) });
    assert.equal(events.length, 3);
    assert.deepEqual(
      gaps.map(({ reason }) => reason),
      ['not-recorded'],
    );
    const stream = await streams.open('orders');
    assert.deepEqual(await stream.append('first', { id: 'one' }), { sequence: 1, repeated: true });
  });

  it('keeps the newest events of each topic, also after a restart', async () => {
    const stream = await streams.define('latest', { retention: { eventsPerTopic: 2 } });
    for (const [topic, value] of [
      ['/a', 1],
      ['/b', 2],
      ['/a', 3],
      ['/a', 4],
      ['/a', 5],
    ] as const) {
      await stream.append(value, { topic });
    }
    const values = async (): Promise<unknown[]> => (await readAll('latest')).map(({ value }) => value);
    assert.deepEqual(await values(), [2, 4, 5]);
    await stop();
    await start();
    assert.deepEqual(await values(), [2, 4, 5]);
  });

  it('with `defineExactly`, refuses another definition and names the field', async () => {
    await assert.rejects(
      streams.defineExactly('readings', { topics: ['/x'] }),
      (error: ClusterError) => error.code === 'incompatible' && error.message.includes('topics'),
    );
    await assert.rejects(streams.open('nothing'), { code: 'not-found' });
  });

  it('shares the work of a consumer, keeps its position, and dead-letters what fails too often', async () => {
    const stream = await streams.define('jobs');
    await Promise.all([1, 2, 3, 4].map((job) => stream.append(job, { key: `${job}` })));
    const consumer = stream.consumer('worker', { retry: { attempts: 2, backoffMs: 1 } });
    const done: unknown[] = [];
    let stopHandling = (): Promise<void> => Promise.resolve();
    await new Promise<void>((resolve) => {
      stopHandling = consumer.handle(({ value }) => {
        if (value === 2) throw new Error('no');
        done.push(value);
        if (done.length === 3) resolve();
      });
    });
    // A dead letter can be read before the consumer has finished its event, but not the other way round.
    await until('all events to be finished', async () => (await consumer.info()).pending === 0);
    const letters = await readAll('jobs.dead.worker');
    assert.deepEqual(
      letters.map(({ value, headers }) => [value, headers['dead-letter-attempts']]),
      [[2, '2']],
    );
    await stopHandling();
    assert.deepEqual(
      done.map(String).toSorted((left, right) => left.localeCompare(right)),
      ['1', '3', '4'],
    );
    const { position, pending, deadLettered } = await consumer.info();
    assert.deepEqual({ position, pending, deadLettered }, { position: 5, pending: 0, deadLettered: 1 });
  });
});
