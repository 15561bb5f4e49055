/**
 * Searches before and after the time range of a history query for readings that affect its aggregates. There are three
 * reasons to look outside the range:
 * - A time-weighted aggregate needs the value that is in effect when the range begins, which is the last reading before
 *   it.
 * - If the first period has no reading, the fill modes `previous` and `linear` need an earlier one.
 * - A meter, which is a property that counts upwards, sometimes falls. Whether it has restarted or one reading was
 *   wrong depends on the readings around the fall. They matter up to the nearest run of `steadyReadings` readings
 *   without a fall. The meter is called *steady* there, and the search looks for such a run.
 *
 * The search does not read single readings but summaries, which are the statistics (count, extremes, first and last) of
 * consecutive readings. The `numbers` of a summary is the count of its numeric readings.
 */
import { isSelected } from '../blocks/columns.ts';
import type { StoreSelection } from '../history-store.ts';
import { heldMsMax } from '../machine/held-value.ts';
import { isBooleanSeries } from '../machine/meter-counter.ts';
import { hourMs } from '../machine/periods.ts';
import type { SeriesNeeds } from '../machine/series-calculator.ts';
import { falls, showsSteadyMeter, steadyReadings } from '../machine/steady-run.ts';
import type { Summary } from '../machine/summary.ts';
import type { SeriesName, SeriesSource } from './feed-series.ts';

/** The summaries of one property of one device, in and around a range. Each list is in time order. */
export interface Series extends SeriesName {
  readonly before: Summary[];
  readonly inside: Summary[];
  readonly after: Summary[];
  /** The period index of each summary in `inside`. */
  readonly periods: number[];
}

/** Series by device, and then by property. */
export type SeriesTable = ReadonlyMap<string, Map<string, Series>>;

/** What to search for outside a range. */
export interface SearchPlan extends Omit<StoreSelection, 'devices'> {
  /**
   * `increase` is set if the query needs the increase of a meter, and `valueOverTime` if it needs the value in effect
   * at each time.
   */
  readonly needs: SeriesNeeds;
  /** How a gap at the start is filled from earlier readings. Undefined if it is not. */
  readonly fill: 'previous' | 'linear' | undefined;
  /** The retention period of the store, which has no data outside it. */
  readonly retainedRange: { readonly fromMs: number; readonly toMs: number };
}

const dayMs = 24 * hourMs;
/**
 * Distances from the range to which the search widens step by step, so that it is cheap where readings are frequent.
 * `heldMsMax` (64 days) is the longest time for which a reading stays in effect. The last distance finds a yearly
 * reading.
 */
const distancesMs = [3 * hourMs, dayMs, 8 * dayMs, heldMsMax, 512 * dayMs];
/**
 * How far back the fill mode `previous` searches for a series that has no reading in the range. It is short, because a
 * device that does not have the property at all is searched for this whole time.
 */
const previousFillSearchMs = 8 * dayMs;
/**
 * Approximate number of summaries into which a search step is split for a meter. A summary that contains a fall cannot
 * show that the meter is steady. With a single summary, one wrong reading would therefore spoil the whole step.
 */
const meterSummariesPerStep = 4;
/**
 * Limits the search for a meter that never becomes steady. If a summary contains a fall, the query later has to fetch
 * its single readings. The search stops once such summaries have this many readings in total.
 */
const fallingReadingsMax = 1000;
/**
 * The lower limit that replaces `fallingReadingsMax` once the summaries that were found span a week, because searching
 * a long time is expensive even if it has few readings. For example, a counter that is read hourly and reset daily
 * falls in every long summary, so searching further would not help.
 */
const weekFallingReadingsMax = 150;
/** Maximum number of property names in a request. More would not fit into a database statement. */
const namesMax = 1000;

/** Returns a series of the table, and creates it if it is missing. */
export function openSeries(table: SeriesTable, { device, property }: SeriesName): Series {
  const series = table.get(device)?.get(property) ?? {
    device,
    property,
    before: [],
    inside: [],
    after: [],
    periods: [],
  };
  table.get(device)?.set(property, series);
  return series;
}

/** Adds summaries from one side of the range to the table, until each series has enough of them. */
export async function searchOutsideRange(
  source: SeriesSource,
  plan: SearchPlan,
  table: SeriesTable,
  side: 'before' | 'after',
): Promise<void> {
  // Each step reads the time between `nearMs`, where the previous step has ended, and `farMs`. `reachedMs` is the
  // distance from the range that is already covered.
  const isBack = side === 'before';
  let [nearMs, reachedMs] = [isBack ? plan.fromMs : plan.toMs, 0];
  for (const distanceMs of distancesMs) {
    // Round to whole hours, whose summaries are precomputed.
    const farMs = isBack
      ? Math.max(plan.retainedRange.fromMs, Math.floor((plan.fromMs - distanceMs) / hourMs) * hourMs)
      : Math.min(plan.retainedRange.toMs, Math.ceil((plan.toMs + distanceMs) / hourMs) * hourMs);
    const [fromMs, toMs] = isBack ? [farMs, nearMs] : [nearMs, farMs];
    if (fromMs >= toMs) return;
    const { wanting, searched, ...selection } = await listSearchTargets(source, plan, table, { side, reachedMs });
    if (selection.devices.length === 0) return;
    const found = new Map<Series, Summary[]>();
    const startsMs = splitSearchStep(plan, fromMs, toMs);
    for await (const items of source.summarize({ ...selection, fromMs, toMs, startsMs })) {
      for (const item of items) {
        const existing = table.get(item.device)?.get(item.property);
        // Keep only series that need more summaries, and new series of the devices that are scanned for them.
        if (existing === undefined ? !searched.has(item.device) : !wanting.has(existing)) continue;
        const series = openSeries(table, item);
        wanting.add(series);
        found.set(series, [...(found.get(series) ?? []), ...item.summaries]);
      }
      await source.pause();
    }
    // Keep time order: prepend when searching backwards, and append when searching forwards.
    for (const [series, summaries] of found) series[side].splice(isBack ? 0 : Infinity, 0, ...summaries);
    [nearMs, reachedMs] = [farMs, distanceMs];
  }
}

/** Splits a search step into periods, and returns their starts. All but the first are whole hours. */
function splitSearchStep({ needs }: SearchPlan, fromMs: number, toMs: number): readonly number[] {
  if (!needs.increase) return [fromMs];
  const partMs = Math.ceil((toMs - fromMs) / meterSummariesPerStep / hourMs) * hourMs;
  const startsMs = [fromMs];
  for (let atMs = fromMs - (fromMs % hourMs) + partMs; atMs < toMs; atMs += partMs) startsMs.push(atMs);
  return startsMs;
}

/** The direction of a search, and the distance that it has covered. */
interface Progress {
  readonly side: 'before' | 'after';
  readonly reachedMs: number;
}

/** What the next search step has to read. */
interface SearchTargets extends Pick<StoreSelection, 'devices' | 'properties'> {
  /** The series that need more summaries. */
  readonly wanting: Set<Series>;
  /** The devices that may have series which are not in the table yet. */
  readonly searched: ReadonlySet<string>;
}

async function listSearchTargets(
  source: SeriesSource,
  plan: SearchPlan,
  table: SeriesTable,
  progress: Progress,
): Promise<SearchTargets> {
  const [incomplete, devicesToScan, names] = [new Set<Series>(), new Set<string>(), new Set<string>()];
  const devices: string[] = [];
  for (const [device, byProperty] of table) {
    const { size } = incomplete;
    for (const series of byProperty.values()) {
      if (!needsMore(series, plan, progress)) continue;
      incomplete.add(series);
      names.add(series.property);
    }
    if (mayHaveMoreSeries(byProperty, plan, progress)) devicesToScan.add(device);
    if (incomplete.size > size || devicesToScan.has(device)) devices.push(device);
    await source.pause();
  }
  const properties = devicesToScan.size > 0 || names.size > namesMax ? plan.properties : [...names];
  return { devices, properties, wanting: incomplete, searched: devicesToScan };
}

/**
 * Whether to scan a device for properties that have no reading in the range, but an earlier value that is still in
 * effect.
 */
function mayHaveMoreSeries(
  foundSeries: ReadonlyMap<string, Series>,
  plan: SearchPlan,
  { side, reachedMs }: Progress,
): boolean {
  const { needs, fill, properties } = plan;
  const distanceMaxMs = needs.valueOverTime ? heldMsMax : fill === 'previous' ? previousFillSearchMs : 0;
  if (side === 'after' || reachedMs >= distanceMaxMs) return false;
  // If the query names no properties, there is no way to know whether a device has more of them. A device for which no
  // series is known is searched for the whole distance. One that already has a series is searched for one day at most,
  // and only if the query needs the values in effect.
  if (properties === undefined) return foundSeries.size === 0 || (needs.valueOverTime && reachedMs < dayMs);
  return properties.some(
    (path) => !foundSeries.has(path) && ![...foundSeries.keys()].some((name) => isSelected(name, [path])),
  );
}

/**
 * Whether a series needs another search step: for a steady meter, or for an earlier value because it has none yet. A
 * gap is filled only if the first period (index 0) is empty.
 */
function needsMore(series: Series, { needs, fill }: SearchPlan, progress: Progress): boolean {
  if (needs.increase && meterNeedsMore(series, progress)) return true;
  if (progress.side === 'after' || series.before.length > 0 || progress.reachedMs >= heldMsMax) return false;
  return needs.valueOverTime || (fill !== undefined && series.periods[0] !== 0);
}

function meterNeedsMore(series: Series, { side, reachedMs }: Progress): boolean {
  if (!needsSteadyMeter(series, side) || isTooUnsteady(series, side)) return false;
  // Beyond `heldMsMax`, the search continues only for a meter that is read so rarely that few readings were found.
  return reachedMs < heldMsMax || countNumbers(series[side]) < 2 * steadyReadings;
}

/** Whether the search on this side has hit its limit of readings without finding a steady meter. */
export function isTooUnsteady(series: Series, side: Progress['side']): boolean {
  const outside = series[side];
  const hasWeek = (outside.at(-1)?.lastMs ?? 0) - (outside[0]?.firstMs ?? 0) >= 7 * dayMs;
  const limit = hasWeek ? weekFallingReadingsMax : fallingReadingsMax;
  return countNumbers(outside.filter(falls)) >= limit && needsSteadyMeter(series, side);
}

/** Whether the increase in the range can still depend on readings further out on this side. */
function needsSteadyMeter(series: Series, side: Progress['side']): boolean {
  const inside = series.inside.filter(({ numbers }) => numbers > 0);
  const before = series.before.findLast(({ numbers }) => numbers > 0)?.lastNumber;
  if (inside.length === 0) return false;
  // If the property is a boolean, only the last reading before the range matters.
  if (inside.every(isBooleanSeries)) return side === 'before' && before === undefined;
  // If all readings in the range equal the last one before it, the increase is 0, whatever the meter does further out.
  if (inside.every(({ min, max }) => min === before && max === before)) return false;
  return !showsSteadyMeter(series[side]);
}

function countNumbers(summaries: readonly Summary[]): number {
  return summaries.reduce((sum, { numbers }) => sum + numbers, 0);
}
