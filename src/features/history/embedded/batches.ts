/**
 * Splits the query results of an embedded history into messages of bounded size. The size (weight) of an item is an
 * estimate of its number of values.
 */
import type { HistoryValue } from '../api.ts';
import type { DeviceSummaries } from '../history-store.ts';
import type { Summary } from '../machine/summary.ts';
import { cutByWeight } from '../machine/cut-by-weight.ts';

/** Maximum number of values in one batch. */
const batchValuesMax = 8192;
/** This many characters count as one value, which limits the strings of a batch to about half a million characters. */
const charactersPerValue = 64;

/** Splits items into batches that are small enough to be sent to another node as one message. */
export function toBatches<Item>(items: readonly Item[], valuesOf: (item: Item) => number): Iterable<readonly Item[]> {
  return cutByWeight(items, valuesOf, batchValuesMax);
}

/** Like `toBatches`, but also splits an item that is too large for one batch. */
export function toSummaryBatches(items: readonly DeviceSummaries[]): Iterable<readonly DeviceSummaries[]> {
  const parts = items.flatMap((item) => (weighItem(item) <= batchValuesMax ? item : [...cutItem(item)]));
  return toBatches(parts, weighItem);
}

function* cutItem({ device, property, ...item }: DeviceSummaries): Generator<DeviceSummaries, void> {
  let start = 0;
  for (const summaries of toBatches(item.summaries, weighSummary)) {
    const periods = item.periods.slice(start, start + summaries.length);
    yield { device, property, periods, summaries };
    start += summaries.length;
  }
}

function weighItem({ summaries }: DeviceSummaries): number {
  return summaries.reduce((sum, summary) => sum + weighSummary(summary), 0);
}

function weighSummary({ first, last }: Summary): number {
  return 4 + (lengthOf(first) + lengthOf(last)) / charactersPerValue;
}

function lengthOf(value: HistoryValue): number {
  return typeof value === 'string' ? value.length : 0;
}
