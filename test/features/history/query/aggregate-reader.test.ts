import assert from 'node:assert/strict';
import { SeededRandom } from '../../../../src/base/random.ts';
import type { HistoryAggregate, HistoryValue } from '../../../../src/features/history/api.ts';
import type { StoreQuery, StoreSelection } from '../../../../src/features/history/history-store.ts';
import type { Summary } from '../../../../src/features/history/machine/summary.ts';
import { askStore, type StoreQuestion } from '../query-store.ts';
import { LoneHistory } from '../embedded/lone-history.ts';
import { calculateRange, drawMeter, listDueNotes } from '../meter-samples.ts';
import { NaiveStore } from '../naive-store.ts';

const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000];
const startMs = 1000 * dayMs;

type Readings = readonly (readonly [atMs: number, value: HistoryValue])[];

/** Counts what it is asked. */
class CountingStore extends NaiveStore {
  readonly counts = { summaries: 0, points: 0 };

  override summarize(query: StoreQuery): ReturnType<NaiveStore['summarize']> {
    this.counts.summaries += 1;
    return super.summarize(query);
  }

  override async *readPoints(selection: StoreSelection): ReturnType<NaiveStore['readPoints']> {
    for await (const points of super.readPoints(selection)) {
      this.counts.points += points.length;
      yield points;
    }
  }
}

/** The devices `a/0`, `a/1` and so on have these readings of `x`. All times count from `startMs`. */
async function open(...all: readonly Readings[]) {
  const store = new CountingStore();
  const devices = all.map((_, at) => `a/${at}`).toSorted();
  await store.write(
    all.flatMap((readings, at) =>
      readings.map(([atMs, x]) => ({ device: `a/${at}`, timeMs: startMs + atMs, properties: { x } })),
    ),
  );
  const ask = async (
    aggregate: HistoryAggregate,
    fromMs: number,
    toMs: number,
    { dueNotes = [], ...more }: Partial<StoreQuestion & { dueNotes: string[] }> = {},
  ) => {
    const range = { fromMs: startMs + fromMs, toMs: startMs + toMs, nowMs: startMs + 100 * dayMs };
    const { series, notes } = await askStore(store, {
      devices,
      ...range,
      aggregates: [aggregate],
      isGrouped: true,
      ...more,
    });
    assert.deepEqual(
      notes.map((note) => note.split(',')[0]),
      dueNotes,
    );
    return series[0]?.values[aggregate]?.map(round);
  };
  return { store, ask };
}

function round(value: HistoryValue | null): HistoryValue | null {
  return typeof value === 'number' ? Number(value.toFixed(6)) : value;
}

function spread(stepMs: number, values: readonly HistoryValue[]): Readings {
  return values.map((value, at) => [at * stepMs, value]);
}

const meters = {
  'a dip': [21_570.9, 21_571, 21_570.99, 21_571.1, 21_571.2],
  'a single 0': [21_570.9, 21_571, 0, 21_571.1, 21_571.2],
  'a reading that is too low': [21_570.9, 21_571, 12, 21_571.1, 21_571.2],
  'a reading that is too high': [21_570.9, 21_571, 99_999, 21_571.1, 21_571.2],
  'a replacement': [21_570.9, 21_571, 0.05, 0.1, 0.2],
};

describe('the increase of a meter', () => {
  for (const [what, values] of Object.entries(meters)) {
    it(`equals its consumption after ${what}, wherever the range is split`, async () => {
      for (const stepMs of [minuteMs, 25 * minuteMs, dayMs]) {
        const { ask } = await open(spread(stepMs, values));
        for (let cut = 1; cut <= 5; cut += 1) {
          const parts = [await ask('increase', 0, cut * stepMs), await ask('increase', cut * stepMs, 6 * stepMs)];
          assert.equal(round(Number(parts[0]?.[0]) + Number(parts[1]?.[0] ?? 0)), 0.3);
        }
      }
    });
  }

  it('equals its consumption with two spikes at any distance, wherever the range is split near them', async () => {
    for (let second = 26; second < 46; second += 1) {
      const values = Array.from({ length: 100 }, (_, at) => (at === 24 || at === second ? 999_999 : 1000 + at));
      const { ask } = await open(spread(10 * minuteMs, values));
      for (const cutMs of [second - 1, second, second + 1].map((at) => at * 10 * minuteMs)) {
        const parts = [await ask('increase', 0, cutMs), await ask('increase', cutMs, dayMs)];
        assert.equal(Number(parts[0]?.[0]) + Number(parts[1]?.[0]), 99, `spike ${second}, cut at ${cutMs} ms`);
      }
    }
  });

  it('reads about a week on each side for a daily counter with hourly readings', async () => {
    const values = Array.from({ length: 60 * 24 }, (_, at) => (at % 24) + 1);
    const { ask, store } = await open(spread(hourMs, values));
    assert.deepEqual(await ask('increase', 30.5 * dayMs, 31.5 * dayMs), [24]);
    assert.ok(store.counts.summaries <= 8, `${store.counts.summaries} requests`);
  });

  it('is correct for many counters that reset to 0 each month', async () => {
    const readings = spread(4 * dayMs, [0, 1, 2, 3, 4, 5, 6, 7, 0, 1, 2, 3, 4, 5, 6, 7]);
    const { ask } = await open(...Array.from({ length: 400 }, () => readings));
    assert.deepEqual(await ask('increase', 32 * dayMs, 64 * dayMs), [400 * 7]);
  });

  it('has a note if the series is never steady near the range', async () => {
    const values = Array.from({ length: 3000 }, (_, at) => 5000 + at - 2 * (at % 2));
    const { store } = await open(spread(10_000, values));
    const range = { fromMs: startMs + 4 * hourMs, toMs: startMs + 5 * hourMs, nowMs: startMs + dayMs };
    const { notes } = await askStore(store, { devices: ['a/0'], ...range, aggregates: ['increase'] });
    assert.match(notes.join(), /^a series falls too often for a meter/);
  });

  it('begins at the last reading before the range, even if that is a year old or followed by days of 0', async () => {
    assert.deepEqual(
      await (
        await open([
          [-365 * dayMs, 100],
          [5, 130],
        ])
      ).ask('increase', 0, hourMs),
      [30],
    );
    const { ask } = await open(spread(hourMs, [100, 101, ...Array.from({ length: 70 }, () => 0), 140]));
    assert.deepEqual(await ask('increase', 3 * dayMs, 4 * dayMs), [39]);
  });

  it('counts a daily counter, the starts of a switch, and the last digits of a long integer', async () => {
    const daily = await open(
      spread(
        10 * minuteMs,
        Array.from({ length: 432 }, (_, at) => (at % 144) + 1),
      ),
    );
    assert.deepEqual(await daily.ask('increase', 0, 3 * dayMs, { every: 'day' }), [143, 144, 144]);
    const starts = await open(spread(minuteMs, [false, true, false, true, false, true]));
    assert.deepEqual(await starts.ask('increase', 0, 6 * minuteMs, { every: 3 * minuteMs }), [1, 2]);
    const long = await open(
      spread(
        minuteMs,
        [0n, 3n, 2n, 5n].map((step) => 2n ** 63n + step),
      ),
    );
    assert.deepEqual(await long.ask('increase', 0, hourMs), [5]);
  });

  it('needs no raw readings if it only rises, and otherwise only those of a few hours', async () => {
    const values = Array.from({ length: 1440 }, (_, at) => 5000 + at);
    const steady = await open(spread(5 * minuteMs, values));
    assert.deepEqual(await steady.ask('increase', dayMs, 4 * dayMs), [864]);
    assert.deepEqual(steady.store.counts, { summaries: 3, points: 0 });
    const faulty = await open(spread(5 * minuteMs, values.with(700, 0)));
    assert.deepEqual(await faulty.ask('increase', dayMs, 4 * dayMs), [864]);
    assert.ok(faulty.store.counts.points <= 6 * 12);
  });

  it('and the integral match those of the raw readings, for random meters and splits @slow', async () => {
    for (let seed = 0; seed < 60; seed += 1) {
      const random = new SeededRandom(seed);
      const samples = drawMeter(random, 3 * dayMs);
      const { ask } = await open(samples);
      const cuts = [0, random.below(3 * dayMs), random.below(72) * hourMs, random.below(3 * dayMs), 3 * dayMs].toSorted(
        (one, other) => one - other,
      );
      for (const [at, toMs] of cuts.slice(1).entries()) {
        const expected = calculateRange(samples, cuts[at] ?? 0, toMs);
        for (const name of ['increase', 'integral'] as const) {
          const values = await ask(name, cuts[at] ?? 0, toMs, {
            every: [undefined, dayMs, 47 * minuteMs][seed % 3],
            dueNotes: name === 'increase' ? listDueNotes([samples], cuts[at] ?? 0, toMs) : [],
          });
          const sum = values?.reduce<number>((all, value) => all + Number(value), 0) ?? 0;
          assert.ok(
            Math.abs(sum - expected[name]) < 1e-3,
            `seed ${seed}, part ${at}: ${name} is ${sum}, not ${expected[name]}`,
          );
        }
      }
    }
  });
});

describe('aggregates over time', () => {
  const heater: Readings = [
    [-hourMs, 0],
    [10 * minuteMs, 4500],
    [10 * minuteMs + 40_000, 0],
    [2.5 * hourMs, 1000],
  ];

  it('weight each reading by the time until the next one', async () => {
    const { ask } = await open(heater);
    assert.deepEqual(await ask('mean', 0, hourMs), [2250]);
    assert.deepEqual(await ask('timeMean', -2 * hourMs, 4 * hourMs, { every: hourMs }), [null, 0, 50, 0, 500, 1000]);
    assert.deepEqual(await ask('integral', 0, 4 * hourMs), [1550]);
    assert.deepEqual(await ask('hoursInState', 0, 4 * hourMs), [1.511111]);
  });

  it('include a series without a reading in the range, and carry its value until now or for 64 days', async () => {
    const { ask } = await open(heater);
    assert.deepEqual(await ask('integral', 40 * dayMs, 41 * dayMs), [24_000]);
    assert.deepEqual(
      await ask('hoursInState', 3 * hourMs, 5 * hourMs, { every: hourMs, nowMs: startMs + 3.5 * hourMs - 1 }),
      [0.5, null],
    );
    assert.deepEqual(await ask('hoursInState', 2 * hourMs, 99 * dayMs), [64 * 24]);
  });

  it('count the hours of a named state, and no number while the value is a string', async () => {
    const { ask } = await open(spread(15 * minuteMs, ['idle', 'run', 'run', 2, 'run', 4, 'idle']));
    assert.deepEqual(await ask('hoursInState', 0, 2 * hourMs, { state: 'run' }), [0.75]);
    assert.deepEqual(await ask('hoursInState', 0, 2 * hourMs, { state: '2' }), [0.25]);
    assert.deepEqual(await ask('timeMean', 0, 2 * hourMs), [3]);
  });

  it('add the last values of a group, including those of silent devices', async () => {
    const { ask } = await open([[-dayMs, 5]], spread(30 * minuteMs, [1, 2, 3, 4, 10]));
    assert.deepEqual(await ask('sumOfLast', 0, 3 * hourMs, { every: hourMs }), [7, 9, 15]);
  });
});

describe('percentiles', () => {
  it('are interpolated between the readings of all devices of a group', async () => {
    const { ask } = await open(spread(minuteMs, [7, 1, 'off', 100, 3]), spread(minuteMs, [5, 5, 5, 9]));
    assert.deepEqual([await ask('median', 0, hourMs), await ask('p90', 0, hourMs)], [[5], [36.3]]);
    assert.deepEqual(await ask('median', 2 * minuteMs, 6 * minuteMs, { every: 2 * minuteMs }), [9, 3]);
  });
});

describe('a query that needs too many raw readings', () => {
  /** Each summary stands for a million times its readings. */
  class LargeStore extends NaiveStore {
    override async *summarize(query: StoreQuery): ReturnType<NaiveStore['summarize']> {
      const enlarge = (one: Summary): Summary => ({
        ...one,
        count: one.count * 1e6,
        numbers: one.numbers * 1e6,
        sum: one.sum * 1e6,
      });
      for await (const items of super.summarize(query)) {
        yield items.map((item) => ({ ...item, summaries: item.summaries.map(enlarge) }));
      }
    }
  }

  it('returns an estimate with a note, and rejects percentiles', async () => {
    const store = new LargeStore();
    await store.write(
      [100, 101, 0, 103, 104, 105].map((x, at) => ({ device: 'a/1', timeMs: startMs + at, properties: { x } })),
    );
    const question = { devices: ['a/1'], fromMs: startMs, toMs: startMs + hourMs, nowMs: startMs + hourMs };
    const { series, notes } = await askStore(store, { ...question, aggregates: ['increase'] });
    assert.deepEqual(series[0]?.values.increase, [5]);
    assert.match(notes.join(), /^the question needs too many single readings.*shorter range$/);
    await assert.rejects(askStore(store, { ...question, aggregates: ['p95'] }), { code: 'too-large' });
  });
});

describe('a gap at the start of a range', () => {
  it('is filled as in a range that begins earlier', async () => {
    const { ask } = await open(
      [
        [-5 * hourMs, 20],
        [-4.5 * hourMs, 40],
        [2.5 * hourMs, 100],
      ],
      [[-9 * hourMs, 1]],
    );
    for (const fill of ['previous', 'linear'] as const) {
      for (const aggregate of ['last', 'mean', 'min'] as const) {
        const long = await ask(aggregate, -dayMs, 4 * hourMs, { every: hourMs, fill });
        assert.deepEqual(await ask(aggregate, 0, 4 * hourMs, { every: hourMs, fill }), long?.slice(-4));
      }
    }
    assert.deepEqual(await ask('last', 0, 4 * hourMs, { every: hourMs, fill: 'previous' }), [40, 40, 100, 100]);
    assert.deepEqual(await ask('last', 0, 2 * hourMs, { every: hourMs, fill: 'previous' }), [40, 40]);
    assert.equal(await ask('last', 0, 2 * hourMs, { every: hourMs }), undefined);
  });
});

describe('a query with more summaries than a node holds in memory', () => {
  it('reads the devices in batches, and counts each once', async () => {
    const { ask, store } = await open(...Array.from({ length: 5 }, () => spread(1, [1, 3])));
    const values = await ask('increase', 0, 25_000, { every: 1, nowMs: startMs + 25_000 });
    assert.deepEqual(values?.slice(0, 3), [0, 10, null]);
    assert.ok(store.counts.summaries > 3);
  });
});

describe('hours whose readings have expired', () => {
  async function askHours(store: NaiveStore, fromHour: number, toHour: number, every?: number): Promise<number> {
    const range = { fromMs: startMs + fromHour * hourMs, toMs: startMs + toHour * hourMs, nowMs: startMs + 9 * dayMs };
    const question = { devices: ['a/0'], ...range, every, keepMs: dayMs };
    const { series } = await askStore(store, { ...question, aggregates: ['increase'] });
    return series[0]?.values.increase?.reduce<number>((sum, value) => sum + Number(value), 0) ?? 0;
  }

  it('yield increases whose parts add up to the whole, for random meters and splits @slow', async () => {
    for (let seed = 0; seed < 60; seed += 1) {
      const random = new SeededRandom(seed);
      const { store } = await open(drawMeter(random, 3 * dayMs));
      const [one, other] = [1 + random.below(35), 36 + random.below(35)];
      const whole = await askHours(store, 0, 72);
      const parts = [
        await askHours(store, 0, one),
        await askHours(store, one, other),
        await askHours(store, other, 72),
      ];
      for (const sum of [parts.reduce((all, part) => all + part), await askHours(store, 0, 72, hourMs)]) {
        assert.ok(Math.abs(sum - whole) < 1e-3, `seed ${seed}: the parts give ${sum}, and the whole ${whole}`);
      }
    }
  });

  it('count the peak before a meter reset, even after a very small step', async () => {
    const { store } = await open(spread(20 * minuteMs, [50, 50, 50.0625, 51, 55, 2, 3, 4, 5]));
    assert.equal(await askHours(store, 0, 3), 10);
  });

  it('do not count several spikes, wherever they are in their hour', async () => {
    for (let first = 12; first < 18; first += 1) {
      for (let second = first + 2; second < 24; second += 1) {
        const values = Array.from({ length: 48 }, (_, at) => (20_000 + at) * (at === first || at === second ? 50 : 1));
        const { store } = await open(spread(10 * minuteMs, values));
        assert.equal(await askHours(store, 0, 8), 47, `spikes ${first} and ${second}`);
      }
    }
  });

  it('do not count the total of a slow meter that dips and is replaced within one hour', async () => {
    const { store } = await open(
      spread(10 * minuteMs, [5000, 5001, 5002, 5003, 5004, 5005, 5006, 5005, 5007, 1, 2, 3]),
    );
    const range = { fromMs: startMs, toMs: startMs + dayMs, nowMs: startMs + 9 * dayMs, keepMs: dayMs };
    const { series } = await askStore(store, { devices: ['a/0'], ...range, aggregates: ['increase'] });
    assert.deepEqual([series[0]?.values.increase, store.counts.points], [[10], 0]);
  });

  it('yield the consumption of a meter although their stored increase counts each drop, and mark estimates', async () => {
    const keepMs = 2 * dayMs;
    const history = await new LoneHistory({ keepMs, keepSummariesMs: 100 * dayMs }).start();
    const { 'a reading that is too high': _, ...faults } = meters;
    const all = { ...faults, wraps: [1, 9, 2, 8, 3], power: [10, 20, 30, 40, 0] };
    await history.write(
      ...Object.entries(all).flatMap(([name, values]) =>
        values.map((value, at) => ({
          device: 'a/1',
          timeMs: history.todayMs + at * 6 * minuteMs,
          properties: { [name]: value },
        })),
      ),
    );
    history.setDay(10);
    await history.compact();
    assert.deepEqual(await history.points(['a/1']), []);
    const range = { fromMs: history.todayMs, toMs: history.todayMs + dayMs, nowMs: history.todayMs + 10 * dayMs };
    const aggregates = ['increase', 'integral', 'median'] as const;
    const { series, notes } = await history.cluster.settle(
      askStore(history.store, { devices: ['a/1'], ...range, keepMs, aggregates }),
    );
    const read = (name: string, aggregate: HistoryAggregate): unknown =>
      series.find(({ property }) => property === name)?.values[aggregate]?.map(round);
    for (const name of Object.keys(faults)) assert.deepEqual(read(name, 'increase'), [0.3], name);
    assert.deepEqual(
      [read('wraps', 'increase'), read('power', 'integral'), read('power', 'median')],
      [[19], [10], [null]],
    );
    assert.match(notes.join(), /keeps single readings for 2d.*estimates/);
  });
});
