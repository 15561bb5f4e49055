import { findJsonName } from './device-cells.js';

/** What a column of a device file means. `key` is the name of a label, setting or secret. */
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
  /** The column also gives the secret with this name. */
  readonly secondKey?: string;
  /** The cells of this setting are JSON. */
  readonly isJson?: boolean;
}

/** Titles in lower case, without spaces and punctuation. Of several in one file the first counts, and the others are labels. */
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

/** These name the product only if the command does not. */
const vagueProducts: ReadonlySet<string> = new Set(['deviceprofile', 'devicetype', 'type', 'model']);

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

/** Says what each title means. An unknown one is a label, unless it sounds like a secret: every reader sees labels. */
export function findColumns(titles: readonly string[], hasProduct = false): readonly Column[] {
  const words = titles.map((title) =>
    title
      .normalize('NFKC')
      .toLowerCase()
      .replaceAll(/\((?:required|optional)\)|[\s_.*#-]/g, ''),
  );
  const usable = hasProduct ? words.filter((word) => !vagueProducts.has(word)) : words;
  const fields = new Map(aliases.map(([field, names]) => [names.find((name) => usable.includes(name)), field]));
  return titles.map((title, index): Column => {
    const word = words[index] ?? '';
    const field = fields.get(word);
    if (field !== undefined) return { title, field, key: '' };
    const named = findNamedColumn(title);
    if (named !== undefined) return named;
    // ThingsBoard's files have this title. Its devices log in with the token alone, and others with a password.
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

/** Says what the import makes of each column. */
export function columnsToText(columns: readonly Column[]): string {
  return columns
    .filter(({ title }) => title !== '')
    .map(({ title, field }) => (title === field || field === 'rest' ? title : `${title} (${field})`))
    .join(', ');
}

/** A column whose title says what it is, such as `label.site`. */
function findNamedColumn(title: string): Column | undefined {
  if (findJsonName(title)?.toLowerCase() === 'more') return { title, field: 'rest', key: '' };
  const [, prefix = '', key = title] = /^(label|setting|secret)s?[.:](.+)$/i.exec(title) ?? [];
  const named = (['label', 'setting', 'secret'] as const).find((kind) => kind === prefix.toLowerCase());
  if (named === 'secret' && key.toLowerCase() === 'password') return { title, field: named, key: 'password' };
  const jsonKey = named === 'setting' ? findJsonName(key) : undefined;
  if (jsonKey !== undefined) return { title, field: 'setting', key: jsonKey, isJson: true };
  return named && { title, field: named, key };
}
