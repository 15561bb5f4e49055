import assert from 'node:assert/strict';
import type { StreamDefinition } from '../../../src/state/streams/api.js';
import type { DiskBackup } from '../../../src/io/storage/sim/sim-disk.js';
import { EdgePair } from './edge-pair.js';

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

  /** Stops a node in order, and starts it again, with the backup if there is one. */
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

for (const way of ways) {
  const { source, target } = way;

  describe(way.text, () => {
    it('delivers each record once that comes after a restore', async () => {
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

    it('delivers what it appends over several starts after a restore, while the other side is away', async () => {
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

    it('delivers each record once that comes after its file has lost its end', async () => {
      const transfer = new Transfer(83, way);
      await transfer.begin();
      await transfer.append([1]);
      const disk = transfer.pair.cluster.disk(source);
      const short = [...disk.backUp()].filter(([path]) => path.includes('readings'));
      await transfer.append([2]);
      await transfer.restart(source);
      await transfer.append([3]);
      await transfer.restart(
        source,
        new Map([...[...disk.backUp()].filter(([path]) => !path.includes('readings')), ...short]),
      );
      await transfer.append([4, 5, 6]);
      await transfer.finish([1, 2, 3, 4, 5, 6]);
    });

    it('delivers again what the restored other side lacks, over several starts', async () => {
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

describe('two edges from one disk image', () => {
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
