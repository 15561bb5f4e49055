/** The hourly summaries of an embedded history. Those of 98126cf8 take each drop of a meter for a restart at zero. */
import assert from 'node:assert/strict';
import type { ClusterNode } from '../../../src/index.ts';
import type { Site } from './records.ts';

const [hourMs, dayMs] = [3_600_000, 86_400_000];
const meters = {
  'm/dip': [21_570.9, 21_571, 21_570.99, 21_571.1, 21_571.2],
  'm/zero': [21_570.9, 21_571, 0, 21_571.1, 21_571.2],
  'm/replaced': [21_570.9, 21_571, 0.05, 0.1, 0.2],
};
/** The drop is within an hour, at its end, at its start, and alone in it. */
const series = [5, 25, 30, 60].flatMap((minutes) =>
  Object.entries(meters).map(([name, values]) => ({ device: `${name}${minutes}`, stepMs: minutes * 60_000, values })),
);
const hourly = { device: 'm/a', stepMs: hourMs };

/** The record has `series` in the directory `meters`, and the hourly values 1, 2 and 4 in `late`. All are of the day that begins at `startMs`. */
export async function checkSummaries(site: Site, startMs: number): Promise<void> {
  const range = { from: startMs, to: startMs + dayMs };
  const query = async ({ history }: ClusterNode, name: 'increase' | 'sum'): Promise<Record<string, number>> => {
    const { series: found } = await history.query({ ...range, aggregates: [name] });
    return Object.fromEntries(found.map(({ group, values }) => [group, Number(Number(values[name]?.[0]).toFixed(6))]));
  };
  const increases = Object.fromEntries(series.map(({ device }) => [device, 0.3]));
  assert.deepEqual(await query(await site.start('meters', { history: true }), 'increase'), increases);
  await write(await site.start('late', { history: true }), startMs, [{ ...hourly, values: [1, 2, 4, 8, 16] }]);
  await site.stop();

  // The readings expire, and only the summaries remain.
  const expired = await site.start('meters', { history: { keep: '2d' } });
  await expired.history.compact();
  assert.deepEqual((await expired.history.points(range)).items, []);
  assert.deepEqual(await query(expired, 'increase'), increases);

  const corrected = await site.start('late', { history: { keep: '2d' } });
  await corrected.history.compact();
  await corrected.history.removeRange({ device: 'm/a', from: startMs + hourMs, to: startMs + 2 * hourMs });
  await corrected.history.move({ device: 'm/a', target: 'm/b' });
  assert.deepEqual(await query(corrected, 'sum'), { 'm/b': 29 });
}

async function write({ history }: ClusterNode, startMs: number, all: typeof series): Promise<void> {
  for (const { device, stepMs, values } of all) {
    await history.write(values.map((x, at) => ({ device, timeMs: startMs + at * stepMs, properties: { x } })));
  }
  await history.compact();
}
