import { isSelected } from '../blocks/columns.js';
import type { StoreSelection } from '../history-store.js';
import { heldMsMax } from '../machine/held-value.js';
import { isSwitch } from '../machine/meter-counter.js';
import { hourMs } from '../machine/periods.js';
import type { SeriesNeeds } from '../machine/series-calculator.js';
import { falls, showsSteadyMeter, steadyReadings } from '../machine/steady-run.js';
import type { Summary } from '../machine/summary.js';
import type { SeriesName, SeriesSource } from './feed-series.js';

/** The summaries of one property of one device, in and around a range. Each list is in the order of time. */
export interface Series extends SeriesName {
  readonly before: Summary[];
  readonly inside: Summary[];
  readonly after: Summary[];
  /** For each summary inside, the index of its period. */
  readonly periods: number[];
}

/** By device, and then by property. */
export type SeriesTable = ReadonlyMap<string, Map<string, Series>>;

/** What is looked for beside a range. */
export interface LookPlan extends Omit<StoreSelection, 'devices'> {
  readonly needs: SeriesNeeds;
  /** How a gap at the start is filled from earlier readings, if it is. */
  readonly fill: 'previous' | 'linear' | undefined;
  /** The store has nothing outside these times. */
  readonly kept: { readonly fromMs: number; readonly toMs: number };
}

const dayMs = 24 * hourMs;
/** The search widens in these steps, so that it costs little where readings are frequent. The last one finds a yearly reading. */
const reachesMs = [3 * hourMs, dayMs, 8 * dayMs, heldMsMax, 512 * dayMs];
/** How far `previous` looks for series without a reading in the range. A device that lacks the property costs that whole time. */
const previousMs = 8 * dayMs;
/** For a meter, each step has about this many summaries, so that a wrong reading does not hide the steady ones beside it. */
const meterParts = 4;
/** The search for a steady meter ends with this many readings in summaries that fall, because each of them must be read. */
const fallingReadingsMax = 1000;
/** The same once it has a week, because each hour costs too. A daily counter with hourly readings falls in every long summary. */
const weekFallingReadingsMax = 150;
/** More names would not fit into the statement of a database. */
const namesMax = 1000;

/** The series of a name. It is created if the table lacks it. */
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
export async function lookAround(
  source: SeriesSource,
  plan: LookPlan,
  table: SeriesTable,
  side: 'before' | 'after',
): Promise<void> {
  const isBack = side === 'before';
  let [nearMs, reachedMs] = [isBack ? plan.fromMs : plan.toMs, 0];
  for (const reachMs of reachesMs) {
    // Whole hours are stored ready.
    const farMs = isBack
      ? Math.max(plan.kept.fromMs, Math.floor((plan.fromMs - reachMs) / hourMs) * hourMs)
      : Math.min(plan.kept.toMs, Math.ceil((plan.toMs + reachMs) / hourMs) * hourMs);
    const [fromMs, toMs] = isBack ? [farMs, nearMs] : [nearMs, farMs];
    if (fromMs >= toMs) return;
    const { wanting, searched, ...selection } = await listWanted(source, plan, table, { side, reachedMs });
    if (selection.devices.length === 0) return;
    const found = new Map<Series, Summary[]>();
    const startsMs = listParts(plan, fromMs, toMs);
    for await (const items of source.summarize({ ...selection, fromMs, toMs, startsMs })) {
      for (const item of items) {
        const known = table.get(item.device)?.get(item.property);
        if (known === undefined ? !searched.has(item.device) : !wanting.has(known)) continue;
        const series = openSeries(table, item);
        wanting.add(series);
        found.set(series, [...(found.get(series) ?? []), ...item.summaries]);
      }
      await source.pause();
    }
    for (const [series, summaries] of found) series[side].splice(isBack ? 0 : Infinity, 0, ...summaries);
    [nearMs, reachedMs] = [farMs, reachMs];
  }
}

/** The starts of the parts of a time. All but the first are whole hours. */
function listParts({ needs }: LookPlan, fromMs: number, toMs: number): readonly number[] {
  if (!needs.meter) return [fromMs];
  const partMs = Math.ceil((toMs - fromMs) / meterParts / hourMs) * hourMs;
  const startsMs = [fromMs];
  for (let atMs = fromMs - (fromMs % hourMs) + partMs; atMs < toMs; atMs += partMs) startsMs.push(atMs);
  return startsMs;
}

/** How far a search has come. */
interface Progress {
  readonly side: 'before' | 'after';
  readonly reachedMs: number;
}

interface Wanted extends Pick<StoreSelection, 'devices' | 'properties'> {
  readonly wanting: Set<Series>;
  /** The devices that may have series which the table lacks. */
  readonly searched: ReadonlySet<string>;
}

async function listWanted(
  source: SeriesSource,
  plan: LookPlan,
  table: SeriesTable,
  progress: Progress,
): Promise<Wanted> {
  const [wanting, searched, names] = [new Set<Series>(), new Set<string>(), new Set<string>()];
  const devices: string[] = [];
  for (const [device, byProperty] of table) {
    const { size } = wanting;
    for (const series of byProperty.values()) {
      if (!wantsMore(series, plan, progress)) continue;
      wanting.add(series);
      names.add(series.property);
    }
    if (mayHaveMore(byProperty, plan, progress)) searched.add(device);
    if (wanting.size > size || searched.has(device)) devices.push(device);
    await source.pause();
  }
  const properties = searched.size > 0 || names.size > namesMax ? plan.properties : [...names];
  return { devices, properties, wanting, searched };
}

function mayHaveMore(known: ReadonlyMap<string, Series>, plan: LookPlan, { side, reachedMs }: Progress): boolean {
  const { needs, fill, properties } = plan;
  const searchedMs = needs.held ? heldMsMax : fill === 'previous' ? previousMs : 0;
  if (side === 'after' || reachedMs >= searchedMs) return false;
  if (properties === undefined) return known.size === 0 || (needs.held && reachedMs < dayMs);
  return properties.some((path) => !known.has(path) && ![...known.keys()].some((name) => isSelected(name, [path])));
}

function wantsMore(series: Series, { needs, fill }: LookPlan, progress: Progress): boolean {
  if (needs.meter && meterWantsMore(series, progress)) return true;
  if (progress.side === 'after' || series.before.length > 0 || progress.reachedMs >= heldMsMax) return false;
  return needs.held || (fill !== undefined && series.periods[0] !== 0);
}

function meterWantsMore(series: Series, { side, reachedMs }: Progress): boolean {
  if (!needsSteadyMeter(series, side) || isTooUnsteady(series, side)) return false;
  return reachedMs < heldMsMax || countNumbers(series[side]) < 2 * steadyReadings;
}

/** Says whether the search on this side has ended at its limit of readings, while a steady meter was still needed. */
export function isTooUnsteady(series: Series, side: Progress['side']): boolean {
  const beside = series[side];
  const hasWeek = (beside.at(-1)?.lastMs ?? 0) - (beside[0]?.firstMs ?? 0) >= 7 * dayMs;
  const limit = hasWeek ? weekFallingReadingsMax : fallingReadingsMax;
  return countNumbers(beside.filter(falls)) >= limit && needsSteadyMeter(series, side);
}

function needsSteadyMeter(series: Series, side: Progress['side']): boolean {
  const inside = series.inside.filter(({ numbers }) => numbers > 0);
  const before = series.before.findLast(({ numbers }) => numbers > 0)?.lastNumber;
  if (inside.length === 0) return false;
  if (inside.every(isSwitch)) return side === 'before' && before === undefined;
  // A reading that repeats the one before counts nothing, whatever the meter has done earlier or does later.
  if (inside.every(({ min, max }) => min === before && max === before)) return false;
  return !showsSteadyMeter(series[side]);
}

function countNumbers(summaries: readonly Summary[]): number {
  return summaries.reduce((sum, { numbers }) => sum + numbers, 0);
}
