/**
 * Conversions for the CSV export of the console's history charts. A `Series` is one line of a chart: the aggregated
 * values of one property of one device.
 */
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { HistoryPoint, HistoryValue } from '../../../src/features/history/api.ts';
import { toCell } from '../../../src/features/history/files/write-csv.ts';
import { describeProperty, isSelected, type Series, toPaths, toUnit } from './history-series.ts';

/**
 * Matches units such as `°C` or `%`. They need no escaping: although they do not begin with a letter, no spreadsheet
 * reads them as a formula or a number.
 */
const symbolUnitPattern = /^[°%‰℃℉\p{Sc}][\p{L}/]*$/u;

/**
 * Returns a CSV file with one line for each value in the charts. Periods without readings are omitted. `period` is not
 * escaped, so it must be one of the console's own, such as `1s`.
 */
export function seriesToCsv(series: readonly Series[], products: readonly ProductModel[], period: string): string {
  const lines = series.flatMap((one) => {
    const { device, property, aggregate, points } = one;
    const unit = toUnit(aggregate, describeProperty(products, one).unit) ?? '';
    const unitCell = unit === '' || symbolUnitPattern.test(unit) ? unit : toCell(unit);
    const sharedCells = `${period},${toCell(property)},${aggregate}`;
    return points.map(
      ([ms, value]) => `${toCell(device)},${new Date(ms).toISOString()},${sharedCells},${value},${unitCell}\r\n`,
    );
  });
  return `\uFEFFdevice,time,period,property,aggregate,value,unit\r\n${lines.join('')}`;
}

/**
 * Converts a device report that was read from a stream to the flat format of the history's readings, so that both can
 * be exported in one file. If `properties` is empty, all properties are included.
 */
export function reportToPoint(
  device: string,
  report: { readonly timeMs: number; readonly properties: object },
  properties: readonly string[],
): HistoryPoint {
  const paths = toPaths(report.properties).filter(([path]) => properties.length === 0 || isSelected(path, properties));
  return {
    device,
    timeMs: report.timeMs,
    properties: Object.fromEntries(paths.map(([path, value]) => [path, toReading(value)])),
  };
}

function toReading(value: unknown): HistoryValue {
  const isPlain = typeof value === 'number' || typeof value === 'string' || typeof value === 'boolean';
  return isPlain ? value : JSON.stringify(value);
}
