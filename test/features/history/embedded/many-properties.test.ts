import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ColumnsBuilder } from '../../../../src/features/history/blocks/columns.ts';
import { DeviceSummarizer } from '../../../../src/features/history/blocks/device-summarizer.ts';
import { encodeHours } from '../blocks/whole-hours.ts';
import { HourBuilder } from '../../../../src/features/history/embedded/hour-builder.ts';
import { readingsShape } from '../../../../src/features/history/embedded/shapes.ts';
import { findStoreSizes } from '../../../../src/features/history/embedded/store-sizes.ts';
import { LoneHistory } from './lone-history.ts';

/** Writes 12,000 properties in six reports. */
async function start(gapMs: number): Promise<LoneHistory> {
  const history = await new LoneHistory({ sizes: findStoreSizes() }).start();
  for (let report = 0; report < 6; report += 1) {
    const properties = Object.fromEntries(Array.from({ length: 2000 }, (_, at) => [`s${report}_${at}`, at]));
    await history.write({ device: 'p/d', timeMs: history.todayMs + report * gapMs, properties });
  }
  return history;
}

const toColumns = (prefix: string) =>
  Array.from({ length: 2000 }, (_, at) => ({ property: `${prefix}${1000 + at}`, timesMs: [1], values: [at] }));

describe('a device that keeps reporting new properties @slow', () => {
  afterEach(() => mock.restoreAll());

  it('is flushed, stored and summarized in chunks', async () => {
    const build = mock.method(ColumnsBuilder.prototype, 'build');
    const encode = mock.method(readingsShape, 'encode');
    const take = mock.method(DeviceSummarizer.prototype, 'take');
    const history = await start(1);
    assert.equal((await history.summaries(['p/d'])).length, 12_000);
    history.setDay(1);
    await history.compact();
    assert.equal((await history.summaries(['p/d'])).length, 12_000);
    assert.ok(build.mock.calls.every(({ result = [] }) => result.length <= 10_000));
    assert.ok(encode.mock.calls.every((call) => call.arguments[0].length <= 4096));
    assert.ok(take.mock.calls.every(({ result = [] }) => result.length <= 8192));
  });

  it('has its hourly summaries merged without blocking the event loop', async () => {
    let pauses = 0;
    const builder = new HourBuilder(encodeHours(toColumns('b')), async () => void (pauses += 1));
    await builder.add(toColumns('a'));
    assert.deepEqual(await builder.finish(), encodeHours([...toColumns('a'), ...toColumns('b')]));
    assert.ok(pauses >= 8, `${pauses} pauses`);
  });

  it('keeps 10,000 properties per timestamp, and results note the loss', async () => {
    const history = await start(0);
    history.setDay(1);
    await history.compact();
    const [point] = await history.points(['p/d']);
    assert.equal(Object.keys(point?.properties ?? {}).length, 10_000);
    assert.match((await history.notes()).join(), /lost/);
  });
});
