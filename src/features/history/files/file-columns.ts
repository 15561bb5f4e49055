import { ClusterError } from '../../../core/errors.js';

/** The columns that hold the value of a row with a property. */
export const valueRoles = ['value', 'number', 'text', 'boolean', 'long', 'unsignedlong'] as const;

/** What a column means. `reading`: its title is the path of a property. `unused`: it has no title. */
export type Role =
  | 'device'
  | 'product'
  | 'time'
  | 'property'
  | 'type'
  | (typeof valueRoles)[number]
  | 'reading'
  | 'unused';

/** One column of a file. */
export interface FileColumn {
  readonly title: string;
  readonly role: Role;
}

const keyRoles: ReadonlyMap<string, Role> = new Map([
  ['device', 'device'],
  ['deviceid', 'device'],
  ['product', 'product'],
  ['time', 'time'],
  ['timems', 'time'],
  ['timestamp', 'time'],
  ['datetime', 'time'],
]);

/** Says whether these titles can be a header. */
export function hasTimeColumn(titles: readonly string[]): boolean {
  return titles.length > 1 && titles.some((title) => keyRoles.get(toKey(title)) === 'time');
}

/** Says whether a column with this title would be no property. */
export function isKeyTitle(title: string): boolean {
  return toKey(title) === 'property' || findRole(title, false) !== 'reading';
}

/**
 * A file with a column `property` has one reading in each row. In other files each further column is a property, as is each one whose
 * title has an apostrophe. `toTitle` removes that. Throws `invalid-value`.
 */
export function findColumns(titles: readonly string[], toTitle = (cell: string) => cell): readonly FileColumn[] {
  const isLong = titles.some((title) => toKey(title) === 'property');
  const columns = titles.map((cell) => ({ title: toTitle(cell), role: findRole(cell, isLong) }));
  const seen = new Map<string, string>();
  for (const { title, role } of columns) {
    const key = role === 'reading' ? `reading ${title}` : role;
    const other = seen.get(key);
    if (other !== undefined && role !== 'unused') {
      throw invalid(`the columns ${other} and ${title} mean the same: rename one`);
    }
    seen.set(key, title);
  }
  if (!seen.has('time')) throw invalid('no column has the name time');
  if (isLong && !valueRoles.some((role) => seen.has(role))) {
    throw invalid('beside the column property, give a column value');
  }
  return columns;
}

/** The error for a file or a row that cannot be read. */
export function invalid(message: string): ClusterError {
  return new ClusterError('invalid-value', message);
}

function findRole(title: string, isLong: boolean): Role {
  const key = toKey(title);
  // pandas gives this title to the row numbers of a file that it has read and written again.
  const role = title === '' || title === 'Unnamed: 0' ? 'unused' : keyRoles.get(key);
  if (role !== undefined || !isLong) return role ?? 'reading';
  const own = (['property', 'type', ...valueRoles] as const).find((one) => one === key);
  if (own !== undefined) return own;
  throw invalid(`the column ${title} has no meaning beside the column property: remove it`);
}

function toKey(title: string): string {
  return title.toLowerCase().replaceAll(/[\s_-]/g, '');
}
