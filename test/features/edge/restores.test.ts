import assert from 'node:assert/strict';
import type { StreamDefinition } from '../../../src/state/streams/api.ts';
import type { DiskBackup } from '../../../src/testing/sim-disk.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { EdgePair } from './edge-pair.ts';

/** One way in which a stream `copy` collects a stream `readings`. */
interface Way {
  readonly text: string;
  readonly source: string;
  readonly target: string;
  readonly edge?: string;
}

const ways: readonly Way[] = [
  { text: 'an edge that sends to its hub', source: 'edge', target: 'hub', edge: '*' },
  { text: 'a hub that an edge follows', source: 'hub', target: 'edge', edge: 'hub' },
  { text: 'a source within a cluster', source: 'edge', target: 'hub' },
];

/** Two nodes that are connected in one of the ways. */
class Transfer {
  readonly pair: EdgePair;
  readonly #way: Way;

  constructor(seed: number, way: Way) {
    this.pair = new EdgePair(seed, { account: { follow: ['*'] } });
    this.#way = way;
  }

  async begin(definition: StreamDefinition = {}, topics?: readonly string[]): Promise<void> {
    const { source, target, edge } = this.#way;
    for (const name of ['hub', 'edge']) await this.start(name);
    await this.pair.define(source, 'readings', definition);
    const sources = [{ stream: 'readings', ...(edge !== undefined && { edge }), ...(topics && { topics }) }];
    await this.pair.define(target, 'copy', { sources });
  }

  async start(name: string): Promise<void> {
    const { pair } = this;
    if (name === 'hub') await pair.startHub();
    else if (this.#way.edge === undefined) await pair.settle(pair.cluster.start(name, { data: 'data' }), 60_000);
    else await pair.startEdge();
  }

  /** Appends, and waits until the records have had time to arrive. */
  async append(values: readonly unknown[], topic?: string): Promise<void> {
    await this.pair.append(this.#way.source, 'readings', values, topic);
    await this.pair.cluster.pass(30_000);
  }

  /** Shuts a node down gracefully, and starts it again, with the backup if there is one. */
  async restart(name: string, backup?: DiskBackup): Promise<void> {
    await this.pair.settle(this.pair.cluster.stop(name), 60_000);
    if (backup !== undefined) this.pair.cluster.disk(name).restore(backup);
    await this.start(name);
  }

  async finish(expected: readonly unknown[]): Promise<void> {
    assert.deepEqual(await this.pair.values(this.#way.target, 'copy'), expected);
    await this.pair.stop();
  }
}

/** A disk on which only the files of `readings` are those of an earlier time. */
function withLogOf(earlier: DiskBackup, now: DiskBackup): DiskBackup {
  const log = [...earlier].filter(([path]) => path.includes('readings'));
  return new Map([...[...now].filter(([path]) => !path.includes('readings')), ...log]);
}

for (const way of ways) {
  const { source, target } = way;

  describe(`${way.text} @slow`, () => {
    it('delivers each record appended after a restore exactly once', async () => {
      const transfer = new Transfer(81, way);
      await transfer.begin();
      await transfer.append([1, 2]);
      const backup = transfer.pair.cluster.disk(source).backUp();
      await transfer.append([3]);
      await transfer.restart(source);
      await transfer.append([4]);
      await transfer.restart(source, backup);
      await transfer.append([5, 6, 7]);
      await transfer.restart(source, backup);
      await transfer.append([8]);
      await transfer.finish([1, 2, 3, 4, 5, 6, 7, 8]);
    });

    it('delivers what it appends over several restarts after a restore, while the other side is down', async () => {
      const transfer = new Transfer(82, way);
      await transfer.begin({}, ['/wanted']);
      await transfer.append([1], '/wanted');
      const backup = transfer.pair.cluster.disk(source).backUp();
      await transfer.append([2, 3], '/wanted');
      transfer.pair.cluster.kill(target, 'reset');
      await transfer.restart(source, backup);
      for (const [value, topic] of [
        [4, '/wanted'],
        [0, '/other'],
        [5, '/wanted'],
        [6, '/wanted'],
      ] as const) {
        await transfer.append([value], topic);
        await transfer.restart(source);
      }
      await transfer.start(target);
      await transfer.append([7], '/wanted');
      await transfer.finish([1, 2, 3, 4, 5, 6, 7]);
    });

    it('delivers each record appended after its file was truncated exactly once', async () => {
      const transfer = new Transfer(83, way);
      await transfer.begin();
      await transfer.append([1]);
      const disk = transfer.pair.cluster.disk(source);
      const short = disk.backUp();
      await transfer.append([2]);
      await transfer.restart(source);
      await transfer.append([3]);
      await transfer.restart(source, withLogOf(short, disk.backUp()));
      await transfer.append([4, 5, 6]);
      await transfer.finish([1, 2, 3, 4, 5, 6]);
    });

    it('redelivers what the restored other side is missing, over several restarts', async () => {
      const transfer = new Transfer(84, way);
      await transfer.begin();
      await transfer.append([1]);
      const backup = transfer.pair.cluster.disk(target).backUp();
      for (const value of [2, 3]) {
        await transfer.append([value]);
        await transfer.restart(source);
      }
      await transfer.restart(target, backup);
      await transfer.append([4]);
      await transfer.finish([1, 2, 3, 4]);
    });
  });
}

describe('an edge whose file was truncated', () => {
  it('retains its new records for the hub, although they reuse sequences that were already sent', async () => {
    const transfer = new Transfer(88, { text: '', source: 'edge', target: 'hub', edge: '*' });
    await transfer.begin({ retention: { untilAcknowledged: true } });
    await transfer.append([1]);
    const disk = transfer.pair.cluster.disk('edge');
    const short = disk.backUp();
    await transfer.append([2, 3]);
    transfer.pair.cluster.kill('hub', 'reset');
    await transfer.restart('edge', withLogOf(short, disk.backUp()));
    await transfer.append([4]);
    await transfer.restart('edge');
    await transfer.append([5]);
    await transfer.start('hub');
    await transfer.append([6]);
    await transfer.finish([1, 2, 3, 4, 5, 6]);
  });
});

describe('two edges cloned from one disk image', () => {
  it('deliver all their records, and those of the image once', async () => {
    const key = 'the key of both sites';
    const pair = new EdgePair(85, { hubNode: { accounts: { north: key, south: key } } });
    await pair.startHub();
    await pair.define('hub', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    const site = { data: 'data', label: 'edge', seeds: [] };
    await pair.settle(pair.cluster.start('edge', site), 60_000);
    await pair.define('edge', 'readings');
    await pair.append('edge', 'readings', ['test']);
    await pair.settle(pair.cluster.stop('edge'));
    const image = pair.cluster.disk('edge').backUp();
    for (const name of ['north', 'south']) {
      pair.cluster.disk('edge').restore(image);
      await pair.settle(pair.cluster.start('edge', { ...site, edge: { hub: ['hub:7700'], name, key } }), 60_000);
      await pair.append('edge', 'readings', [name]);
      await pair.cluster.pass(10_000);
      await pair.settle(pair.cluster.stop('edge'));
    }
    assert.deepEqual(await pair.values('hub', 'all'), ['test', 'north', 'south']);
    await pair.stop();
  });
});

describe('a hub of two nodes', () => {
  const accounts = { edge1: 'the key of the first edge' };

  it('gets from an idle edge the records that a restore of its other node has rolled back', async () => {
    const pair = new EdgePair(86, { others: ['home'] });
    const startLeader = (): Promise<unknown> =>
      pair.settle(pair.cluster.start('home', { data: 'data', accounts }), 60_000);
    await pair.start();
    await startLeader();
    await pair.define('home', 'all', { sources: [{ edge: '*', stream: 'readings' }] });
    const backup = pair.cluster.disk('home').backUp();
    await pair.define('edge', 'readings');
    await pair.append('edge', 'readings', [1, 2]);
    await pair.cluster.pass(10_000);
    assert.deepEqual(await pair.values('home', 'all'), [1, 2]);
    pair.cluster.kill('home', 'reset');
    pair.cluster.disk('home').restore(backup);
    await startLeader();
    await pair.cluster.pass(130_000);
    assert.deepEqual(await pair.values('home', 'all'), [1, 2]);
    await pair.stop();
  });

  it('delivers each record of a strict stream once, after a takeover and after a restore of both nodes @slow', async () => {
    const pair = new EdgePair(87, { others: ['other', 'registry'], edge: { hub: ['hub:7700', 'other:7700'] } });
    const { cluster } = pair;
    const registry = new MemoryRegistry(cluster.network.machine('registry').clock);
    const hubs = ['hub', 'other'];
    const options = {
      data: 'data',
      registry,
      copies: 1 as const,
      accounts: { edge1: { key: accounts.edge1, follow: ['orders'] } },
    };
    const start = (name: string): Promise<unknown> => pair.settle(cluster.start(name, options), 60_000);
    const append = async (values: readonly number[]): Promise<void> => {
      await cluster.pass(30_000);
      await pair.append('other', 'orders', values);
      await cluster.pass(30_000);
    };
    for (const name of hubs) await start(name);
    await pair.startEdge();
    await pair.define('hub', 'orders', { strict: true });
    await pair.define('edge', 'orders', { sources: [{ edge: 'hub', stream: 'orders' }] });
    await append([1]);
    await pair.settle(cluster.stop('hub'), 60_000);
    await start('hub');
    await append([2]);
    const backups = new Map(hubs.map((name) => [name, cluster.disk(name).backUp()]));
    await append([3]);
    for (const [name, backup] of backups) {
      cluster.kill(name, 'reset');
      cluster.disk(name).restore(backup);
    }
    for (const name of hubs) await start(name);
    await append([4, 5]);
    assert.deepEqual(await pair.values('edge', 'orders'), [1, 2, 3, 4, 5]);
    await pair.stop();
  });
});
