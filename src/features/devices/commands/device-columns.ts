/**
 * Recognizes the columns of a CSV file or spreadsheet for `device import` by their titles, so that files from other
 * platforms can be imported as they are. For example, `Serial No.` becomes the id and `Passwort` a secret.
 */
import { findJsonName } from './device-cells.ts';

/**
 * The meaning of a column. `key` is the name of a label, setting or secret, and is empty for other fields. The field
 * `labels` has several labels in one cell, and `rest` is the JSON column for whatever no other cell can hold.
 */
export interface Column {
  readonly title: string;
  readonly field:
    | 'id'
    | 'product'
    | 'parent'
    | 'labels'
    | 'disabled'
    | 'enabled'
    | 'label'
    | 'setting'
    | 'secret'
    | 'rest';
  readonly key: string;
  /** Name of a second secret that gets the same value. */
  readonly secondKey?: string;
  /** True for a setting whose cells are JSON. */
  readonly isJson?: boolean;
}

/**
 * Recognized titles of each field, in lower case and without spaces and punctuation. If a file has several titles of
 * one field, the first in this list wins, and the others become labels.
 */
const aliases: readonly (readonly [Column['field'], readonly string[]])[] = [
  [
    'id',
    [
      'deviceid',
      '设备id',
      'id',
      'device',
      'deveui',
      'serialnumber',
      'serialno',
      'serial',
      'sn',
      'imei',
      'devicename',
      'thingname',
      'name',
    ],
  ],
  [
    'product',
    ['productid', '产品id', 'productkey', 'product', 'productname', 'deviceprofile', 'devicetype', 'type', 'model'],
  ],
  ['parent', ['parent', 'parentid', 'parentdevice', '父设备id', 'gatewayid', 'gateway']],
  ['labels', ['labels', 'tags']],
  ['disabled', ['disabled']],
  ['enabled', ['enabled', 'active']],
];

/** Ambiguous titles, which identify the product column only if the command does not specify a product. */
const ambiguousProductTitles: ReadonlySet<string> = new Set(['deviceprofile', 'devicetype', 'type', 'model']);

const passwordTitles: ReadonlySet<string> = new Set([
  'password',
  'pwd',
  'pw',
  'pass',
  'passwd',
  'passwort',
  'kennwort',
  'devicepassword',
  'secret',
  'devicesecret',
  'token',
  'key',
  '密码',
]);

/**
 * Maps each title to its meaning. An unknown title becomes a label, unless it looks like a secret, because labels are
 * visible to every reader.
 */
export function findColumns(titles: readonly string[], hasProduct = false): readonly Column[] {
  const normalizedTitles = titles.map((title) =>
    title
      .normalize('NFKC')
      .toLowerCase()
      .replaceAll(/\((?:required|optional)\)|[\s_.*#-]/g, ''),
  );
  const usable = hasProduct ? normalizedTitles.filter((word) => !ambiguousProductTitles.has(word)) : normalizedTitles;
  // For each field, the first of its aliases that the file has.
  const fieldByTitle = new Map(aliases.map(([field, names]) => [names.find((name) => usable.includes(name)), field]));
  return titles.map((title, index): Column => {
    const word = normalizedTitles[index] ?? '';
    const field = fieldByTitle.get(word);
    if (field !== undefined) return { title, field, key: '' };
    const explicitColumn = findNamedColumn(title);
    if (explicitColumn !== undefined) return explicitColumn;
    // ThingsBoard's files use this title. Its devices log in with the token alone and others with a password, so the
    // column sets both.
    if (word === 'accesstoken') return { title, field: 'secret', key: 'password', secondKey: 'accessToken' };
    if (passwordTitles.has(word)) return { title, field: 'secret', key: 'password' };
    return {
      title,
      field: /pass|pwd|secret|secure|token|psk|credential|^pin$|key(?:$|\(|\d)|密[码钥]/.test(word)
        ? 'secret'
        : 'label',
      key: title,
    };
  });
}

/** Describes how the import interprets each column. */
export function columnsToText(columns: readonly Column[]): string {
  return columns
    .filter(({ title }) => title !== '')
    .map(({ title, field }) => (title === field || field === 'rest' ? title : `${title} (${field})`))
    .join(', ');
}

/** Parses a title with an explicit meaning, such as `label.site`. */
function findNamedColumn(title: string): Column | undefined {
  if (findJsonName(title)?.toLowerCase() === 'more') return { title, field: 'rest', key: '' };
  const [, prefix = '', key = title] = /^(label|setting|secret)s?[.:](.+)$/i.exec(title) ?? [];
  const prefixField = (['label', 'setting', 'secret'] as const).find((kind) => kind === prefix.toLowerCase());
  if (prefixField === 'secret' && key.toLowerCase() === 'password') {
    return { title, field: prefixField, key: 'password' };
  }
  const jsonKey = prefixField === 'setting' ? findJsonName(key) : undefined;
  if (jsonKey !== undefined) return { title, field: 'setting', key: jsonKey, isJson: true };
  return prefixField && { title, field: prefixField, key };
}
