import assert from 'node:assert/strict';
import { pickRandom, SeededRandom } from '../../../../src/base/random.ts';
import type { HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { move } from '../../../../src/features/history/query/corrections.ts';
import { neverCancelled } from '../../../testing/scenarios/history/sim-history.ts';
import { askStore } from '../query-store.ts';
import { NaiveStore } from '../naive-store.ts';
import { collect } from '../store-contract.ts';
import { allAggregates, allTimes, LoneHistory } from './lone-history.ts';

const hourMs = 3_600_000;

/** A history whose readings of the first day are gone. Each device has one every ten minutes from `fromMs` on. */
async function openOld(
  ...meters: readonly (readonly [device: string, fromMs: number, values: readonly (number | string)[]])[]
) {
  const lone = await new LoneHistory({ keepMs: 2 * dayMs }).start();
  for (const [device, fromMs, values] of meters) {
    await lone.write(
      ...values.map((x, at) => ({ device, timeMs: lone.todayMs + fromMs + at * 600_000, properties: { x } })),
    );
  }
  lone.setDay(10);
  await lone.compact();
  assert.deepEqual(await lone.points(meters.map(([device]) => device)), []);
  const ask = async (device: string, name: 'count' | 'increase'): Promise<unknown> => {
    const range = { fromMs: lone.todayMs, toMs: lone.todayMs + dayMs, nowMs: lone.todayMs + 10 * dayMs };
    const question = { devices: [device], ...range, keepMs: 2 * dayMs, aggregates: [name] };
    return (await lone.cluster.settle(askStore(lone.store, question))).series[0]?.values[name]?.[0];
  };
  return { lone, ask };
}

describe('a correction of an embedded history', () => {
  it('deletes whole hours of which only summaries are left, and rejects a partial hour', async () => {
    const { lone, ask } = await openOld(['a/1', 0, Array.from({ length: 18 }, (_, n) => n)]);
    const remove = (fromMs: number, toMs: number): Promise<void> => {
      const range = { device: 'a/1', fromMs: lone.todayMs + fromMs, toMs: lone.todayMs + toMs, properties: undefined };
      return lone.cluster.settle(lone.store.removeRange(range, neverCancelled));
    };
    await assert.rejects(remove(0, 1.5 * hourMs), /only a summary is left of x .* nothing was deleted/);
    assert.equal(await ask('a/1', 'count'), 18);
    await remove(hourMs, 2 * hourMs);
    await lone.restart();
    lone.setDay(10);
    assert.equal(await ask('a/1', 'count'), 12);
    await remove(0, dayMs);
    assert.equal(await ask('a/1', 'count'), undefined);
  });

  for (const start of [3, 21_000, 90_000]) {
    it(`moves summaries, and counts a meter that begins at ${start} in the last hour of the old one`, async () => {
      const { lone, ask } = await openOld(
        ['a/1', 0, [21_570, 21_571, 'meter replaced']],
        ['a/2', hourMs / 2, [start, start + 1, start + 2, start + 3]],
      );
      await lone.cluster.settle(lone.store.move('a/1', 'a/2', neverCancelled));
      await lone.restart();
      lone.setDay(10);
      assert.deepEqual(
        [await lone.devices(), await ask('a/2', 'count'), await ask('a/2', 'increase')],
        [['a/2'], 7, 4],
      );
    });
  }

  it('marks a replaced meter of which only summaries are left', async () => {
    const { lone, ask } = await openOld(['a/1', 0, [21_570, 21_571]], ['a/2', hourMs / 2, [90_000, 90_001]]);
    const keeping = { keepMs: 2 * dayMs, keepSummariesMs: Infinity };
    const store = { name: 'test', tenant: undefined, products: undefined, ...keeping, open: () => lone.store };
    const asking = {
      stores: { find: () => store, list: () => [store] },
      listDirectory: async () => ({ devices: [] }),
      cancel: neverCancelled,
      pause: () => Promise.resolve(),
      notes: new Set<string>(),
      promised: new Map(),
    };
    const asked = { device: 'a/1', target: 'a/2', meters: ['x'] };
    await lone.cluster.settle(move(asked, asking), 600_000);
    await lone.compact();
    assert.equal(await ask('a/2', 'increase'), 2);
  });

  it('refuses to mix summaries that may have the same readings', async () => {
    const { lone, ask } = await openOld(['a/1', 0, [1, 2, 3]], ['a/2', 0, [1, 2, 3]]);
    await assert.rejects(
      lone.cluster.settle(lone.store.move('a/1', 'a/2', neverCancelled)),
      /both have only a summary of x .* nothing was moved/,
    );
    assert.deepEqual([await ask('a/1', 'count'), await ask('a/2', 'count')], [3, 3]);
  });

  for (const seed of [1, 2, 3]) {
    it(`matches the naive store across writes, compactions and restarts, with seed ${seed} @slow`, async () => {
      const [lone, naive, random] = [await new LoneHistory({}, seed).start(), new NaiveStore(), new SeededRandom(seed)];
      const devices = Array.from({ length: 12 }, (_, n) => `a/${n}`).toSorted();
      const startMs = lone.todayMs - 12 * dayMs;
      const drawMs = (): number => startMs + random.below(12 * 24) * hourMs;
      for (let step = 0; step < 60; step += 1) {
        const [device, target] = [pickRandom(random, devices), pickRandom(random, devices)];
        // A time has the same value for all devices, because a move may keep either reading.
        const points = Array.from({ length: 30 }, (_, n): HistoryPoint => {
          const [own, timeMs] = [pickRandom(random, devices), drawMs()];
          return { device: own, timeMs: timeMs + (n % 3 === 0 ? step : 0), properties: { [`p${n % 2}`]: timeMs % 97 } };
        });
        await lone.write(...points);
        await naive.write(points);
        const fromMs = drawMs();
        const range = {
          device,
          fromMs,
          toMs: fromMs + random.below(3 * dayMs),
          properties: step % 2 ? ['p0'] : undefined,
        };
        for (const store of [lone.store, naive]) {
          const moves = step % 3 === 0 && device !== target;
          await lone.cluster.settle(
            moves ? store.move(device, target, neverCancelled) : store.removeRange(range, neverCancelled),
          );
        }
        if (step % 25 === 12) await lone.compact();
        if (step % 20 === 19) await lone.restart();
        if (step % 10 < 9) continue;
        const selection = { devices, ...allTimes, properties: undefined };
        assert.deepEqual(await lone.points(devices), await collect(naive.readPoints(selection)));
        const query = { ...selection, startsMs: [0], aggregates: allAggregates };
        assert.deepEqual(new Set(await lone.summaries(devices)), new Set(await collect(naive.summarize(query))));
      }
    });
  }
});
