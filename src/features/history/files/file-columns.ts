/**
 * Decides what each column of a file means for `scalebus readings import`, which is called the column's role. A file is
 * either long, with a `property` column and one value per row, or wide, with one column for each property.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { FileOptions } from './file-options.ts';
import { findTimeColumns, isTimeTitle, type TableHead, toKey } from './time-columns.ts';

/** Roles of the columns that hold the value, in a file with a `property` column. */
export const valueRoles = ['value', 'number', 'text', 'boolean', 'long', 'unsignedlong'] as const;

/**
 * The meaning of a column. `reading` means that its title is the path of a property, `prefix` that its cell begins the
 * path of each property in the row, and `unused` that it has no title.
 */
export type Role =
  | 'device'
  | 'product'
  | 'time'
  | 'time of day'
  | 'skipped'
  | 'property'
  | 'prefix'
  | 'type'
  | (typeof valueRoles)[number]
  | 'reading'
  | 'unused';

export interface FileColumn {
  readonly title: string;
  readonly role: Role;
  /** Set for a skipped column that identifies a series in the source, such as a tag of InfluxDB. */
  readonly isSeriesKey?: true;
}

const keyRoles: ReadonlyMap<string, Role> = new Map([
  ['device', 'device'],
  ['deviceid', 'device'],
  ['product', 'product'],
]);

/** Maps the titles in a history export of Home Assistant, which is recognized by `last_changed` and `entity_id`. */
const entityTitles: ReadonlyMap<string, string> = new Map([
  ['entity_id', 'property'],
  ['state', 'value'],
]);

/** Columns of an InfluxDB export that only describe its query. */
const influxTitles: ReadonlySet<string> = new Set(['result', 'table', '_start', '_stop']);

/** The roles with which a column takes part in identifying a reading. */
const identifyingRoles: ReadonlySet<Role> = new Set(['device', 'product', 'property', 'prefix', 'time', 'time of day']);

/** The roles that any number of columns can have. */
const repeatableRoles: ReadonlySet<Role> = new Set(['unused', 'skipped', 'prefix']);

/** Whether these titles are the header of an InfluxDB query result, pivoted or not. */
export function isInfluxHeader(titles: readonly string[]): boolean {
  const has = (title: string): boolean => titles.includes(title);
  return has('_time') && ((has('_field') && has('_value')) || (has('result') && has('table')));
}

/** Whether a column with this title would be taken for something other than a property. */
export function isKeyTitle(title: string): boolean {
  return toKey(title) === 'property' || isTimeTitle(title) || findRole(title, false) !== 'reading';
}

/**
 * Assigns a role to each column. A file with a `property` column has one reading per row. In other files, every
 * remaining column is a property, as is any column whose title starts with an apostrophe, which `toTitle` removes.
 * Throws `invalid-value`.
 */
export function findColumns(
  originalHead: TableHead,
  options: FileOptions,
  toTitle = (cell: string) => cell,
): readonly FileColumn[] {
  const { timeColumn, rename = {} } = options;
  const head = { ...originalHead, titles: renameTitles(originalHead.titles, rename) };
  // If a row describes an interval, only one column gives its time. The other bounds of the interval are skipped.
  const { time, timeOfDay, intervalBounds: ends } = findTimeColumns(head, timeColumn);
  const hasEntities = head.titles[time] === 'last_changed' && head.titles.includes('entity_id');
  const isInflux = isInfluxHeader(originalHead.titles);
  // An InfluxDB export names the property in `_field`, unless it has a `property` column.
  const hasFields = isInflux && !head.titles.some((title) => toKey(title) === 'property');
  const titles = head.titles.map((title) => {
    if (hasFields && title === '_field') return 'property';
    return hasEntities ? (entityTitles.get(title) ?? title) : title;
  });
  const isLong = titles.some((title) => toKey(title) === 'property');
  const prefixes = findNamedColumns('--prefix-column', options.prefixColumn, originalHead, head);
  const skipped = findNamedColumns('--skip-column', options.skipColumn, originalHead, head);
  const roleAt = (at: number): Role => {
    if (at === time || at === timeOfDay) return at === time ? 'time' : 'time of day';
    if (prefixes.has(at)) return 'prefix';
    return isIgnored(at) ? 'skipped' : findRole(titles[at] ?? '', isLong);
  };
  const isIgnored = (at: number): boolean =>
    skipped.has(at) || ends.includes(at) || (isInflux && influxTitles.has(titles[at] ?? ''));
  const toColumn = (cell: string, at: number): FileColumn => {
    const [title, role] = [toTitle(cell), roleAt(at)];
    // A Parquet file does not mark its tags, so they are all that has no other use. In InfluxDB, `type` is a tag too.
    const isKey =
      head.keyColumns?.has(at) ?? (isInflux && (role === 'skipped' || role === 'type' || cell === '_measurement'));
    const isUsed = identifyingRoles.has(role) || (role === 'value' && cell !== originalHead.titles[at]);
    return isKey && !isUsed && !isIgnored(at) ? { title, role: 'skipped', isSeriesKey: true } : { title, role };
  };
  const columns = head.titles.map(toColumn);
  const seen = new Map<string, string>();
  for (const { title, role } of columns) {
    const key = role === 'reading' ? `reading ${title}` : role;
    const other = seen.get(key);
    if (other !== undefined && !repeatableRoles.has(role)) {
      throw invalid(`the columns ${other} and ${title} mean the same: rename one`);
    }
    seen.set(key, title);
  }
  if (isLong && !valueRoles.some((role) => seen.has(role))) {
    throw invalid('beside the column property, give a column value, for example with --rename TITLE=value');
  }
  return columns;
}

/** Creates the error for a file or a row that cannot be read. */
export function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

/** Returns the indexes of the columns that a flag names, by their titles before or after `--rename`. */
function findNamedColumns(flag: string, names: readonly string[] = [], ...heads: TableHead[]): ReadonlySet<number> {
  return new Set(
    names.map((name) => {
      const at = heads.map(({ titles }) => titles.indexOf(name)).find((index) => index >= 0);
      if (at !== undefined) return at;
      throw invalid(`${flag}: there is no column ${name} among ${heads[0]?.titles.slice(0, 20).join(', ')}`);
    }),
  );
}

/** Numbers repeated property titles, as in `Usage (2)`, and then applies `rename`. */
function renameTitles(titles: readonly string[], rename: Readonly<Record<string, string>>): readonly string[] {
  const counts = new Map<string, number>();
  const unique = titles.map((title) => {
    const count = (counts.get(title) ?? 0) + 1;
    counts.set(title, count);
    return count === 1 || isKeyTitle(title) || toKey(title) === 'value' ? title : `${title} (${count})`;
  });
  const names = new Map(Object.entries(rename));
  const unknown = [...names.keys()].find((title) => !unique.includes(title));
  if (unknown !== undefined) {
    throw invalid(`--rename: there is no column ${unknown} among ${unique.slice(0, 20).join(', ')}`);
  }
  return unique.map((title) => names.get(title) ?? title);
}

function findRole(title: string, isLong: boolean): Role {
  const key = toKey(title);
  // pandas gives this title to the row numbers of a file that it has read and written again.
  const role = title === '' || title === 'Unnamed: 0' ? 'unused' : keyRoles.get(key);
  if (role !== undefined || !isLong) return role ?? 'reading';
  return (['property', 'type', ...valueRoles] as const).find((one) => one === key) ?? 'skipped';
}
