import assert from 'node:assert/strict';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import type { NodeOptions } from '../../../src/index.ts';
import type { StreamSettings } from '../../../src/state/streams/api.ts';
import { SimCluster, withReplication } from '../../../src/testing/sim-cluster.ts';

const names = ['a', 'b', 'c'];
const data = { data: 'data', copies: 1 } as const;
const setups: Record<string, readonly [NodeOptions, StreamSettings]> = {
  'with one replica': [data, {}],
  'with replicas and strict: false': [data, { copies: 3, strict: false }],
  'with replicas of its own': [{ ...withReplication(names), copies: 1 }, { copies: 3 }],
  'with three voters': [withReplication(names), {}],
};

describe('a stream that three nodes define concurrently', () => {
  for (const [title, [options, settings]] of Object.entries(setups)) {
    for (const [seed, when] of ['as they start', 'later'].entries()) {
      it(`has one leader, which stores and records what follows, ${title}, ${when}`, async () => {
        const cluster = new SimCluster(seed + 1, names);
        const troubles: string[] = [];
        const note = (text: string, fields?: LogFields): void => {
          if (fields?.['stream'] === 'orders') troubles.push(text);
        };
        const info = (text: string): void => {
          if (/two (leaders|nodes)/.test(text)) troubles.push(text);
        };
        const logger = { ...silentLogger, warn: note, error: note, info };
        const starts = names.map((name) => cluster.start(name, { ...options, logger }));
        const ready = when === 'later' ? Promise.all(starts).then(() => sleep(cluster.simulator, 8000)) : undefined;
        const runs = starts.map(async (starting) => {
          const node = await starting;
          await ready;
          const orders = await node.streams.define('orders', { ...settings, topics: ['/order'] });
          node.bus.publish('/order', `event of ${node.name}`);
          const { sequence } = await orders.append(`record of ${node.name}`);
          return { orders, sequence, home: (await orders.info()).home, name: node.name };
        });
        const results = await cluster.settle(Promise.all(runs));
        await cluster.pass(2000);
        const stored = new Map<unknown, number>();
        const read = async (): Promise<void> => {
          for await (const event of results[0]?.orders.read({ untilNow: true }) ?? []) {
            stored.set(event.value, event.sequence);
          }
        };
        await cluster.settle(read());
        for (const name of names) cluster.kill(name, 'reset');
        assert.deepEqual([troubles, new Set(results.map(({ home: leader }) => leader)).size, stored.size], [[], 1, 6]);
        for (const { name, sequence } of results) assert.equal(stored.get(`record of ${name}`), sequence);
      });
    }
  }

  it('gets a leader although a node that was about to create it has died', async () => {
    const cluster = new SimCluster(1, names);
    const nodes = await cluster.startAll(data);
    await cluster.pass(8000);
    const [, ...others] = nodes.map(({ streams }) => streams.define('orders'));
    cluster.kill('a', 'silent');
    const leaders = others.map(async (defining) => (await (await defining).info()).home);
    assert.deepEqual(await cluster.settle(Promise.all(leaders)), ['b', 'b']);
  });
});
