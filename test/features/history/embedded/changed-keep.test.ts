import assert from 'node:assert/strict';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { toEmbeddedSettings } from '../../../../src/features/history/embedded/embedded-settings.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { TimestampAssigner } from '../../../../src/features/history/intake/own-times.ts';
import { hostOf } from '../../../../src/host/host-of.ts';
import { LoneHistory } from './lone-history.ts';

function at(timeMs: number, n: number): HistoryPoint {
  return { device: 'pump/1', timeMs, properties: { n } };
}

async function totalOf(history: LoneHistory): Promise<readonly unknown[]> {
  const summary = (await history.summaries(['pump/1']))[0]?.summaries[0];
  return [summary?.count, summary?.sum];
}

async function changeKeep(history: LoneHistory, settings: { keepMs: number }, days: number): Promise<void> {
  await history.cluster.settle(history.running.stop('replaced'));
  settings.keepMs = days * dayMs;
  await history.run();
}

describe('the retention (`keep`) of an embedded history', () => {
  it('keeps a late reading in the summaries if it is lowered', async () => {
    const settings = { keepMs: 90 * dayMs };
    const history = await new LoneHistory(settings).start();
    const startMs = history.todayMs - 50 * dayMs;
    await history.write(at(startMs, 1), at(startMs + 5000, 2));
    await history.compact();
    await history.write(at(startMs + 2000, 100));
    await changeKeep(history, settings, 30);
    assert.deepEqual(await totalOf(history), [3, 103]);
    await history.cluster.pass(11_000);
    assert.deepEqual([await totalOf(history), await history.notes()], [[3, 103], []]);
  });

  it('allows importing older readings if it is raised, and results note what was deleted before', async () => {
    const settings = { keepMs: 30 * dayMs };
    const history = await new LoneHistory(settings).start();
    const { todayMs } = history;
    await history.write(at(todayMs - 35 * dayMs, 1));
    await history.compact();
    await changeKeep(history, settings, 400);
    const imported = [at(todayMs - 100 * dayMs, 2), at(todayMs - 100 * dayMs + 1000, 4)];
    await history.write(...imported);
    for (let round = 0; round < 2; round += 1) {
      assert.deepEqual([await history.points(['pump/1']), await totalOf(history)], [imported, [3, 7]]);
      await history.compact();
    }
    assert.match((await history.notes()).join(), /^readings before 2025-11-28\S+ were deleted under a shorter keep/);
    assert.deepEqual(await history.notes({ fromMs: todayMs - 34 * dayMs, toMs: todayMs }), []);
  });

  it('does not resurrect a replaced reading if it is raised', async () => {
    const settings = { keepMs: 90 * dayMs };
    const history = await new LoneHistory(settings).start();
    const [oldMs, laterMs] = [history.todayMs - 50 * dayMs, history.todayMs - 20 * dayMs];
    // These two share a table, which outlives that of the correction.
    await history.write(at(oldMs, 1), at(laterMs, 2));
    await history.compact();
    await history.write(at(oldMs, 5));
    await history.compact();
    await changeKeep(history, settings, 30);
    await history.compact();
    await changeKeep(history, settings, 90);
    assert.deepEqual([await history.points(['pump/1']), await totalOf(history)], [[at(laterMs, 2)], [2, 7]]);
  });

  it('counts every report or event that it drops as too old', async () => {
    const history = await new LoneHistory().start();
    const settings = { keepMs: 30 * dayMs, keepSummariesMs: 730 * dayMs, inboxBytesMax: 1e9 };
    const definition = { name: 'test', tenant: undefined, products: undefined, document: undefined, settings };
    const { eventToRows: take } = toEmbeddedSettings(hostOf(history.node), { ...definition, owns: () => true });
    const countAfter = (path: string, timeMs: number): number => {
      const value = { timeMs, properties: { n: 1 } };
      take({ topic: `/device/pump/1/message/${path}`, value, timeMs: history.todayMs }, new TimestampAssigner());
      return history.counts.of('dropped_total');
    };
    assert.equal(countAfter('property/report', history.todayMs - 730 * dayMs), 0);
    assert.equal(countAfter('event/door', history.todayMs - 30 * dayMs), 0);
    // A time in seconds.
    assert.equal(countAfter('property/report', history.todayMs / 1000), 1);
    assert.equal(countAfter('event/door', history.todayMs - 31 * dayMs), 2);
  });

  it('accepts an event with a correct timestamp while the local clock is a year ahead', async () => {
    const history = new LoneHistory();
    history.cluster.doubtsJumps = true;
    await history.start();
    const settings = { keepMs: 30 * dayMs, keepSummariesMs: 30 * dayMs, inboxBytesMax: 1e9 };
    const definition = { name: 'test', tenant: undefined, products: undefined, document: undefined, settings };
    const { eventToRows: take } = toEmbeddedSettings(hostOf(history.node), { ...definition, owns: () => true });
    history.setDay(365);
    const [value, timeMs] = [{ timeMs: history.todayMs }, history.node.parts.clock.wallMs()];
    take({ topic: '/device/pump/1/message/event/door', value, timeMs }, new TimestampAssigner());
    assert.equal(history.counts.of('dropped_total'), 0);
  });
});
