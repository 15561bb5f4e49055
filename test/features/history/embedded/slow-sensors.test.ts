import assert from 'node:assert/strict';
import type { HistoryPoint, HistoryValue } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { LoneHistory } from './lone-history.ts';

const halfHourMs = 1_800_000;

describe('the readings of a slow sensor, which are stored only in their summaries,', () => {
  async function start(): Promise<{ history: LoneHistory; points: HistoryPoint[] }> {
    const history = await new LoneHistory({ keepMs: 5 * dayMs, keepSummariesMs: 50 * dayMs }).start();
    const odd: readonly HistoryValue[] = ['off', true, 2n ** 60n];
    const points = Array.from({ length: 47 }, (_, at) => ({
      device: 'a/1',
      timeMs: history.todayMs + at * halfHourMs + at,
      properties: { t: 20 + Math.sin(at), ...(at < odd.length && { x: odd[at] ?? 0 }) },
    }));
    await history.write(...points);
    history.setDay(2);
    await history.compact();
    return { history, points };
  }

  it('are returned exactly, even after a restart and for a partial hour, and take no extra space', async () => {
    const { history, points } = await start();
    await history.restart();
    assert.deepEqual(await history.points(['a/1']), points);
    const range = { fromMs: history.todayMs + 5 * halfHourMs, toMs: history.todayMs + 7 * halfHourMs };
    assert.equal((await history.summaries(['a/1'], range))[0]?.summaries[0]?.count, 2);
    let bytes = 0;
    const read = async (): Promise<void> => {
      const days = await history.node.streams.open('history.test.days');
      for await (const { value } of days.read({ untilNow: true })) {
        if (value instanceof Uint8Array) bytes += value.length;
      }
    };
    await history.cluster.settle(read());
    assert.ok(bytes > 0 && bytes < 2 * points.length, `${bytes} bytes`);
  });

  it('are preserved when late readings replace one, fill an hour, or overflow it', async () => {
    const { history, points } = await start();
    const byTime = new Map(points.map((point) => [point.timeMs, point]));
    for (const afterMs of [10 * halfHourMs + 10, 47 * halfHourMs, 21 * halfHourMs + 500, 20 * halfHourMs + 20, 7]) {
      const late = { device: 'a/1', timeMs: history.todayMs + afterMs, properties: { t: afterMs } };
      byTime.set(late.timeMs, late);
      await history.write(late);
      await history.compact();
      const expected = [...byTime.values()].toSorted((one, other) => one.timeMs - other.timeMs);
      assert.deepEqual(await history.points(['a/1']), expected);
    }
  });

  it('expire after `keep`, while their summaries remain', async () => {
    const { history, points } = await start();
    history.setDay(10);
    await history.compact();
    assert.deepEqual(await history.points(['a/1']), []);
    assert.equal((await history.summaries(['a/1']))[0]?.summaries[0]?.count, points.length);
  });
});
