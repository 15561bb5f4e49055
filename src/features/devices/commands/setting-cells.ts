/**
 * Reads the settings of devices from the cells of a file for `device import`. A product can declare settings with a
 * type and a unit. This file matches column titles to them, parses numbers and dates in local formats, and warns of
 * likely typos in settings that have no declared type.
 */
import { DateColumn } from '../../../config/table-dates.ts';
import { type NumberHints, TableNumbers } from '../../../config/table-numbers.ts';
import { ClusterError } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import type { DeviceEntry } from '../api.ts';
import type { ProductModel, ValueModel } from '../api/product.ts';
import { unitToText } from '../api/unit-text.ts';
import { isRounded } from './device-cells.ts';
import type { Column } from './device-columns.ts';

/**
 * Turns each column into a setting if its title matches the name or title of a setting that the product declares. The
 * column title may end with the unit, as in `Limit (°C)`.
 */
export function withSettings(columns: readonly Column[], product: ProductModel | undefined): readonly Column[] {
  const models = Object.entries(product?.settings ?? {});
  return columns.map((column) => {
    const { field, key, title } = column;
    // A column whose title has no prefix such as `label.` was only guessed to be a label or a secret, and can still be
    // a setting. For example, `bypass` is taken for a secret because it contains `pass`.
    const isGuessed = key === title && (field === 'label' || (field === 'secret' && key !== 'password'));
    if (field !== 'setting' && !isGuessed) return column;
    if (models.some(([name]) => name === key)) return { ...column, field: 'setting' };
    const word = normalizeTitle(key);
    const found =
      word === '' ? undefined : models.find(([name, model]) => listAcceptedTitles(name, model).includes(word));
    if (found !== undefined) return { ...column, field: 'setting', key: found[0] };
    // Suppose that the column is `Limit (°F)` and the setting `limit` is in °C. Reading it as that setting would give a
    // wrong value, and reading it as a label would hide the mistake. It becomes an undeclared setting instead, which
    // the product refuses with an error.
    const titleWithoutUnit = normalizeTitle(key.normalize('NFKC').replace(/[([].*/s, ''));
    const hasOtherUnit =
      titleWithoutUnit !== '' &&
      models.some(([name, model]) => listAcceptedTitles(name, model).includes(titleWithoutUnit));
    return hasOtherUnit ? { ...column, field: 'setting' } : column;
  });
}

function listAcceptedTitles(name: string, { title = name, unit = '' }: ValueModel): readonly string[] {
  return [name, title].flatMap((text) => [text, text + unit, text + unitToText(unit)]).map(normalizeTitle);
}

function normalizeTitle(title: string): string {
  return title
    .normalize('NFKC')
    .toLowerCase()
    .replaceAll(/\((?:required|optional)\)|[\s_.*#()[\]-]/g, '');
}

/**
 * Throws if a cell is an ambiguous number. In files delimited by semicolons, the decimal separator is usually a comma
 * and the thousands separator a point.
 */
export function checkUnambiguousNumber(title: string, cell: string, delimiter: string): void {
  if (!isAmbiguous(cell, delimiter)) return;
  const [whole, fraction] = cell.split(/[.,]/);
  throw new ClusterError('invalid-value', `${title} is ${cell}: write ${whole}${fraction} or ${whole}.${fraction}0`);
}

/** Whether the separator in a number such as `1,250` could be either a decimal or a thousands separator. */
function isAmbiguous(cell: string, delimiter: string | undefined): boolean {
  const separator = /^[-\u2212]?[1-9]\d{0,2}([.,])\d{3}$/.exec(cell)?.[1];
  return separator === ',' || (separator === '.' && delimiter === ';');
}

/**
 * Parses numbers and dates as spreadsheets write them. Pass every cell to `learn` first. The product validates the
 * results.
 */
export class SettingFormats {
  readonly #numbers: TableNumbers;
  readonly #dates = new Map<string, DateColumn>();

  constructor(hints: NumberHints) {
    this.#numbers = new TableNumbers(hints);
  }

  learn(title: string, cell: string, type: ValueModel['type'] | undefined): void {
    if (type === 'number' || type === 'integer') this.#numbers.learn(title, cell);
    if (type !== 'time') return;
    const dates = this.#dates.get(title) ?? new DateColumn();
    this.#dates.set(title, dates);
    dates.learn(cell);
  }

  /** Throws `invalid-value` if the cell is an ambiguous number. */
  readNumber(title: string, cell: string): string {
    const interpretations = this.#numbers.read(title, cell);
    if (interpretations.length < 2) return interpretations[0] ?? cell;
    // The two readings are, for example, `1250` and `1.250`. A trailing zero makes the second one unambiguous.
    const [whole, fraction] = interpretations.toSorted((one, other) => one.length - other.length);
    throw new ClusterError('invalid-value', `${title} is ${cell}: write ${whole} or ${fraction}0`);
  }

  /**
   * Throws `invalid-value` if the cell is an ambiguous date, or a spreadsheet's serial date number, which would be read
   * as a time in 1970.
   */
  readTime(title: string, cell: string): string {
    const remedy = 'write a date such as 2030-01-31';
    if (/^\d{1,6}(?:[.,]\d+)?$/.test(cell)) throw new ClusterError('invalid-value', `${title} is ${cell}: ${remedy}`);
    return /^\d{4}-\d\d-\d\d/.test(cell) ? cell : (this.#dates.get(title)?.findIso(cell, remedy) ?? cell);
  }
}

/** A cell value or a warning, with the line of the file that it belongs to. */
interface Finding {
  readonly line: number;
  readonly text: string;
}

/** How many values of one setting are numbers, and how many are other strings. */
interface Tally {
  numbers: number;
  nonNumbers: number;
  firstNonNumber?: Finding;
  /** The first number in a format that a consumer of the setting could misread. */
  firstAmbiguousNumber?: Finding;
}

/** Maximum number of settings that are tracked, which is more than a table has columns. */
const talliesMax = 1000;

/** Detects likely typos in settings without a declared type, such as `9O` among `90` and `85`. */
export class SettingTypoDetector {
  readonly #productsWithSettings: ReadonlySet<string>;
  readonly #delimiter: string | undefined;
  readonly #tallies = new Map<string, Tally>();

  constructor(products: readonly ProductModel[], delimiter?: string) {
    this.#productsWithSettings = new Set(
      products.filter(({ settings }) => settings !== undefined).map(({ name }) => name),
    );
    this.#delimiter = delimiter;
  }

  add({ line, device, entry }: { readonly line: number; readonly device: string; readonly entry: DeviceEntry }): void {
    const product = device.slice(0, device.indexOf('/'));
    if (this.#productsWithSettings.has(product)) return;
    for (const [name, value] of Object.entries(entry.settings ?? {})) {
      const key = `setting ${name} of ${product}`;
      const tally = this.#tallies.get(key) ?? { numbers: 0, nonNumbers: 0 };
      if (this.#tallies.size < talliesMax) this.#tallies.set(key, tally);
      if (typeof value === 'number') tally.numbers += 1;
      else if (typeof value === 'string' && value !== '') this.#addText(tally, line, value);
    }
  }

  /**
   * Returns one warning for each setting that has an ambiguous number, or a string where at least half the values are
   * numbers.
   */
  list(): readonly Finding[] {
    return [...this.#tallies].flatMap(
      ([key, { numbers, nonNumbers: texts, firstNonNumber: firstText, firstAmbiguousNumber: firstDoubt }]) => {
        const nonNumber = numbers >= texts ? firstText : undefined;
        const found = nonNumber ?? firstDoubt;
        if (found === undefined) return [];
        const others = texts > 1 ? `, as are ${texts - 1} more` : '';
        const why =
          nonNumber === undefined ? ', which may not be read as the number that it means' : ` among numbers${others}`;
        const text = `${key} is the text ${describeGiven(found.text)}${why}; declare its type under settings in the product`;
        return [{ line: found.line, text }];
      },
    );
  }

  #addText(tally: Tally, line: number, text: string): void {
    if (/^-?\d+,\d+$/.test(text) || isRounded(text) || isAmbiguous(text, this.#delimiter)) {
      tally.firstAmbiguousNumber ??= { line, text };
    } else if (/^[+-]?\d*\.?\d+$/.test(text)) tally.numbers += 1;
    else {
      tally.nonNumbers += 1;
      tally.firstNonNumber ??= { line, text };
    }
  }
}
