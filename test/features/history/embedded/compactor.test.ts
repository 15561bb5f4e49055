import assert from 'node:assert/strict';
import { pickRandom, SeededRandom } from '../../../../src/base/random.ts';
import type { HistoryEntry, HistoryPoint } from '../../../../src/features/history/api.ts';
import { dayMs } from '../../../../src/features/history/embedded/machine/manifest.ts';
import { fanIn } from '../../../../src/features/history/embedded/machine/plan-job.ts';
import { listPeriods } from '../../../../src/features/history/machine/periods.ts';
import { smallSizes } from '../../../testing/scenarios/history/sim-history.ts';
import { NaiveStore, entryToKey } from '../naive-store.ts';
import { collect } from '../store-contract.ts';
import { allAggregates, allKinds, allTimes, LoneHistory } from './lone-history.ts';

const seeds = Number(process.env['SCALEBUS_TEST_SEEDS'] ?? 2);
const hourMs = 3_600_000;
const devices = Array.from({ length: 20 }, (_, at) => `pump/${at}`).toSorted();

/** Days of 23, 25 and 23.5 hours. */
const clockChanges = [
  ['Europe/Berlin', '2026-03-29'],
  ['America/New_York', '2026-11-01'],
  ['Australia/Lord_Howe', '2026-10-04'],
] as const;

/** Does random things to an embedded history and to the naive store. */
class RandomLife {
  readonly history: LoneHistory;
  readonly #naive = new NaiveStore();
  readonly #random: SeededRandom;
  #day = 0;

  constructor(seed: number) {
    // The cache holds a part of the pages. With a smaller one, most of the time goes into seeking in streams.
    const sizes = { ...smallSizes, cacheBytes: 200_000, slackBytes: 0 };
    this.history = new LoneHistory({ keepMs: Infinity, keepSummariesMs: Infinity, sizes }, seed);
    this.#random = new SeededRandom(seed);
  }

  /** Has every kind of step, in a random order. So a short life lacks none. */
  async round(): Promise<void> {
    const left = Array.from({ length: 20 }, (_, at) => at);
    while (left.length > 0) await this.#step(left.splice(this.#random.below(left.length), 1)[0] ?? 0);
  }

  /** Makes so many runs of today and of a settled day that they are merged and moved. Chance takes long for that. */
  async pileUp(): Promise<void> {
    const today = (): number => this.#drawTimeOf(this.#day);
    this.history.setDay((this.#day += 1));
    // When the late readings are settled, most pages between the tables of today are dead.
    for (const late of [100, 0]) {
      await this.#write(today, 1);
      await this.#publish(today, 1);
      await this.history.compact();
      await this.#write(() => this.#drawTimeOf(this.#day - 1 - this.#random.below(4)), late);
      await this.history.compact();
    }
    const drawTime = (): number => this.#drawTimeOf(this.#day - pickRandom(this.#random, [0, 0, 2]));
    for (let run = 0; run <= fanIn; run += 1) {
      await this.#write(drawTime, 10);
      await this.#publish(drawTime, 5);
      await this.history.compact();
    }
    await this.compare();
  }

  async #step(choice: number): Promise<void> {
    const { history } = this;
    if (choice < 12) await this.#write();
    else if (choice < 15) await this.#publish();
    else if (choice === 15) await this.#remove();
    else if (choice === 16) await history.restart();
    else if (choice === 17) history.setDay((this.#day += 1));
    else if (choice === 18) await history.compact();
    else await this.compare();
  }

  async compare(): Promise<void> {
    const { history } = this;
    const random = this.#random;
    const some = devices.filter(() => random.below(3) > 0);
    const fromMs = history.todayMs - random.below(12 * 24) * hourMs - pickRandom(random, [0, 0, 12_345]);
    const everyMs = pickRandom(random, [hourMs, dayMs, 7 * dayMs, 5_000_000]);
    const range = random.below(4) === 0 ? allTimes : { fromMs, toMs: fromMs + (1 + random.below(20 * 24)) * hourMs };
    const startsMs = Array.from({ length: 40 }, (_, at) => range.fromMs + at * everyMs).filter(
      (atMs) => atMs < range.toMs,
    );
    const selection = { devices: some, ...range, properties: undefined };
    assert.deepEqual(await history.points(some, range), await collect(this.#naive.readPoints(selection)));
    const summaries = await collect(this.#naive.summarize({ ...selection, startsMs, aggregates: allAggregates }));
    assert.deepEqual(await history.summaries(some, range, startsMs), summaries.toSorted(bySeries));
    await this.#compareLocalDays(some);
    assert.deepEqual(await history.devices(), await collect(this.#naive.listDevices(undefined)));
    for (const wanted of [undefined, some.slice(0, 5), devices.slice(1)]) {
      const expected = await collect(
        this.#naive.readEntries({ devices: wanted, ...range, kinds: allKinds, name: undefined }),
      );
      const ordered = expected.toSorted(
        (one, other) => one.timeMs - other.timeMs || compareTexts(one.device, other.device),
      );
      assert.deepEqual((await history.entries(wanted, range)).map(entryToKey), ordered.map(entryToKey));
    }
  }

  /** The days around a real change of the clocks are moved by whole days, to where the readings are. */
  async #compareLocalDays(some: readonly string[]): Promise<void> {
    const [zone, date] = pickRandom(this.#random, clockChanges);
    const changeMs = Date.parse(date);
    const shiftMs = this.history.todayMs + (this.#day - this.#random.below(4)) * dayMs - changeMs;
    const days = listPeriods({ fromMs: changeMs - 6 * dayMs, toMs: changeMs + 4 * dayMs, every: 'day', zone });
    assert.ok(days.some((atMs) => (atMs - (days[0] ?? 0)) % dayMs !== 0));
    const startsMs = days.map((atMs) => atMs + shiftMs);
    const range = { fromMs: Math.min(...startsMs), toMs: Math.max(...startsMs) + hourMs };
    const question = { devices: some, ...range, properties: undefined, startsMs, aggregates: allAggregates };
    const expected = await collect(this.#naive.summarize(question));
    assert.deepEqual(await this.history.summaries(some, range, startsMs), expected.toSorted(bySeries));
  }

  /** Mostly today, else late, and seldom from a wild clock. Times are coarse, so that readings replace each other. */
  #drawTime(): number {
    const random = this.#random;
    const kind = random.below(20);
    const wildDay = pickRandom(random, [-20_000, -900, -400, 40, 9000]) + random.below(3);
    const day = kind === 0 ? wildDay : this.#day - (kind < 10 ? random.below(12) : 0);
    return this.#drawTimeOf(day);
  }

  #drawTimeOf(day: number): number {
    return this.history.todayMs + day * dayMs + this.#random.below(48) * 1_800_000;
  }

  async #write(drawTime = () => this.#drawTime(), length = 1 + this.#random.below(30)): Promise<void> {
    const random = this.#random;
    const points = Array.from({ length }, (): HistoryPoint => {
      const properties = { [pickRandom(random, ['a', 'b'])]: random.below(100), c: random.below(9) };
      return { device: pickRandom(random, devices), timeMs: drawTime(), properties };
    });
    await this.#naive.write(points);
    await this.history.write(...points);
  }

  async #publish(drawTime = () => this.#drawTime(), length = 15): Promise<void> {
    for (let count = 0; count < length; count += 1) {
      const [device, timeMs, value] = [pickRandom(this.#random, devices), drawTime(), this.#random.below(2)];
      const entry: HistoryEntry = { device, timeMs, kind: 'event', name: 'door', value };
      this.#naive.addEntries([entry]);
      void this.history.node.bus.publish(`/device/${device}/message/event/door`, { data: value, timeMs });
    }
    await this.history.cluster.pass(200);
  }

  async #remove(): Promise<void> {
    const device = pickRandom(this.#random, devices);
    await this.#naive.remove(device);
    await this.history.cluster.settle(this.history.store.remove(device));
  }
}

function compareTexts(one: string, other: string): number {
  return one < other ? -1 : Number(one > other);
}

function bySeries(one: { device: string; property: string }, other: { device: string; property: string }): number {
  return compareTexts(one.device, other.device) || compareTexts(one.property, other.property);
}

describe('the compaction of an embedded history', () => {
  for (let seed = 1; seed <= seeds; seed += 1) {
    it(`matches the naive store under late data, clock jumps, wrong clocks, removals and kills (seed ${seed}) @slow`, async () => {
      const life = new RandomLife(seed);
      await life.history.start();
      await life.round();
      await life.pileUp();
      await life.round();
      await life.compare();
      await life.history.compact();
      await life.compare();
      assert.equal(life.history.counts.of('failures_total'), 0);
    }).timeout(120_000);
  }
});
