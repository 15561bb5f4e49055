import assert from 'node:assert/strict';
import { CancelSource } from '../../../src/base/cancel.ts';
import { pickRandom, SeededRandom } from '../../../src/base/random.ts';
import { topicSegment } from '../../../src/base/topic.ts';
import { nameToRef } from '../../../src/features/devices/api/device-names.ts';
import type { HistoryEntry, HistoryPoint, HistoryValue } from '../../../src/features/history/api.ts';
import type {
  DeviceSummaries,
  HistoryStore,
  StoreEntryQuery,
  StoreSelection,
} from '../../../src/features/history/history-store.ts';
import { HistoryIntake } from '../../../src/features/history/intake/history-intake.ts';
import type { Summary } from '../../../src/features/history/machine/summary.ts';
import { askStore } from './query-store.ts';
import { calculateRange, drawMeter, listDueNotes, type Sample } from './meter-samples.ts';
import { entryToKey, NaiveStore } from './naive-store.ts';

/** An empty history for all devices, without a tenant, that keeps at least 30 days. */
export interface StoreFixture {
  readonly store: HistoryStore;
  /** Publishes an event, and resolves when it is acknowledged like the report of a device. */
  publish(topic: string, value: unknown): Promise<void>;
  /** The wall clock of the cluster. */
  nowMs(): number;
  /** The store may say that it is not complete yet, as a database may on a busy machine. It is then asked again. */
  readonly mayLag?: boolean;
  /** Does now what the store does in the background, such as compaction. Each comparison runs before and after it. */
  compact?(): Promise<void>;
}

const cancel = new CancelSource();
const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const kinds = ['event', 'command', 'connection', 'alarm'] as const;
const aggregates = ['min', 'max', 'sum', 'mean', 'count', 'first', 'last', 'increase'] as const;
const hardTexts = [
  "'); DROP TABLE x; --",
  '"a" `b`',
  'a\\',
  '\\N\\0\\\\n',
  'a\nb\r\tc',
  'a\0b',
  ' a=b, c ',
  '%41_?$1{x:y}',
  'é温度😀',
  '\uFFFF',
  'time',
];

/** Does the same to a store and to the naive one, and compares their answers. */
class Pair {
  readonly fixture: StoreFixture;
  /** Midnight, ten days ago. */
  readonly startMs: number;
  readonly #naive = new NaiveStore();
  readonly #intake = new HistoryIntake({
    tenant: undefined,
    onDrop: (topic, _count, why) => assert.fail(`${topic}: ${why}`),
  });

  constructor(fixture: StoreFixture) {
    this.fixture = fixture;
    this.startMs = (Math.floor(fixture.nowMs() / dayMs) - 10) * dayMs;
  }

  /** The times of the points count from `startMs`. */
  async write(...given: readonly HistoryPoint[]): Promise<void> {
    const points = given.map((point) => ({ ...point, timeMs: this.startMs + point.timeMs }));
    await this.#naive.write(points);
    await this.fixture.store.write(points, cancel);
  }

  async publish(topic: string, atMs: number, fields: object): Promise<void> {
    const value = { ...fields, timeMs: this.startMs + atMs };
    const { points, entries } = this.#intake.eventToRows({ topic, value, timeMs: 0 });
    await this.#naive.write(points);
    this.#naive.addEntries(entries);
    await this.fixture.publish(topic, value);
  }

  async remove(device: string): Promise<void> {
    await this.#naive.remove(device);
    await this.fixture.store.remove(device, cancel);
  }

  async removeRange(device: string, fromMs: number, toMs: number, properties?: readonly string[]): Promise<void> {
    const range = { device, fromMs: this.startMs + fromMs, toMs: this.startMs + toMs, properties };
    await this.#naive.removeRange(range);
    await this.fixture.store.removeRange(range, cancel);
  }

  async move(device: string, target: string): Promise<void> {
    await this.#naive.move(device, target);
    await this.fixture.store.move(device, target, cancel);
  }

  /** Returns the points. */
  async compare(part: Partial<StoreSelection> = {}, startsMs = [0, hourMs, dayMs]): Promise<HistoryPoint[]> {
    const range = { fromMs: this.startMs + (part.fromMs ?? 0), toMs: this.startMs + (part.toMs ?? 10 * dayMs) };
    const names = await collect(this.#naive.listDevices(undefined));
    const selection = { devices: names, properties: undefined, ...part, ...range };
    const query = { ...selection, aggregates, startsMs: startsMs.map((atMs) => this.startMs + atMs) };
    const points = await collect(this.#naive.readPoints(selection));
    const summaries = await collect(this.#naive.summarize(query));
    await this.#twice(range, async (store) => {
      assert.deepEqual(await collect(store.listDevices(undefined, cancel)), names);
      assert.deepEqual((await collect(store.readPoints(selection, cancel))).map(toPlainPoint), points);
      assertSummaries(await collect(store.summarize(query, cancel)), summaries);
    });
    return points;
  }

  /** Returns the entries. */
  async compareEntries(part: Partial<StoreEntryQuery> = {}): Promise<HistoryEntry[]> {
    const range = { fromMs: this.startMs + (part.fromMs ?? 0), toMs: this.startMs + (part.toMs ?? 10 * dayMs) };
    const query = { devices: undefined, kinds, name: undefined, ...part, ...range };
    const expected = await collect(this.#naive.readEntries(query));
    let order: readonly string[] | undefined;
    await this.#twice(range, async (store) => {
      const entries = await collect(store.readEntries(query, cancel));
      const keys = entries.map(entryToKey);
      assert.deepEqual(keys.toSorted(), expected.map(entryToKey).toSorted());
      assert.deepEqual(
        entries.map(({ timeMs }) => timeMs),
        expected.map(({ timeMs }) => timeMs),
      );
      assert.deepEqual(keys, (order ??= keys));
    });
    return expected;
  }

  /** Asks for the whole and for each part. So the parts also add up to the whole. */
  async compareParts(meters: ReadonlyMap<string, readonly Sample[]>, cutsMs: readonly number[]): Promise<void> {
    const [firstMs = 0, lastMs = 0] = [cutsMs[0], cutsMs.at(-1)];
    const ranges = [[firstMs, lastMs], ...cutsMs.slice(1).map((toMs, index) => [cutsMs[index], toMs])];
    await this.#twice({ fromMs: this.startMs + firstMs, toMs: this.startMs + lastMs }, async (store) => {
      for (const [fromMs = 0, toMs = 0] of ranges) {
        for (const name of ['increase', 'integral'] as const) {
          const range = {
            fromMs: this.startMs + fromMs,
            toMs: this.startMs + toMs,
            nowMs: Math.floor(this.fixture.nowMs()),
          };
          const { series, notes } = await askStore(store, {
            devices: [...meters.keys()],
            ...range,
            aggregates: [name],
          });
          assert.deepEqual(
            notes.map((note) => note.split(',')[0]),
            name === 'increase' ? listDueNotes(meters.values(), fromMs, toMs) : [],
          );
          for (const [device, samples] of meters) {
            const actual = Number(series.find(({ group }) => group === device)?.values[name]?.[0] ?? 0);
            const expected = calculateRange(samples, fromMs, toMs)[name];
            assert.ok(
              Math.abs(actual - expected) < 1e-5,
              `${name} of ${device} from ${fromMs}: ${actual}, not ${expected}`,
            );
          }
        }
      }
    });
  }

  async #twice(range: { fromMs: number; toMs: number }, check: (store: HistoryStore) => Promise<void>): Promise<void> {
    const { fixture } = this;
    const askedMs = Math.floor(fixture.nowMs());
    let { completeUntilMs } = await fixture.store.catchUp(range, cancel);
    for (let tries = fixture.mayLag === true ? 20 : 0; tries > 0 && completeUntilMs < askedMs; tries -= 1) {
      ({ completeUntilMs } = await fixture.store.catchUp(range, cancel));
    }
    assert.ok(completeUntilMs >= askedMs, `the answer is complete only until ${askedMs - completeUntilMs} ms ago`);
    await check(fixture.store);
    if (fixture.compact === undefined) return;
    await fixture.compact();
    await check(fixture.store);
  }
}

const cases: Readonly<Record<string, (pair: Pair) => Promise<void>>> = {
  'has nothing at first': async (pair) => {
    assert.deepEqual(await pair.compare({ devices: ['a/1'] }), []);
    assert.deepEqual(await pair.compareEntries(), []);
  },

  'has a report when it is acknowledged, and a derived reading beside it': async (pair) => {
    await pair.publish('/device/a/1/message/property/report', 5, { properties: { t: 21.5, motor: { on: true } } });
    await pair.publish('/history/a/1', 5, { properties: { power: 7 } });
    const [point] = await pair.compare();
    assert.deepEqual(point?.properties, { t: 21.5, 'motor.on': true, power: 7 });
  },

  'has each derived reading of a burst that brings no times': async ({ fixture }) => {
    const numbers = Array.from({ length: 50 }, (_, n) => n);
    await Promise.all(numbers.map((n) => fixture.publish('/history/a/1', { properties: { n } })));
    const range = { fromMs: Math.floor(fixture.nowMs()) - hourMs, toMs: Math.floor(fixture.nowMs()) + hourMs };
    await fixture.store.catchUp(range, cancel);
    const points = await collect(
      fixture.store.readPoints({ devices: ['a/1'], properties: undefined, ...range }, cancel),
    );
    assert.deepEqual(
      points.map(({ properties }) => properties['n']),
      numbers,
    );
  },

  'counts a repetition once, and takes the last value also if its type is another': async (pair) => {
    await pair.write(at('a/1', 1, { x: 1, y: 1, z: 'a' }), at('a/1', 1, { x: 2 }), at('a/1', 2, { x: 3 }));
    await pair.compare();
    await pair.write(at('a/1', 1, { y: 'off', z: 4 }), at('a/1', 2, { x: 3 }));
    await pair.write(at('a/1', 2, { x: false }));
    assert.deepEqual(
      (await pair.compare()).map(({ properties }) => properties),
      [{ x: 2, y: 'off', z: 4 }, { x: false }],
    );
  },

  'includes the start of a range and of a period, and not their end': async (pair) => {
    const times = [0, 1, hourMs - 1, hourMs, hourMs + 1, dayMs - 1, dayMs, dayMs + 1];
    await pair.write(...times.map((timeMs, x) => at('a/1', timeMs, { x })));
    await pair.compare();
    assert.equal((await pair.compare({ fromMs: 1, toMs: dayMs })).length, 5);
    await pair.compare({ fromMs: 1 }, [0, hourMs + 1, 23 * hourMs, 48 * hourMs]);
    await pair.compare({}, [0, dayMs, 2 * dayMs]);
  },

  'selects devices, and properties with all below them': async (pair) => {
    const properties = { m: 1, 'm.a': 2, 'm.a.b': 3, ma: 4, 'm\\.a': 5, M: 6, '%': 7 };
    await pair.write(...['a/1', 'a/10', 'a/2', 'A/1', 'ab/1', 'a/x/1'].map((device) => at(device, 1, properties)));
    const points = await pair.compare({ devices: ['a/1', 'a/3', 'ab/1'], properties: ['m'] });
    assert.deepEqual(
      points.map((point) => Object.keys(point.properties).length),
      [3, 3],
    );
    await pair.compare({ properties: ['m.a', 'm.a.b', '%', '_'] });
    assert.deepEqual(await pair.compare({ devices: [] }), []);
    assert.deepEqual(await collect(pair.fixture.store.listDevices('a', cancel)), ['a/1', 'a/10', 'a/2', 'a/x/1']);
  },

  'keeps every text as it is, in names and in values': async (pair) => {
    for (const text of hardTexts) {
      await pair.write(at(`a/${text}`, 1, { [text]: text, empty: '', long: '温'.repeat(5000) }));
      const topic = `/device/a/${topicSegment(text)}/message/event/${topicSegment(text)}`;
      await pair.publish(topic, 1, { data: { [text]: text } });
    }
    await pair.write(at('a/😀', 1, { x: 1 }));
    assert.equal((await pair.compare()).length, hardTexts.length + 1);
    assert.equal((await pair.compare({ properties: hardTexts })).length, hardTexts.length);
    for (const name of hardTexts) assert.equal((await pair.compareEntries({ devices: [`a/${name}`], name })).length, 1);
    for (const text of hardTexts.slice(0, 6)) await pair.remove(`a/${text}`);
    await pair.compare();
  },

  'keeps numbers and long integers exact': async (pair) => {
    const numbers = [0.1, -1 / 3, 5e-324, 1.2345678901234567e300, 2 ** 53 - 1, 1e21, 2.2250738585072014e-308];
    await pair.write(...numbers.map((x, index) => at('a/1', index, { [`x${index}`]: x })));
    const longs = [2n ** 60n + 1n, 2n ** 60n + 3n, 2n ** 60n + 2n, 2n ** 64n - 1n, 2n ** 64n - 2n, -(2n ** 63n)];
    await pair.write(...longs.map((x, index) => at('a/2', index, { x, meter: 2n ** 62n + BigInt(index) })));
    await pair.write(at('a/3', 1, { x: 2n ** 53n + 1n }), at('a/3', 2, { x: 2 ** 53 }), at('a/3', 3, { x: 0.5 }));
    await pair.compare();
    await pair.compare({}, [0, 3, 5]);
  },

  'counts a meter across its restarts, and across texts between its numbers': async (pair) => {
    const values = ['none', 10, 15, 'fault', 17, 2, 2, 6, true, 'end'];
    await pair.write(...values.map((x, index) => at('a/1', index * 20 * 60_000, { x, text: 'only' })));
    await pair.compare({}, [0]);
    await pair.compare({}, [0, hourMs, 2 * hourMs, 3 * hourMs]);
  },

  'gives increases and integrals whose parts add up to the whole, for random meters and cuts': async (pair) => {
    const random = new SeededRandom(11);
    const meters = new Map(['a/1', 'a/2', 'a/3', 'a/4'].map((device) => [device, drawMeter(random, 3 * dayMs)]));
    for (const [device, samples] of meters) {
      await pair.write(...samples.map(([timeMs, x]) => at(device, timeMs, { x })));
    }
    const cutsMs = [0, dayMs, 3 * dayMs, ...Array.from({ length: 3 }, () => random.below(3 * dayMs))];
    await pair.compareParts(
      meters,
      cutsMs.toSorted((one, other) => one - other),
    );
  },

  'gives the naive answers for late readings in any order': async (pair) => {
    const random = new SeededRandom(7);
    const draw = (): HistoryValue =>
      pickRandom<HistoryValue>(random, [random.below(1000) / 10, random.below(50) - 9, random.below(9), true, 'off']);
    for (let round = 0; round < 3; round += 1) {
      const points = Array.from({ length: 400 }, () =>
        at(`a/${random.below(4)}`, random.below(1300) * 600_000, {
          [`p${random.below(3)}`]: draw(),
          q: random.below(99),
        }),
      );
      await pair.write(...points);
      const everyMs = [dayMs, 5 * hourMs, 47 * 60_000][round] ?? 0;
      const startsMs = Array.from({ length: Math.ceil((10 * dayMs) / everyMs) }, (_, index) => index * everyMs);
      assert.ok((await pair.compare({ fromMs: random.below(40 * 60_000) }, startsMs)).length > 300);
    }
  },

  'has entries of all kinds by time, and a repetition once': async (pair) => {
    await pair.publish('/device/a/1/online', 1, { node: 'n1' });
    for (const data of [1, 2, 1, null]) await pair.publish('/device/a/1/message/event/door', 3, { data });
    await pair.publish('/device/a/2/message/event/door', 2, { data: 2n ** 60n });
    await pair.publish('/scalebus/history/a/1/command', dayMs, { name: 'fan', value: { input: [1], by: 'anna' } });
    await pair.publish('/scalebus/history/alarm', 3, { name: 'hot', value: { change: 'raised' } });
    assert.equal((await pair.compareEntries()).length, 7);
    assert.equal((await pair.compareEntries({ devices: ['a/1'], fromMs: 3, toMs: dayMs })).length, 3);
    assert.equal((await pair.compareEntries({ kinds: ['alarm', 'command'] })).length, 2);
    assert.equal((await pair.compareEntries({ name: 'door' })).length, 4);
    assert.deepEqual(await pair.compareEntries({ devices: [] }), []);
    await pair.compare();
  },

  'deletes a reading and a range, also a replaced one and one that has just come, and takes later readings': async (
    pair,
  ) => {
    const draw = (device: string): HistoryPoint[] =>
      Array.from({ length: 200 }, (_, n) => at(device, n * 20 * 60_000, { x: n, 'm.a': n % 7, ma: 1 }));
    await pair.write(...draw('a/1'), ...draw('a/10'));
    await pair.publish('/device/a/1/online', hourMs, { node: 'n1' });
    await pair.compare();
    await pair.write(at('a/1', hourMs, { x: 9999 }), at('a/1', hourMs + 1, { x: 5 }));
    await pair.removeRange('a/1', hourMs, hourMs + 1, ['x']);
    await pair.removeRange('a/1', 90 * 60_000, 30 * hourMs, ['m']);
    await pair.compare({}, [0, hourMs, 2 * hourMs, dayMs]);
    await pair.removeRange('a/1', 23.5 * hourMs, 2 * dayMs + 1);
    await pair.write(at('a/1', 2 * dayMs, { x: 1 }));
    assert.equal((await pair.compare()).length, 328);
    assert.equal((await pair.compareEntries()).length, 1);
  },

  'moves all of a device to another one, which keeps its own': async (pair) => {
    await pair.write(...[0, 1, dayMs, dayMs + 1].map((timeMs) => at('a/1', timeMs, { x: timeMs, on: true })));
    await pair.write(at('a/2', dayMs + 5, { x: 1 }), at('a/2', 3 * dayMs, { x: 2 }), at('a/3', 1, { x: 3 }));
    for (const id of [1, 2, 3]) await pair.publish(`/device/a/${id}/message/event/door`, id, { data: id });
    await pair.compare();
    await pair.write(at('a/1', 2, { x: 'late' }));
    await pair.move('a/1', 'a/2');
    assert.equal((await pair.compare({}, [0, dayMs, 2 * dayMs])).length, 8);
    await pair.move('a/2', 'b/2');
    await pair.write(at('a/1', 1, { y: 1 }));
    assert.equal((await pair.compare({ devices: ['a/1', 'a/2', 'b/2'] })).length, 8);
    assert.equal((await pair.compareEntries()).length, 3);
    assert.equal((await pair.compareEntries({ devices: ['b/2'] })).length, 2);
  },

  'counts no use across the mark of a replaced meter, wherever the new one begins': async (pair) => {
    const starts = [0.5, 5000, 21_000, 90_000];
    for (const start of starts) {
      const values = [21_570, 21_571, 21_572, 'meter replaced', start, start + 1, start + 2, start + 3];
      await pair.write(...values.map((x, index) => at(`a/${start}`, index * 600_000, { x })));
    }
    const { store } = pair.fixture;
    await pair.compare({ properties: ['none'] });
    const question = { devices: starts.map((start) => `a/${start}`).toSorted(), aggregates: ['increase'] as const };
    const parts = [
      [0, dayMs, 5],
      [0, 2_400_000, 2],
      [2_400_000, hourMs, 1],
      [hourMs, dayMs, 2],
    ] as const;
    for (const [fromMs, toMs, increase] of parts) {
      const range = { fromMs: pair.startMs + fromMs, toMs: pair.startMs + toMs, nowMs: pair.startMs + 9 * dayMs };
      const { series } = await askStore(store, { ...question, ...range });
      assert.deepEqual(
        series.map(({ values }) => values.increase),
        starts.map(() => [increase]),
      );
    }
  },

  'removes all of a device, also what has just come, and takes later readings': async (pair) => {
    await pair.write(at('a/1', 1, { x: 1 }), at('a/10', 1, { x: 2 }));
    await pair.compare();
    for (const device of ['a/1', 'a/10']) {
      await pair.publish(`/device/a/${nameToRef(device).id}/offline`, 2, { reason: 'lost' });
      await pair.publish(`/history/${device}`, 2, { properties: { x: 3 } });
    }
    await pair.remove('a/1');
    assert.equal((await pair.compare({ devices: ['a/1', 'a/10'] })).length, 2);
    assert.equal((await pair.compareEntries()).length, 1);
    await pair.write(at('a/1', 1, { y: 4 }));
    assert.equal((await pair.compare()).length, 3);
  },
};

/** What every `HistoryStore` MUST do. `withStore` makes a fixture, runs the check with it, and stops it. */
export function describeHistoryStore(
  name: string,
  withStore: (check: (fixture: StoreFixture) => Promise<void>) => Promise<void>,
): void {
  describe(`${name} as a store of history`, () => {
    for (const [title, check] of Object.entries(cases)) {
      it(title, () => withStore((fixture) => check(new Pair(fixture))));
    }
  });
}

/** All items of all batches. */
export async function collect<Item>(batches: AsyncIterable<readonly Item[]>): Promise<Item[]> {
  const items: Item[] = [];
  for await (const batch of batches) items.push(...batch);
  return items;
}

function at(device: string, timeMs: number, properties: HistoryPoint['properties']): HistoryPoint {
  return { device, timeMs, properties };
}

function toPlainPoint({ device, timeMs, properties }: HistoryPoint): HistoryPoint {
  return { device, timeMs, properties: { ...properties } };
}

function assertSummaries(actual: readonly DeviceSummaries[], expected: readonly DeviceSummaries[]): void {
  const [given, wanted] = [toRows(actual), toRows(expected)];
  assert.equal(actual.length, expected.length, 'the number of series');
  for (const { periods } of actual) {
    assert.deepEqual(
      periods,
      periods.toSorted((one, other) => one - other),
    );
  }
  assert.deepEqual([...given.keys()].toSorted(), [...wanted.keys()].toSorted());
  for (const [key, summary] of wanted) {
    const other = given.get(key);
    assert.deepEqual({ key, ...(other && toExactPart(other)) }, { key, ...toExactPart(summary) });
    // Stores add in different orders.
    for (const field of summary.numbers === 0 ? [] : (['sum', 'increase'] as const)) {
      const error = Math.abs((other?.[field] ?? Number.NaN) - summary[field]);
      assert.ok(
        error <= 1e-9 * Math.max(1, Math.abs(summary[field])),
        `${field} of ${key}: ${other?.[field]}, not ${summary[field]}`,
      );
    }
  }
}

function toRows(all: readonly DeviceSummaries[]): Map<string, Summary> {
  return new Map(
    all.flatMap(({ device, property, periods, summaries }) =>
      summaries.map((summary, index) => [JSON.stringify([device, property, periods[index]]), summary] as const),
    ),
  );
}

function toExactPart(summary: Summary): object {
  const { count, first, firstMs, last, lastMs, numbers, min, max, firstNumber, lastNumber } = summary;
  return { count, first, firstMs, last, lastMs, numbers, ...(numbers > 0 && { min, max, firstNumber, lastNumber }) };
}
