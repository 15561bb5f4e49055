import assert from 'node:assert/strict';
import { HistoryIntake } from '../../../src/features/history/intake/history-intake.ts';
import { TimestampAssigner } from '../../../src/features/history/intake/own-times.ts';
import { NaiveStore } from './naive-store.ts';
import { collect, describeHistoryStore } from './store-contract.ts';

describeHistoryStore('the naive store', (check) => {
  const store = new NaiveStore();
  const times = new TimestampAssigner();
  const intake = new HistoryIntake({ tenant: undefined, onDrop: (_topic, _count, why) => assert.fail(why) });
  const publish = (topic: string, value: unknown): Promise<void> => {
    const { points, entries } = intake.eventToRows({ topic, value, timeMs: Date.now() }, times);
    store.addEntries(entries);
    return store.write(points);
  };
  return check({ store, publish, nowMs: Date.now });
});

describe('the naive store', () => {
  it('returns the same summary as a calculation by hand', async () => {
    const store = new NaiveStore();
    await store.write(['x', 10, 15, 2, true].map((x, timeMs) => ({ device: 'a/1', timeMs, properties: { x } })));
    const query = { devices: ['a/1'], fromMs: 0, toMs: 9, properties: undefined, startsMs: [0], aggregates: [] };
    const [series] = await collect(store.summarize(query));
    const numbers = { numbers: 4, min: 1, max: 15, sum: 28, firstNumber: 10, lastNumber: 1, increase: 8 };
    assert.deepEqual(series?.summaries, [{ count: 5, first: 'x', firstMs: 0, last: true, lastMs: 4, ...numbers }]);
  });
});
