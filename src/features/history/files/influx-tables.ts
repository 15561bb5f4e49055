/**
 * Joins the tables of an InfluxDB export into one table for `scalebus readings import`. An export has a new header
 * wherever the measurement, the tags or the types change:
 *
 * - Version 2 writes the columns `_time`, `_measurement`, one for each tag, and either `_field` and `_value` or, after
 *   a pivot, one for each field. The optional rows `#group`, `#datatype` and `#default` above a header say which
 *   columns identify a series, their types, and the values of empty cells. If its query fails halfway, the export ends
 *   with a table that has the columns `error` and `reference`.
 * - Version 1 writes `name`, which is the measurement, then `tags` with a cell such as `device=b1,phase=a`, `time`, and
 *   a column for each field. Without `GROUP BY`, tags have columns too, and look like fields. It writes no types.
 */
import { isFillerRow } from '../../../config/table-text.ts';
import { isInfluxHeader } from './file-columns.ts';
import type { TableItem } from './open-table.ts';
import type { TableHead } from './time-columns.ts';

/** A row of a CSV file, with its cells as they were written. */
export interface CsvRow {
  readonly line: number;
  readonly cells: readonly string[];
}

/** A cell of a data row. */
interface Cell {
  readonly title: string;
  readonly text: string;
  /** `key`: a measurement, tag or field name. `query`: the time, or a column that describes the query. */
  readonly kind: 'key' | 'query' | 'value';
  /** The entry of `#datatype`. */
  readonly type?: string | undefined;
}

const queryTitles: ReadonlySet<string> = new Set(['', 'result', 'table', '_start', '_stop', '_time']);
/** All that InfluxDB writes for a number or a boolean. It never pads a number, so `1.10` and `007` are strings. */
const nonString = /^(?:-?(?:0|[1-9]\d*)(?:\.\d*[1-9])?(?:e[+-]\d+)?|true|false|NaN|[+-]Inf)$/;
/** Maximum number of columns. Each row of the joined table has them all. */
const columnsMax = 5000;
/** Maximum number of fields that are known to have strings. The cells of further fields are each judged alone. */
const stringFieldsMax = 100_000;
const sampleRows = 100;

/** Returns the version of InfluxDB that may have written a file with this header. */
export function findInfluxVersion(titles: readonly string[]): 1 | 2 | undefined {
  if (isInfluxHeader(titles)) return 2;
  return titles[0] === 'name' && titles[titles[1] === 'tags' ? 2 : 1] === 'time' ? 1 : undefined;
}

/** The tables of one export. First pass all rows to the function of `startSurvey`, and then read them again. */
export class InfluxTables {
  readonly #version: 1 | 2;
  /** False if a spreadsheet has saved the file again, so that its numbers are no longer as InfluxDB wrote them. */
  readonly isOriginal: boolean;
  readonly #titles: string[] = [];
  /** Index in `#titles` by the kind and title of a column, because a tag and a field can have the same name. */
  readonly #indexes = new Map<string, number>();
  readonly #keyColumns = new Set<number>();
  readonly #sample: string[][] = [];
  /** The fields without a declared type that have a string. A field has one type, so all its cells are strings. */
  readonly #stringFields = new Map<string, string>();
  #headerCount = 0;
  #hasNanoseconds = false;
  /** Whether a time is neither an integer nor in UTC, the two forms that version 1 writes. */
  #hasOtherTimes = false;
  #hasTagsColumn = false;
  #marksTags = false;

  constructor(version: 1 | 2, isOriginal: boolean) {
    this.#version = version;
    this.isOriginal = isOriginal;
  }

  /** Any table can begin with the columns `name` and `time`, so those alone do not make an export of version 1. */
  get isRecognized(): boolean {
    if (this.#titles.length === 0) return false;
    if (this.#version === 2 || this.#hasTagsColumn || this.#hasNanoseconds) return true;
    return this.#headerCount > 1 && !this.#hasOtherTimes;
  }

  get head(): TableHead {
    return { titles: this.#titles, sample: this.#sample, keyColumns: this.#keyColumns };
  }

  /** Yields notes on what the file does not say itself. */
  *describe(): Generator<string> {
    const names = [...new Set(this.#stringFields.values())];
    if (names.length > 0) {
      yield `strings in InfluxDB: ${names.slice(0, 20).join(', ')}${names.length > 20 ? ', …' : ''}`;
    }
    if (this.#marksTags) return;
    const remedy = this.#version === 1 ? 'GROUP BY *' : 'the annotation #group';
    yield `warning: this export does not say which columns are tags, so they are stored as readings; export it with ${remedy}, or give --prefix-column for each tag that tells series apart`;
  }

  /** Returns a function that learns the columns and the types from each row of one pass. */
  startSurvey(): (row: CsvRow) => undefined {
    const parse = this.#createParser(() => void (this.#headerCount += 1));
    return (row) => {
      const cells = parse(row.cells);
      if (typeof cells !== 'object') return;
      const texts: string[] = [];
      for (const cell of cells) {
        texts[this.#addColumn(cell)] = cell.text;
        if (cell.title === 'time') {
          this.#hasNanoseconds ||= /^\d{19}$/.test(cell.text);
          this.#hasOtherTimes ||= !/^\d+$|Z$/.test(cell.text);
        }
        if (!this.#mustInferType(cell) || nonString.test(cell.text)) continue;
        if (this.#stringFields.size < stringFieldsMax) this.#stringFields.set(...findField(cells, cell));
      }
      if (this.#sample.length < sampleRows) this.#sample.push(texts);
    };
  }

  /** Returns a function that converts each row of one pass to a row of the joined table. */
  startReading(): (row: CsvRow) => TableItem | undefined {
    const parse = this.#createParser(() => undefined);
    return ({ line, cells: written }) => {
      const parsed = parse(written);
      if (parsed === undefined) return undefined;
      if (typeof parsed === 'string') {
        return { line, fault: `the export is incomplete, because its query failed in InfluxDB: ${parsed}` };
      }
      const cells: unknown[] = this.#titles.map(() => '');
      const stringColumns = new Set<number>();
      for (const cell of parsed.filter(({ text }) => text !== '')) {
        const at = this.#indexes.get(toColumnKey(cell));
        if (at === undefined) return { line, fault: `the column ${cell.title} is new: put its table in its own file` };
        const isString = this.#isString(parsed, cell);
        if (isString) stringColumns.add(at);
        cells[at] = isString || cell.kind !== 'value' ? cell.text : this.#toNumber(cell);
      }
      return { line, cells, stringColumns };
    };
  }

  #mustInferType({ kind, type, text }: Cell): boolean {
    return kind === 'value' && type === undefined && text !== '' && this.isOriginal;
  }

  #isString(row: readonly Cell[], cell: Cell): boolean {
    if (!this.#mustInferType(cell)) return cell.kind === 'key' || (cell.kind === 'value' && cell.type === 'string');
    return this.#stringFields.has(findField(row, cell)[0]) || !nonString.test(cell.text);
  }

  /**
   * Converts a cell that is known to be a number. Any other is left to the usual detection, in which the product may
   * declare it a string. That detection takes many digits for an integer, which is impossible beyond 64 bits.
   */
  #toNumber({ text, type }: Cell): number | string {
    const number = Number(text);
    if (!this.isOriginal || !Number.isFinite(number)) return text;
    const isInteger = type === 'long' || type === 'unsignedLong';
    return type === 'double' || (isInteger ? Number.isSafeInteger(number) : Math.abs(number) > 2 ** 64) ? number : text;
  }

  /** Returns the index of a cell's column, or -1 if there are too many columns. */
  #addColumn(cell: Cell): number {
    const key = toColumnKey(cell);
    if (!this.#indexes.has(key) && this.#titles.length < columnsMax) {
      if (cell.kind === 'key') this.#keyColumns.add(this.#titles.length);
      this.#indexes.set(key, this.#titles.push(cell.title) - 1);
    }
    return this.#indexes.get(key) ?? -1;
  }

  /**
   * Creates the parser of one pass. It returns the cells of a data row, the message of an error row, and `undefined` for
   * any other row.
   */
  #createParser(onHeader: () => void): (cells: readonly string[]) => readonly Cell[] | string | undefined {
    let titles: readonly string[] | undefined;
    let [annotations, nextAnnotations] = [new Map<string, readonly string[]>(), new Map<string, readonly string[]>()];
    return (cells) => {
      const [first = ''] = cells;
      if (/^#(?:group|datatype|default)$/.test(first)) return void nextAnnotations.set(first, cells);
      if (findInfluxVersion(cells) === this.#version || isErrorHeader(cells)) {
        [titles, annotations, nextAnnotations] = [cells, nextAnnotations, new Map()];
        onHeader();
        return undefined;
      }
      if (titles === undefined || isFillerRow(cells, titles)) return undefined;
      if (isErrorHeader(titles)) return cells[1] ?? '';
      // A surplus cell goes into an untitled column, where the import reports it.
      const all = cells.length > titles.length ? cells.map((_, at) => titles?.[at] ?? '') : titles;
      return this.#version === 1 ? this.#parseVersion1(all, cells) : this.#parseVersion2(all, cells, annotations);
    };
  }

  #parseVersion1(titles: readonly string[], cells: readonly string[]): readonly Cell[] {
    const timeIndex = titles.indexOf('time');
    return titles.flatMap((title, at): Cell | readonly Cell[] => {
      const text = cells[at] ?? '';
      if (at >= timeIndex) return { title, text, kind: at === timeIndex || title === '' ? 'query' : 'value' };
      if (at === 0) return { title, text, kind: 'key' };
      this.#hasTagsColumn = true;
      this.#marksTags ||= text !== '';
      return splitTags(text);
    });
  }

  #parseVersion2(
    titles: readonly string[],
    cells: readonly string[],
    annotations: ReadonlyMap<string, readonly string[]>,
  ): readonly Cell[] {
    const [groups, types, defaults] = ['#group', '#datatype', '#default'].map((name) => annotations.get(name));
    const isLong = titles.includes('_value');
    this.#marksTags ||= isLong || groups !== undefined;
    return titles.map((title, at) => {
      const text = cells[at] || (title !== '' && defaults?.[at]) || '';
      if (queryTitles.has(title)) return { title, text, kind: 'query' };
      // `group()` in a query takes tags out of the group key, so beside `_value` every other column counts as a tag.
      const isKey = isLong ? title !== '_value' : title === '_measurement' || groups?.[at] === 'true';
      return { title, text, kind: isKey ? 'key' : 'value', type: types?.[at] };
    });
  }
}

function isErrorHeader(titles: readonly string[]): boolean {
  return titles.length === 3 && titles.join() === ',error,reference';
}

function toColumnKey({ kind, title }: Cell): string {
  return `${kind} ${title}`;
}

/** Returns a key for the measurement and the field of a value, and the name of the field. */
function findField(row: readonly Cell[], { title }: Cell): [key: string, name: string] {
  const findKey = (name: string): string | undefined =>
    row.find((cell) => cell.kind === 'key' && cell.title === name)?.text;
  const name = title === '_value' ? (findKey('_field') ?? title) : title;
  return [`${findKey('_measurement') ?? findKey('name')}\n${name}`, name];
}

/**
 * Splits the cell `tags` of version 1. The HTTP API escapes commas, spaces and equals signs with a backslash, but the
 * command line does not, so a comma separates only if a name and an equals sign follow.
 */
function splitTags(text: string): readonly Cell[] {
  return text.split(/(?<!\\),(?=(?:\\.|[^,=\\])+=)/).flatMap((pair) => {
    const [, name, value = ''] = /^((?:\\.|[^=\\])+)=(.*)$/s.exec(pair) ?? [];
    return name === undefined ? [] : { title: unescapeTag(name), text: unescapeTag(value), kind: 'key' as const };
  });
}

function unescapeTag(text: string): string {
  return text.replaceAll(/\\([, =])/g, '$1');
}
