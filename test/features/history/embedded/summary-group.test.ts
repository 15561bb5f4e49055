import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { SummaryGroup } from '../../../../src/features/history/embedded/summary-group.ts';
import { neverCancelled } from '../../../testing/scenarios/history/sim-history.ts';
import { askStore } from '../query-store.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

describe('a group of devices in a query', () => {
  it('yields its summaries in batches, and carries a meter over from batch to batch', async () => {
    const history = await new LoneHistory().start();
    const stepMs = dayMs / 1500;
    const startsMs = Array.from({ length: 4500 }, (_, at) => history.todayMs + at * stepMs);
    const devices = ['a/1', 'a/2'];
    history.setDay(3);
    await history.write(
      ...devices.flatMap((device) => startsMs.map((timeMs, meter) => ({ device, timeMs, properties: { meter } }))),
    );
    const range = { fromMs: history.todayMs, toMs: history.todayMs + 3 * dayMs };
    const items = await history.summaries(devices, range, startsMs);
    assert.ok(items.every(({ summaries }) => summaries.length < startsMs.length));
    const question = { devices, ...range, startsMs, nowMs: range.toMs, isGrouped: true };
    const { series } = await history.cluster.settle(
      askStore(history.store, { ...question, aggregates: ['count', 'increase'] }),
    );
    assert.deepEqual(series[0]?.values, {
      count: startsMs.map(() => 2),
      increase: startsMs.map((_, at) => (at === 0 ? 0 : 2)),
    });
  });

  it('refuses to hold more values than a result may have', () => {
    const query = { devices: ['a/1'], fromMs: 0, toMs: 1, properties: undefined, startsMs: [0] };
    const group = new SummaryGroup(query.devices, { ...query, aggregates: ['increase'] });
    must(group.summarizers[0], 'a device').addReadings([{ property: 'meter', timesMs: [0], values: [1] }]);
    assert.equal(group.take().length, 1);
    group.count(1_000_001);
    assert.throws(() => group.take(), { code: 'too-large', message: /select fewer properties/ });
  });

  it('keeps each batch far below the message size limit, even with long strings in short periods @slow', async () => {
    const history = await new LoneHistory().start();
    const startsMs = Array.from({ length: 120 }, (_, at) => history.todayMs + at * 1000);
    // Whole batches have no number, and the meter counts across them.
    const values = startsMs.map((_, at) => (at % 50 === 0 ? at : String(at).padEnd(16_000)));
    await history.write(
      ...startsMs.map((timeMs, at) => ({ device: 'a/1', timeMs, properties: { x: values[at] ?? 0 } })),
    );
    await history.notes();
    const aggregates = ['last', 'increase'] as const;
    const query = { ...allTimes, devices: ['a/1'], properties: undefined, startsMs, aggregates };
    const read = async (): Promise<void> => {
      for await (const batch of history.store.summarize(query, neverCancelled)) {
        assert.ok(JSON.stringify(batch).length < 1_200_000);
      }
    };
    await history.cluster.settle(read());
    const { series } = await history.cluster.settle(askStore(history.store, { ...query, nowMs: allTimes.toMs }));
    assert.deepEqual(series[0]?.values, {
      last: values,
      increase: values.map((value) => (typeof value === 'number' ? Math.min(value, 50) : null)),
    });
  });
});
