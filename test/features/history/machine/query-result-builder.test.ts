import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { finishNow } from '../../../../src/base/time/slices.ts';
import type { HistoryAggregate, HistoryValue } from '../../../../src/features/history/api.ts';
import { ColumnsBuilder, sliceColumns } from '../../../../src/features/history/blocks/columns.ts';
import { DeviceSummarizer, hoursSuffice } from '../../../../src/features/history/blocks/device-summarizer.ts';
import { encodeHours } from '../blocks/whole-hours.ts';
import {
  decodeReadings,
  encodeReadings,
  mergeReadings,
} from '../../../../src/features/history/blocks/reading-block.ts';
import type { DeviceSummaries, StoreQuery } from '../../../../src/features/history/history-store.ts';
import { QueryResultBuilder } from '../../../../src/features/history/machine/query-result-builder.ts';
import type { HistoryFill } from '../../../../src/features/history/api/history-data.ts';
import { hourMs, listPeriods, type PeriodPlan } from '../../../../src/features/history/machine/periods.ts';
import { checkResultCost, checkScanCost } from '../../../../src/features/history/machine/query-cost.ts';
import { meterStep, startSummary } from '../../../../src/features/history/machine/summary.ts';
import { fuzzRuns } from '../../../fuzz-runs.ts';

interface Reading {
  readonly device: string;
  readonly property: string;
  readonly timeMs: number;
  readonly value: HistoryValue;
}

const dayMs = 24 * hourMs;
const devices = ['p/a', 'p/b', 'p/c'];
const allAggregates: HistoryAggregate[] = ['min', 'max', 'sum', 'mean', 'count', 'first', 'last'];

/** Four days in which Europe changes its clocks, and a month and a week begin. */
const baseMs = Date.UTC(2024, 2, 29);
const anyTime = fc
  .tuple(fc.oneof(fc.nat(95), fc.integer({ min: 69, max: 72 })), fc.constantFrom(0, 0, 1, 1_800_000, hourMs - 1))
  .map(([hour, restMs]) => baseMs + hour * hourMs + restMs);

const anyValue = fc.oneof(
  { weight: 4, arbitrary: fc.integer({ min: -500, max: 5000 }).map((digits) => digits / 100) },
  fc.nat(100).map((number) => number / 7),
  fc.nat(100).map(BigInt),
  fc.boolean(),
  fc.constantFrom('on', 'off'),
);

const anyCase = fc.record({
  readings: fc.array(
    fc.record({
      device: fc.constantFrom(...devices),
      property: fc.constantFrom('x', 'y'),
      timeMs: anyTime,
      value: anyValue,
    }),
    { maxLength: 120, size: 'max' },
  ),
  ends: fc.oneof(fc.tuple(anyTime, anyTime), fc.constant([baseMs, baseMs + 4 * dayMs])),
  every: fc.constantFrom<PeriodPlan['every']>(undefined, 'day', 'week', 'month', hourMs, 1.5 * hourMs, 6 * hourMs),
  zone: fc.constantFrom('UTC', 'Europe/Berlin', 'Asia/Kolkata'),
  aggregates: fc.subarray(allAggregates, { minLength: 1 }),
  isGrouped: fc.boolean(),
});

/** Stores the readings in two blocks that are merged, and reads hours where they suffice. `takes` says after which days a part leaves. */
function summarize(
  device: string,
  readings: readonly Reading[],
  query: StoreQuery,
  takes: readonly boolean[],
): DeviceSummaries[] {
  const own = readings.filter((reading) => reading.device === device);
  const blocks = [own.slice(0, own.length >> 1), own.slice(own.length >> 1)].map((some) => {
    const builder = new ColumnsBuilder();
    for (const { timeMs, property, value } of some) builder.add(timeMs, { [property]: value });
    return encodeReadings(builder.build());
  });
  const columns = decodeReadings(mergeReadings(blocks));
  const summarizer = new DeviceSummarizer(device, query);
  const items: DeviceSummaries[] = [];
  for (let startMs = baseMs; startMs < baseMs + 4 * dayMs; startMs += dayMs) {
    const day = sliceColumns(columns, startMs, startMs + dayMs);
    if (hoursSuffice(query, startMs, startMs + dayMs)) finishNow(summarizer.addHours(encodeHours(day)));
    else summarizer.addReadings(day);
    if (takes[(startMs - baseMs) / dayMs] === true) items.push(...summarizer.take());
  }
  return [...items, ...summarizer.take()];
}

/** The readings are sorted by time and then by device. */
function calculate(aggregate: HistoryAggregate, inPeriod: readonly Reading[]): HistoryValue | undefined {
  if (aggregate === 'count') return inPeriod.length === 0 ? undefined : inPeriod.length;
  if (aggregate === 'first' || aggregate === 'last') return inPeriod.at(aggregate === 'first' ? 0 : -1)?.value;
  const numeric = inPeriod.filter(({ value }) => typeof value !== 'string');
  if (numeric.length === 0) return undefined;
  const numbers = numeric.map(({ value }) => Number(value));
  if (aggregate === 'min' || aggregate === 'max') return Math[aggregate](...numbers);
  return numbers.reduce((sum, number) => sum + number) / (aggregate === 'mean' ? numbers.length : 1);
}

function itemOf(values: readonly (HistoryValue | null)[], property = 'x'): DeviceSummaries {
  const periods = values.flatMap((value, at) => (value === null ? [] : [at]));
  return { device: 'p/a', property, periods, summaries: periods.map((at) => startSummary(at, values[at] ?? 0)) };
}

function filled(fill: HistoryFill, aggregate: HistoryAggregate, values: readonly (HistoryValue | null)[]): unknown {
  const builder = new QueryResultBuilder({ startsMs: [0, 10, 20, 50, 60], aggregates: [aggregate], fill });
  builder.add('all', itemOf(values));
  return [...builder.finish()][0]?.values[aggregate];
}

describe('history: query results', () => {
  it('match the aggregates of a naive calculation, with late readings, duplicates and type changes', async () => {
    await fc.assert(
      fc.property(
        anyCase,
        fc.array(fc.boolean(), { maxLength: 3 }),
        ({ readings, ends, every, zone, aggregates, isGrouped }, takes) => {
          const range = { fromMs: Math.min(...ends), toMs: Math.max(...ends) };
          const startsMs = listPeriods({ ...range, every, zone });
          const query = { ...range, devices, properties: undefined, startsMs, aggregates };
          const groupOf = (device: string): string => (isGrouped ? 'all' : device);
          const builder = new QueryResultBuilder({ startsMs, aggregates });
          for (const device of ['p/b', 'p/c', 'p/a']) {
            for (const item of summarize(device, readings, query, takes)) builder.add(groupOf(device), item);
          }
          const answer = [...builder.finish()];

          const kept = [
            ...new Map(readings.map((one) => [`${one.device} ${one.property} ${one.timeMs}`, one])).values(),
          ]
            .filter(({ timeMs }) => timeMs >= range.fromMs && timeMs < range.toMs)
            .toSorted((left, right) => left.timeMs - right.timeMs || left.device.localeCompare(right.device));
          const names = new Set(kept.map(({ device, property }) => `${groupOf(device)} ${property}`));
          assert.deepEqual(
            answer.map(({ group, property }) => `${group} ${property}`),
            [...names].toSorted(),
          );
          for (const { group, property, values } of answer) {
            const series = kept.filter((one) => groupOf(one.device) === group && one.property === property);
            for (const [at, startMs] of startsMs.entries()) {
              const inPeriod = series.filter(
                ({ timeMs }) => timeMs >= startMs && timeMs < (startsMs[at + 1] ?? Infinity),
              );
              for (const aggregate of aggregates) {
                const expected = calculate(aggregate, inPeriod) ?? null;
                const actual = values[aggregate]?.[at];
                if (expected === null || actual === null || aggregate === 'first' || aggregate === 'last') {
                  assert.equal(actual, expected);
                } else {
                  assert.ok(
                    Math.abs(Number(actual) - Number(expected)) < 1e-9,
                    `${aggregate}: ${actual} is not ${expected}`,
                  );
                }
              }
            }
          }
        },
      ),
      fuzzRuns(60),
    );
  });

  it('keep the last digits of long integers', () => {
    const long = 2n ** 63n;
    assert.equal(meterStep(long, long + 3n), 3);
    assert.deepEqual(filled('empty', 'max', [long + 1n]), [long + 1n, null, null, null, null]);
  });

  it('fill gaps', () => {
    const values = [null, 1, null, 9, null];
    assert.deepEqual(filled('empty', 'mean', values), values);
    assert.deepEqual(filled('zero', 'mean', values), [0, 1, 0, 9, 0]);
    assert.deepEqual(filled('previous', 'mean', values), [null, 1, 1, 9, 9]);
    assert.deepEqual(filled('linear', 'mean', values), [null, 1, 3, 9, null]);
    assert.deepEqual(filled('linear', 'last', [1, null, 'off', null, 2]), [1, null, 'off', null, 2]);
    assert.deepEqual(filled('previous', 'last', [true, null, false]), [true, true, false, false, false]);
  });

  it('count nothing twice when they fill gaps', () => {
    assert.deepEqual(filled('previous', 'sum', [1, 4, null, 9, null]), [1, 4, 0, 9, 0]);
    assert.deepEqual(filled('linear', 'count', [1, null, 9]), [1, 0, 1, 0, 0]);
  });

  it('enforce their size limits, with an error that names the remedy', () => {
    checkResultCost({ periods: 1000, series: 500, aggregates: 2 });
    assert.throws(() => checkResultCost({ periods: 1000, series: 501, aggregates: 2 }), /too-large.*longer `every`/);
    assert.throws(() => checkResultCost({ periods: 1, series: 50_001, aggregates: 2 }), /too-large.*fewer devices/);
    assert.throws(() => checkScanCost({ readingBytes: 2 ** 28, hourBytes: 1 }), /too-large.*257 MiB.*full hours/);
    const builder = new QueryResultBuilder({
      startsMs: listPeriods({ fromMs: 0, toMs: 50_000, every: 1 }),
      aggregates: allAggregates,
    });
    for (const property of ['x', 'y', 'x']) builder.add('all', itemOf([1], property));
    assert.throws(() => builder.add('all', itemOf([1], 'z')), { code: 'too-large' });
  });

  it('reject more string data than a message may hold, even if it comes from filling gaps', () => {
    const finish = (toMs: number): number => {
      const startsMs = listPeriods({ fromMs: 0, toMs, every: 1 });
      const builder = new QueryResultBuilder({ startsMs, aggregates: ['last'], fill: 'previous' });
      builder.add('all', itemOf(['x'.repeat(10_000)], 'x'));
      return [...builder.finish()].length;
    };
    assert.equal(finish(1000), 1);
    assert.throws(() => finish(1001), { code: 'too-large', message: /10000000 characters.*longer `every`/ });
  });
});
