import { escapeControls } from '../../../base/log-text.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { isLongInteger } from '../../../base/parse-json.ts';
import type { ExportedDevice } from '../api.ts';
import { nameToRef } from '../directory/device-name.ts';
import { isRounded, jsonSuffix, protectCell, restTitle } from './device-cells.ts';
import { findColumns } from './device-columns.ts';

/** Maximum number of label columns, and of setting columns. Further names go into the last column, as JSON. */
const columnsMax = 200;

type Fields<Value> = Readonly<Record<string, Value>>;

/**
 * Writes devices as CSV that `readDeviceFile` reads back losslessly. Pass every device to `add` before writing the
 * first line, so that the columns are known.
 */
export class DeviceTable {
  readonly #labels = new Set<string>();
  /** Setting columns by name. The value is true if the column holds JSON. */
  readonly #settings = new Map<string, boolean>();

  add({ entry: { labels = {}, settings = {} } }: ExportedDevice): void {
    for (const name of Object.keys(labels)) {
      if (!this.#labels.has(name) && this.#labels.size < columnsMax && canBeColumnTitle('label', name)) {
        this.#labels.add(name);
      }
    }
    for (const [name, value] of Object.entries(settings)) {
      const isJson = this.#settings.get(name);
      if (isJson === undefined && (this.#settings.size >= columnsMax || !canBeColumnTitle('setting', name))) continue;
      this.#settings.set(name, isJson === true || typeof value !== 'string');
    }
  }

  header(): string {
    const labels = Array.from(this.#labels, (name) => `label.${name}`);
    const settings = Array.from(this.#settings, ([name, isJson]) => `setting.${name}${isJson ? jsonSuffix : ''}`);
    return toLine(['product', 'id', 'parent', 'disabled', ...labels, ...settings, restTitle]);
  }

  /**
   * Formats one row. The device may have changed since `add`; values without a suitable column go into the last one.
   */
  line({ device, entry: { parent, disabled, labels = {}, settings = {} } }: ExportedDevice): string {
    const { product, id } = nameToRef(device);
    // A name that the import would misread goes into the JSON column: one that looks like a comment, repeats its
    // product, or looks like a number that a spreadsheet has rounded.
    const isPlainName =
      isPlain(product) && isPlain(id) && !product.startsWith('# ') && !id.startsWith(`${product}/`) && !isRounded(id);
    const [labelCells, extraLabels] = split(labels, (name, value) => this.#labels.has(name) && isPlain(value));
    const [settingCells, extraSettings] = split(settings, (name, value) => {
      const isJson = this.#settings.get(name);
      return isJson === true || (isJson === false && isPlain(value));
    });
    const extraFields = { parent: isPlain(parent) ? undefined : parent, labels: extraLabels, settings: extraSettings };
    const entry = Object.values(extraFields).some((part) => part !== undefined) ? extraFields : undefined;
    const jsonColumn = withoutUndefined({ device: isPlainName ? undefined : device, entry });
    return toLine([
      ...(isPlainName ? [product, id] : ['', '']),
      isPlain(parent) ? parent : '',
      disabled === true ? 'true' : '',
      ...Array.from(this.#labels, (name) => labelCells.get(name) ?? ''),
      ...Array.from(this.#settings, ([name, isJson]) => {
        const value = settingCells.get(name);
        if (value === undefined) return '';
        return isJson || typeof value !== 'string' ? toJsonLine(value) : value;
      }),
      Object.keys(jsonColumn).length === 0 ? '' : toJsonLine(jsonColumn),
    ]);
  }
}

/**
 * Encodes JSON that is safe to print on a terminal. A long integer gets an exponent, because the import reads a long
 * run of digits as a string.
 */
export function toJsonLine(value: unknown): string {
  // The pattern matches whole strings too, so that digits inside them are left alone.
  return escapeControls(JSON.stringify(value)).replaceAll(/"(?:[^"\\]|\\.)*"|[\d.e+-]+/g, (word) =>
    isLongInteger(word) ? Number(word).toExponential() : word,
  );
}

/** Checks whether a value is a string that survives a round trip through a cell. */
function isPlain(value: unknown): value is string {
  return (
    typeof value === 'string' && value === value.trim() && !/[\p{Cc}\p{Cs}\p{Bidi_Control}\u2028\u2029]/u.test(value)
  );
}

/** Whether the import would read a column with this title back as the same label or setting. */
function canBeColumnTitle(field: 'label' | 'setting', name: string): boolean {
  const [column] = findColumns([`${field}.${name}`]);
  return /^[\p{L}\p{N}_. -]+$/u.test(name) && isPlain(name) && column?.field === field && column.key === name;
}

/** Splits fields into those that have their own cell and the others, which are `undefined` if there are none. */
function split<Value>(
  fields: Fields<Value>,
  hasCell: (name: string, value: Value) => boolean,
): [ReadonlyMap<string, Value>, Fields<Value> | undefined] {
  const withCell = new Map(Object.entries(fields).filter(([name, value]) => hasCell(name, value)));
  const withoutCell = Object.entries(fields).filter(([name]) => !withCell.has(name));
  return [withCell, withoutCell.length === 0 ? undefined : Object.fromEntries(withoutCell)];
}

/**
 * Joins cells into a CSV line. Cells with semicolons are quoted too, because spreadsheets in many locales split at
 * them.
 */
function toLine(cells: readonly string[]): string {
  return cells
    .map(protectCell)
    .map((cell) => (/[",;]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell))
    .join(',');
}
