import assert from 'node:assert/strict';
import { must } from '../../../../src/core/assert.js';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.js';
import { SummaryGroup } from '../../../../src/features/history/embedded/summary-group.js';
import { AnswerBuilder } from '../../../../src/features/history/machine/answer-builder.js';
import { LoneHistory } from './lone-history.js';

describe('a group of devices in a query', () => {
  it('hands its summaries over in parts, and a meter counts on from part to part', async () => {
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
    const builder = new AnswerBuilder({ startsMs, aggregates: ['count', 'increase'] });
    for (const item of items) builder.add('all', item);
    assert.deepEqual([...builder.finish()][0]?.values, {
      count: startsMs.map(() => 2),
      increase: startsMs.map((_, at) => (at === 0 ? 0 : 2)),
    });
  });

  it('refuses to hold more than an answer may have values', () => {
    const query = { devices: ['a/1'], fromMs: 0, toMs: 1, properties: undefined, startsMs: [0] };
    const group = new SummaryGroup(query.devices, { ...query, aggregates: ['increase'] });
    must(group.summarizers[0], 'a device').addReadings([{ property: 'meter', timesMs: [0], values: [1] }]);
    assert.equal(group.take().length, 1);
    // The last number of the meter counts too.
    group.count(1_000_000);
    assert.throws(() => group.take(), { code: 'too-large', message: /select fewer properties/ });
  });
});
