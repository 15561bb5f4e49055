import { ClusterError } from '../../../base/errors.ts';
import type { HistoryPoint } from '../api.ts';
import { isKeyTitle } from './file-columns.ts';
import { isMissing } from './read-cells.ts';
import { toCell } from './write-csv.ts';

/** The number of columns that Excel can open, minus those for the device and the time. */
const propertiesMax = 16_382;

/**
 * Formats exported readings as a "wide" CSV file, with one column per property and one line per point (the readings of
 * a device at one time). The header needs all properties, so the export takes two passes: `learn`, and then `toHeader`
 * and `toRows`.
 */
export class WideTable {
  /**
   * The property paths, each with whether it has any number. In such a column, an import only accepts a string that
   * starts with an apostrophe.
   */
  readonly #columns = new Map<string, boolean>();
  #paths: readonly string[] = [];

  /** Collects the properties. Pass all points before calling `toHeader`. Throws `too-large`. */
  learn(points: readonly HistoryPoint[]): void {
    for (const { properties } of points) {
      for (const [path, value] of Object.entries(properties)) {
        this.#columns.set(path, typeof value === 'number' || this.#columns.get(path) === true);
      }
    }
    if (this.#columns.size <= propertiesMax) return;
    throw new ClusterError('too-large', `a sheet cannot hold more than ${propertiesMax} properties: select some`);
  }

  toHeader(): string {
    this.#paths = [...this.#columns.keys()].toSorted();
    const titles = this.#paths.map((path) => toCell(path, isKeyTitle(path)));
    return `\uFEFF${['device', 'time', ...titles].join()}\r\n`;
  }

  /** Throws `conflict` for a property that has no column. */
  toRows(points: readonly HistoryPoint[], formatTime: (timeMs: number) => string): string {
    let lines = '';
    for (const { device, timeMs, properties } of points) {
      const added = Object.keys(properties).find((path) => !this.#columns.has(path));
      if (added !== undefined) {
        throw new ClusterError('conflict', `${device} has got the property ${added} during the export: start it again`);
      }
      const cells = this.#paths.map((path) => {
        const value = Object.hasOwn(properties, path) ? properties[path] : undefined;
        // A huge float that is written with all its digits would be imported as a long integer, so use an exponent.
        if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
        if (typeof value !== 'string') return String(value ?? '');
        return toCell(value, this.#columns.get(path) === true || isMissing(value) || /^inf/i.test(value));
      });
      lines += `${toCell(device)},${formatTime(timeMs)},${cells.join()}\r\n`;
    }
    return lines;
  }
}
