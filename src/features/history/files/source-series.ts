import { type FileColumn, invalid } from './file-columns.ts';
import { type FileOptions, pairToFlag, titleToFlag } from './file-options.ts';
import { cellToText } from './read-cells.ts';

/** Maximum number of series that are remembered. Further series are only compared with those. */
const seriesMax = 200_000;

/**
 * Keeps an import from mixing two series of its source in one property. In InfluxDB, the measurement, the tags and the
 * field together identify a series, while a history has only the device and the property. So all rows for one device
 * and property must agree in the other columns of that identity, whatever their times are.
 */
export class SourceSeries {
  readonly #columns: readonly { readonly title: string; readonly at: number }[];
  /** The cells of those columns in the first row of each device and property. */
  readonly #firstKeys = new Map<string, readonly string[]>();
  /** The title of the column that names the field of each row, unless each field has a column. */
  readonly #fieldTitle: string | undefined;
  /** The titles that the file has, by those that `--rename` has given. */
  readonly #originalTitles: ReadonlyMap<string, string>;

  constructor(columns: readonly FileColumn[], rename: FileOptions['rename'] = {}) {
    this.#fieldTitle = columns.find(({ role }) => role === 'property')?.title;
    this.#originalTitles = new Map(Object.entries(rename).map(([original, title]) => [title, original]));
    this.#columns = columns.flatMap(({ title, isSeriesKey }, at) => (isSeriesKey === true ? { title, at } : []));
  }

  /** Whether the file has columns that identify a series and become no part of the device or the property. */
  get hasKeys(): boolean {
    return this.#columns.length > 0;
  }

  readKeys(cells: readonly unknown[]): readonly string[] {
    return this.#columns.map(({ at }) => cellToText(cells[at]));
  }

  /** Throws `invalid-value` if an earlier row for this device and property belongs to another series. */
  check(
    device: string,
    { path, field }: { readonly path: string; readonly field: string },
    cells: readonly unknown[],
  ): void {
    const keys = this.readKeys(cells);
    const firstKeys = this.#firstKeys.get(`${device}\n${path}`);
    if (firstKeys === undefined) {
      if (this.#firstKeys.size < seriesMax) this.#firstKeys.set(`${device}\n${path}`, keys);
      return;
    }
    const at = keys.findIndex((key, index) => key !== firstKeys[index]);
    const title = this.#columns[at]?.title;
    if (title === undefined) return;
    throw invalid(
      `the property ${path} of ${device} would mix two series, with the ${title} "${firstKeys[at]}" and "${keys[at]}": ` +
        `give ${titleToFlag('prefix-column', title)} to keep them apart, or ${titleToFlag('skip-column', title)} if they are one series. ` +
        `A prefix renames every field; to keep the names of live reports, ${this.#describeRenaming(title, field)}`,
    );
  }

  /** Says how to rename only the field that two series share. They differ in the column `keyTitle`. */
  #describeRenaming(keyTitle: string, field: string): string {
    const title = this.#fieldTitle ?? field;
    const original = this.#originalTitles.get(title) ?? title;
    return this.#fieldTitle === undefined
      ? `export each ${keyTitle} separately, and give ${pairToFlag('rename', original, 'PROPERTY')} with another property for each`
      : `give each of these series its own ${original} in the export`;
  }
}
