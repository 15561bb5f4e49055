/**
 * Loads the Totals section of a site's page in the console. A *site* is the set of devices that share a label value,
 * such as `site=north`. A *total* aggregates the stored readings of one property over the site's devices of one
 * product, such as their mean temperature or the energy that they used. If a rule publishes totals for the site under a
 * device name of its own, that device is queried too.
 */
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { refToName } from '../../../src/features/devices/directory/device-name.ts';
import type { HistoryAggregate } from '../../../src/features/history/api.ts';
import { address } from '../../data/addresses.ts';
import { get, messageOf } from '../../data/api.ts';
import { joinLines, type Lines, type Span } from '../../ui/chart-lines.ts';
import { titleOf } from '../devices/model-values.ts';
import { resultToSeries, chartsMax, describeProperty, findHistory, type Series } from '../history/history-series.ts';
import { choosePeriod, findSpan, type TimeRange } from '../history/time-range.ts';
import { type ChartKind, listSums, toChartKind } from './total-kinds.ts';

/** Parameters for loading the totals of a site. */
export interface TotalsRequest extends TimeRange {
  /** The label that selects the site's devices, as `name=value`. */
  readonly label: string;
  /** Products of the site's devices. */
  readonly used: readonly string[];
  /** The device under which rules publish the site's totals. Undefined if the session may not query it. */
  readonly totalDevice: string | undefined;
  /** Kind of all charts. If undefined, it is chosen from the unit of each property. */
  readonly kind: ChartKind | undefined;
}

/** The aggregates and chart of one property, over the site's devices of one product. */
export interface Total {
  readonly key: string;
  readonly title: string;
  readonly unit: string | undefined;
  /** The aggregates over the whole time range, for the table. */
  readonly values: Readonly<Partial<Record<HistoryAggregate, number>>>;
  /**
   * How the chart combines the devices: the mean of their readings, the sum of their last values, or the increase of
   * their meters.
   */
  readonly kind: ChartKind;
  /** The period that one point of the chart covers, such as `15m`. */
  readonly every: string;
  readonly data: Lines;
}

/** The result of `loadTotals`. */
export interface Totals {
  readonly span: Span;
  readonly totals: readonly Total[];
  readonly notes: readonly string[];
  readonly hasHistory: boolean;
}

/**
 * A set of devices that is queried together: the site's devices of one product, or the device with the totals of a
 * rule.
 */
interface DeviceGroup {
  readonly title: string;
  /** A device name, used to look up the product model and the history. */
  readonly device: string;
  readonly devices: { readonly product: string; readonly label: string } | { readonly device: string };
}

const productsMax = 8;
const meanMinMax = ['mean', 'min', 'max'] as const;
const lineNames = { mean: 'Mean', min: 'Minimum', max: 'Maximum', sumOfLast: 'Sum', increase: 'Increase' } as const;

/**
 * Queries the history separately for each product, because a property name can have different units in different
 * products. An error becomes a note, so that one product cannot break the others.
 */
export async function loadTotals(request: TotalsRequest, products: readonly ProductModel[]): Promise<Totals> {
  const { label, used: productNames, totalDevice } = request;
  const histories = await get(address('readings/histories'));
  const nowMs = Date.now();
  const span = findSpan(request, nowMs) ?? { fromMs: nowMs, toMs: nowMs };
  const groups = productNames.slice(0, productsMax).map((product): DeviceGroup => ({
    title: titleOf(
      product,
      products.find(({ name }) => name === product),
    ),
    device: refToName({ product, id: '*' }),
    devices: { product, label },
  }));
  const notes = new Set(
    productNames.length > productsMax ? [`Only the first ${productsMax} products have totals.`] : [],
  );
  const hasHistory = groups.some(({ device }) => findHistory(histories, device) !== undefined);
  if (totalDevice !== undefined) {
    groups.unshift({ title: totalDevice, device: totalDevice, devices: { device: totalDevice } });
  }
  const totals: Total[] = [];
  for (const group of groups) {
    const history = findHistory(histories, group.device);
    if (history === undefined) {
      if (hasHistory && group.device !== totalDevice) notes.add(`No history records ${group.title}.`);
      continue;
    }
    try {
      totals.push(
        ...(await loadGroupTotals(
          group,
          { ...request, periods: choosePeriods(span, nowMs - history.keepMs) },
          products,
          notes,
        )),
      );
    } catch (error) {
      notes.add(`${group.title}: ${messageOf(error)}`);
    }
  }
  return { span, totals, notes: [...notes], hasHistory };
}

/**
 * Chooses the period, the time that one point covers, for each kind of chart. `increase` shows how far the meters have
 * advanced in each period. It gets periods about ten times as long, because a meter may report less than once per
 * normal period. Before `hourlyOnlyBeforeMs`, the history has only hourly summaries.
 */
function choosePeriods({ fromMs, toMs }: Span, hourlyOnlyBeforeMs: number): Readonly<Record<ChartKind, string>> {
  const every = choosePeriod({ fromMs, toMs }, hourlyOnlyBeforeMs);
  const increase = choosePeriod({ fromMs, toMs: fromMs + 10 * (toMs - fromMs) }, hourlyOnlyBeforeMs);
  return { mean: every, sumOfLast: every, increase };
}

/** Rounds a value for display, because a mean has more digits than any device measured. */
function round(value: number): number {
  return Number(Math.abs(value) < 1 ? value.toPrecision(3) : value.toFixed(2));
}

/**
 * Loads the totals of one group of devices. A query without a period (`every`) returns one value for the whole range,
 * for the table. A query with one returns the points of a chart. Warnings are added to `notes`.
 */
async function loadGroupTotals(
  { title, device, devices }: DeviceGroup,
  { from, to, periods, kind: requestedKind }: TotalsRequest & { readonly periods: Readonly<Record<ChartKind, string>> },
  products: readonly ProductModel[],
  notes: Set<string>,
): Promise<readonly Total[]> {
  const query = async (aggregate: readonly HistoryAggregate[], extraQuery: object): Promise<readonly Series[]> => {
    const result = await get(address('readings/query', { ...devices, from, to, by: 'all', aggregate, ...extraQuery }));
    for (const note of result.notes ?? []) notes.add(note);
    return aggregate.flatMap((one) => resultToSeries(result, one));
  };
  const wholeRangeSeries = [...(await query(meanMinMax, {}))];
  const paths = [...new Set(wholeRangeSeries.map(({ property }) => property))];
  if (paths.length > chartsMax) notes.add(`${title}: only ${chartsMax} of ${paths.length} properties are shown.`);
  const properties = paths.slice(0, chartsMax).map((property) => {
    const { title: propertyTitle, unit } = describeProperty(products, { device, property });
    const kind = requestedKind ?? toChartKind(unit);
    return { title: propertyTitle, unit, property, kind, sums: [...listSums(unit), kind] };
  });
  const chartSeries: Series[] = [];
  for (const kind of ['mean', 'sumOfLast', 'increase'] as const) {
    const summedProperties = properties
      .filter(({ sums: tableAggregates }) => tableAggregates.includes(kind))
      .map(({ property }) => property);
    const chartedProperties = properties.filter((one) => one.kind === kind).map(({ property }) => property);
    if (kind !== 'mean' && summedProperties.length > 0) {
      wholeRangeSeries.push(...(await query([kind], { property: summedProperties })));
    }
    // For a single device, draw only the mean, without minimum and maximum.
    const lines = kind === 'mean' && 'product' in devices ? meanMinMax : [kind];
    const every = periods[kind];
    // Only calendar periods such as `day` depend on the time zone.
    const zone = /^\d/.test(every) ? '' : Intl.DateTimeFormat().resolvedOptions().timeZone;
    if (chartedProperties.length > 0) {
      chartSeries.push(...(await query(lines, { property: chartedProperties, every, zone })));
    }
  }
  return properties.map(({ property, unit, kind, title: propertyTitle }) => {
    const isOfProperty = (one: Series): boolean => one.property === property;
    const values = Object.fromEntries(
      wholeRangeSeries
        .filter(isOfProperty)
        .map(({ aggregate, points }) => [aggregate, points[0] && round(points[0][1])]),
    );
    const lines = Object.entries(lineNames).flatMap(([aggregate, name]) =>
      chartSeries
        .filter((one) => isOfProperty(one) && one.aggregate === aggregate)
        .map(({ points }) => ({ name, points: points.map(([ms, value]) => [ms, round(value)] as const) })),
    );
    return {
      key: `${device} ${property}`,
      title: `${title} · ${propertyTitle}`,
      unit,
      values,
      kind,
      every: periods[kind],
      data: joinLines(lines),
    };
  });
}
