/**
 * Turns stored device data into the lines and charts that the console draws. The data has two sources. A *history*
 * stores the readings of devices, and computes aggregates such as the mean or maximum of each period. A *stream* is a
 * general log of events, which supplies means for the devices or times that no history covers. Both are converted to
 * `Series`, which are then grouped into charts.
 */
import { findTenant } from '../../../src/base/tenant-names.ts';
import { keyToPath } from '../../../src/base/value-paths.ts';
import type { ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import type { HistoryAggregate, HistoryAnswer, HistoryInfo } from '../../../src/features/history/api.ts';
import { compareNames } from '../../data/format.ts';
import { joinLines, type Lines } from '../../ui/chart-lines.ts';
import { unitOf } from '../devices/model-values.ts';

/** The values of one property of one device. */
export interface Series {
  readonly device: string;
  /** Path of the property, with dots between nested names, such as `motor.speed`. */
  readonly property: string;
  readonly aggregate: HistoryAggregate;
  readonly points: readonly (readonly [timeMs: number, value: number])[];
}

/** The chart of one property, with a line for each device that has the same unit for it. */
export interface PropertyChart {
  readonly key: string;
  readonly property: string;
  readonly title: string;
  readonly unit: string | undefined;
  readonly data: Lines;
}

/** Maximum number of devices in a chart. Each device needs its own colour. */
export const devicesMax = 8;

/** Maximum number of properties that are charted at the same time. */
export const chartsMax = 12;

/** Parses a comma-separated list of names from a URL parameter. */
export function splitNames(text: string): readonly string[] {
  const names = text.split(',').map((name) => name.replaceAll(/%2[C5]/g, decodeURIComponent));
  return [...new Set(names)].filter((name) => name !== '');
}

/** The inverse of `splitNames`. */
export function joinNames(names: readonly string[]): string {
  return names.map((name) => name.replaceAll(/[,%]/g, encodeURIComponent)).join(',');
}

function productOf(device: string): string {
  return device.split('/', 1)[0] ?? '';
}

/**
 * Returns the history that records a device: one that lists its product, or else one that covers all products of its
 * tenant.
 */
export function findHistory(histories: readonly HistoryInfo[], device: string): HistoryInfo | undefined {
  const product = productOf(device);
  return (
    histories.find(({ products }) => products?.includes(product)) ??
    histories.find(({ name, products }) => products === undefined && findTenant(name) === findTenant(product))
  );
}

/** Converts a value to a number, if it is numeric or boolean. Long integers arrive in JSON as strings. */
function findNumber(value: unknown): number | undefined {
  if (typeof value === 'string') return /^-?\d{16,20}$/.test(value) ? Number(value) : undefined;
  return typeof value === 'number' || typeof value === 'boolean' ? Number(value) : undefined;
}

/** Extracts the numeric series from a query result. */
export function resultToSeries(
  {
    timesMs,
    series,
  }: Pick<HistoryAnswer, 'timesMs'> & {
    readonly series: readonly {
      group: string;
      property: string;
      values: Partial<Record<HistoryAggregate, readonly unknown[]>>;
    }[];
  },
  aggregate: HistoryAggregate,
): readonly Series[] {
  return series.flatMap(({ group, property, values }) => {
    const points = timesMs.flatMap((ms, at) => {
      const value = findNumber(values[aggregate]?.[at]);
      return value === undefined ? [] : [[ms, value] as const];
    });
    // The query groups by device, so `group` is a device name.
    return points.length === 0 ? [] : [{ device: group, property, aggregate, points }];
  });
}

/** Flattens a report into values by path, as the history does. An array stays one value. */
export function toPaths(fields: object, prefix = ''): readonly (readonly [path: string, value: unknown])[] {
  return Object.entries(fields).flatMap(([name, value]: [string, unknown]) => {
    const path = prefix + keyToPath(name);
    if (value === null) return [];
    return typeof value === 'object' && !Array.isArray(value) ? toPaths(value, `${path}.`) : [[path, value] as const];
  });
}

/** Builds series from the reports that a stream returns, whose values are the means of each period. */
export function reportsToSeries(
  device: string,
  reports: readonly { readonly timeMs: number; readonly properties: object }[],
): readonly Series[] {
  const byPath = new Map<string, [number, number][]>();
  for (const { timeMs, properties } of reports) {
    for (const [path, rawValue] of toPaths(properties)) {
      const value = findNumber(rawValue);
      if (value === undefined) continue;
      if (byPath.get(path)?.push([timeMs, value]) === undefined) byPath.set(path, [[timeMs, value]]);
    }
  }
  return Array.from(byPath, ([property, points]) => ({ device, property, aggregate: 'mean', points }));
}

/**
 * Prepends the stream's points that are older than the history's series. The stream has only means, so they become a
 * separate series if the history's series has another aggregate.
 */
export function addOlderSeries(fromHistory: readonly Series[], fromStream: readonly Series[]): readonly Series[] {
  const all = [...fromHistory];
  for (const one of fromStream) {
    const at = fromHistory.findIndex(({ device, property }) => device === one.device && property === one.property);
    const historySeries = fromHistory[at];
    const points = one.points.filter(([ms]) => ms < (historySeries?.points[0]?.[0] ?? Infinity));
    if (historySeries?.aggregate === one.aggregate) {
      all[at] = { ...historySeries, points: [...points, ...historySeries.points] };
    } else if (points.length > 0) all.push({ ...one, points });
  }
  return all;
}

/** Whether `properties` selects a path. The path of an object selects everything nested in it. */
export function isSelected(path: string, properties: readonly string[]): boolean {
  return properties.some((one) => path === one || path.startsWith(`${one}.`));
}

/** Returns the title and unit of a property path, from the model of the device's product. */
export function describeProperty(
  products: readonly ProductModel[],
  { device, property }: Pick<Series, 'device' | 'property'>,
): { readonly title: string; readonly unit: string | undefined } {
  let model: Pick<ValueModel, 'fields' | 'items' | 'unit'> | undefined = {
    fields: products.find(({ name }) => name === productOf(device))?.properties ?? {},
  };
  const titles: string[] = [];
  // Splits the path at its unescaped dots. The history limits the length of a path, but a name from a stream can have
  // any length, so a very long one is not split.
  for (const part of property.length > 1000 ? [property] : (property.match(/(?:\\.|[^.\\])+/gs) ?? [property])) {
    const name = part.replaceAll(/\\(.)/gs, '$1');
    const fields: Readonly<Record<string, ValueModel>> = model?.fields ?? {};
    const fieldModel = Object.hasOwn(fields, name) ? fields[name] : undefined;
    titles.push(fieldModel?.title ?? name);
    model = fieldModel ?? model?.items;
  }
  return { title: titles.join(' · '), unit: unitOf(model) };
}

/** Returns the unit of an aggregate, given the unit of the readings. */
export function toUnit(aggregate: HistoryAggregate, readingUnit: string | undefined): string | undefined {
  if (aggregate === 'count') return undefined;
  if (aggregate === 'hoursInState') return 'h';
  return aggregate === 'integral' && readingUnit !== undefined ? `${readingUnit}·h` : readingUnit;
}

/**
 * Groups series into charts by property and unit, because different units must not share an axis. The index of a device
 * in `devices` is the colour of its line.
 */
export function seriesToCharts(
  series: readonly Series[],
  products: readonly ProductModel[],
  { devices, aggregate }: { readonly devices: readonly string[]; readonly aggregate: HistoryAggregate },
): readonly PropertyChart[] {
  const groups = new Map<string, { title: string; unit: string | undefined; chartSeries: Series[] }>();
  for (const one of series) {
    const { title, unit: measured } = describeProperty(products, one);
    const unit = toUnit(one.aggregate, measured);
    const key = `${one.property}\n${unit ?? ''}`;
    if (groups.get(key)?.chartSeries.push(one) === undefined) groups.set(key, { title, unit, chartSeries: [one] });
  }
  const toLine = ({ device, points, aggregate: seriesAggregate }: Series): Parameters<typeof joinLines>[0][number] => ({
    name: seriesAggregate === aggregate ? device : `${device} (${seriesAggregate})`,
    colour: devices.indexOf(device),
    points,
  });
  return Array.from(groups, ([key, { title, unit, chartSeries }]) => ({
    key,
    property: chartSeries[0]?.property ?? '',
    title,
    unit,
    data: joinLines(chartSeries.map(toLine).toSorted((left, right) => (left.colour ?? 0) - (right.colour ?? 0))),
  })).toSorted((left, right) => compareNames(left.key, right.key));
}
