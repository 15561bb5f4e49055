import assert from 'node:assert/strict';
import type { StreamDefinition, StreamEvent, StreamGap } from '../../../src/state/streams/api.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

const key = 'the key of the first edge';
const hubOptions = { data: 'data', accounts: { edge1: key } };
const edgeOptions = { data: 'data', label: 'edge', seeds: [], edge: { hub: ['hub:7700'], name: 'edge1', key } };

/** A hub and an edge, with what the tests do with them. */
class Pair {
  readonly cluster: SimCluster;

  constructor(seed: number) {
    this.cluster = new SimCluster(seed, ['hub', 'edge']);
  }

  async startHub(): Promise<void> {
    await this.cluster.settle(this.cluster.start('hub', hubOptions), 60_000);
  }

  async startEdge(): Promise<void> {
    await this.cluster.settle(this.cluster.start('edge', edgeOptions), 60_000);
  }

  async start(): Promise<void> {
    await this.startHub();
    await this.startEdge();
    await this.cluster.pass(3000);
  }

  async define(node: 'hub' | 'edge', name: string, definition: StreamDefinition = {}): Promise<void> {
    await this.cluster.settle(this.cluster.node(node).streams.define(name, definition), 10_000);
  }

  async append(name: string, values: readonly number[], topic?: string): Promise<void> {
    const stream = await this.cluster.settle(this.cluster.node('edge').streams.open(name), 10_000);
    const options = topic === undefined ? {} : { topic };
    await this.cluster.settle(Promise.all(values.map((value) => stream.append(value, options))), 20_000);
  }

  /** The values that a stream of the hub has; gaps are texts. */
  async valuesAtHub(name: string): Promise<readonly unknown[]> {
    const stream = await this.cluster.settle(this.cluster.node('hub').streams.open(name), 10_000);
    const seen: (StreamEvent | StreamGap)[] = [];
    const read = async (): Promise<void> => {
      const reading = stream.read({ untilNow: true, onGap: (gap) => seen.push(gap) });
      for await (const event of reading) seen.push(event);
    };
    await this.cluster.settle(read(), 10_000);
    return seen.map((one) => ('value' in one ? one.value : `gap: ${one.reason}`));
  }

  async stop(): Promise<void> {
    for (const name of ['edge', 'hub']) await this.cluster.settle(this.cluster.stop(name), 60_000);
  }
}

describe('the plan of an edge and its hub', () => {
  it('includes every stream that the hub defines, even several defined concurrently', async () => {
    const pair = new Pair(21);
    await pair.start();
    await pair.define('edge', 'readings');
    await pair.cluster.pass(3000);
    const names = ['first', 'second', 'third', 'fourth'];
    const sources = [{ edge: '*', stream: 'readings' }];
    const { streams } = pair.cluster.node('hub');
    await pair.cluster.settle(Promise.all(names.map((name) => streams.define(name, { sources }))), 20_000);
    await pair.append('readings', [1, 2, 3]);
    await pair.cluster.pass(20_000);
    for (const name of names) assert.deepEqual(await pair.valuesAtHub(name), [1, 2, 3], name);
    await pair.stop();
  });

  it('collects a stream that two sources name only once, with the topics of both', async () => {
    const pair = new Pair(22);
    await pair.start();
    const sources = ['/a', '/b'].map((topic) => ({ edge: '*', stream: 'readings', topics: [topic] }));
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'readings');
    for (let value = 0; value < 12; value += 1) {
      await pair.append('readings', [value], ['/a', '/b', '/c'][value % 3]);
      await pair.cluster.pass(100);
    }
    await pair.cluster.pass(10_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [0, 1, 3, 4, 6, 7, 9, 10]);
    await pair.stop();
  });

  it('counts records that the hub does not collect as sent', async () => {
    const pair = new Pair(23);
    await pair.start();
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings', topics: ['/rare'] }] });
    await pair.define('edge', 'readings');
    await pair.append('readings', [1], '/rare');
    await pair.append('readings', [2, 3, 4], '/often');
    await pair.cluster.pass(10_000);
    const readings = await pair.cluster.settle(pair.cluster.node('edge').streams.open('readings'), 10_000);
    const { upstream = [] } = await pair.cluster.settle(readings.info(), 10_000);
    assert.deepEqual(
      upstream.map(({ position, waiting }) => ({ position, waiting })),
      [{ position: 5, waiting: 0 }],
    );
    await pair.stop();
  });

  it('starts over with a stream that was removed and defined again, on either side', async () => {
    const pair = new Pair(24);
    await pair.start();
    const sources = [{ edge: '*', stream: 'readings' }];
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'readings');
    await pair.append('readings', [1, 2]);
    await pair.cluster.pass(5000);
    await pair.cluster.settle(pair.cluster.node('edge').streams.remove('readings'), 10_000);
    await pair.define('edge', 'readings');
    await pair.append('readings', [3, 4]);
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [1, 2, 3, 4]);
    await pair.cluster.settle(pair.cluster.node('hub').streams.remove('all'), 10_000);
    await pair.define('hub', 'all', { sources });
    await pair.append('readings', [5]);
    await pair.cluster.pass(20_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [3, 4, 5]);
    await pair.stop();
  });

  it('retains what the hub has not stored, before the first connection and immediately after a restart', async () => {
    const pair = new Pair(25);
    await pair.startEdge();
    await pair.define('edge', 'readings', { retention: { untilAcknowledged: true } });
    const acknowledge = async (upTo: number): Promise<void> => {
      const stream = await pair.cluster.settle(pair.cluster.node('edge').streams.open('readings'), 10_000);
      await pair.cluster.settle(stream.consumer('local').acknowledge(upTo), 10_000);
    };
    await pair.append('readings', [1, 2, 3]);
    await acknowledge(3);
    await pair.startHub();
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [1, 2, 3]);
    pair.cluster.kill('hub', 'reset');
    await pair.append('readings', [4, 5, 6]);
    await acknowledge(6);
    pair.cluster.kill('edge', 'reset');
    await pair.startEdge();
    await pair.startHub();
    await pair.cluster.pass(30_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [1, 2, 3, 4, 5, 6]);
    await pair.stop();
  });

  it('retains unstored records for a hub that lost its disk and defines its streams late', async () => {
    const pair = new Pair(28);
    await pair.start();
    const sources = [{ edge: '*', stream: 'readings' }];
    await pair.define('hub', 'all', { sources });
    await pair.define('edge', 'readings', { retention: { untilAcknowledged: true } });
    await pair.append('readings', [1, 2]);
    await pair.cluster.pass(5000);
    pair.cluster.kill('hub', 'reset');
    const { names } = pair.cluster.disk('hub');
    for (const path of names.filePaths) names.delete(path);
    await pair.append('readings', [3, 4]);
    const readings = await pair.cluster.settle(pair.cluster.node('edge').streams.open('readings'), 10_000);
    await pair.cluster.settle(readings.consumer('local').acknowledge(4), 10_000);
    await pair.startHub();
    await pair.cluster.pass(20_000);
    await pair.define('hub', 'all', { sources });
    await pair.cluster.pass(20_000);
    assert.deepEqual((await pair.valuesAtHub('all')).slice(-2), [3, 4]);
    await pair.stop();
  });

  it('keeps the newest event of each topic at the hub, if its stream is configured to', async () => {
    const pair = new Pair(26);
    await pair.start();
    await pair.define('hub', 'all', {
      sources: [{ edge: '*', stream: 'readings' }],
      retention: { eventsPerTopic: 1 },
    });
    await pair.define('edge', 'readings');
    await pair.append('readings', [1, 2], '/a');
    await pair.append('readings', [3, 4], '/b');
    await pair.cluster.pass(10_000);
    assert.deepEqual(await pair.valuesAtHub('all'), [2, 4]);
    await pair.stop();
  });

  it('loses nothing when the edge loses power, in any sync mode @slow', async () => {
    for (const sync of ['interval', 'never'] as const) {
      const pair = new Pair(27);
      await pair.start();
      await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
      await pair.define('edge', 'readings', { sync });
      let value = 0;
      const expected: number[] = [];
      for (let round = 0; round < 4; round += 1) {
        await pair.append('readings', [(value += 1), (value += 1), (value += 1)]);
        await pair.cluster.pass(round * 150);
        const before = await pair.valuesAtHub('all');
        pair.cluster.failPower('edge');
        await pair.startEdge();
        // What the hub had before stays; what comes after the power failure arrives.
        await pair.append('readings', [(value += 1)]);
        expected.push(value);
        await pair.cluster.pass(20_000);
        const after = await pair.valuesAtHub('all');
        assert.deepEqual(after.slice(0, before.length), before);
        for (const one of expected) assert.ok(after.includes(one), `${sync}: ${one} in ${after.join()}`);
      }
      await pair.stop();
    }
  });
});
