/** The texts of the form by the names of the fields of a rollout. */
export type RolloutForm = Readonly<Record<string, string>>;

/** The items of a text with commas between them. */
export function splitList(text = ''): readonly string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

/** Throws if the text is no list of `name=value`. A label that is dropped would widen the rollout. */
export function readLabels(text = ''): readonly (readonly [name: string, value: string])[] {
  const labels = splitList(text).map((item) => {
    const at = item.indexOf('=');
    if (at < 1) throw new Error(`Write the label ${item} as name=value, such as site=north.`);
    return [item.slice(0, at).trim(), item.slice(at + 1).trim()] as const;
  });
  if (new Set(labels.map(([name]) => name)).size === labels.length) return labels;
  throw new Error('A device must have all labels, so give one value for each name.');
}

/** The ids of the devices, which people may also write as `product/id`. */
export function readIds({ product = '', devices }: RolloutForm): readonly string[] {
  return splitList(devices).map((id) => (id.startsWith(`${product}/`) ? id.slice(product.length + 1) : id));
}

/** The name of a rollout whose form has none. */
export function suggestName({ product = '', version = '' }: RolloutForm): string {
  return `${product.trim()}-${version.trim()}`.replaceAll(/[^\w.@-]+/g, '-').slice(0, 100);
}

const textFields = [
  'product',
  'file',
  'sha256',
  'version',
  'protocol',
  'property',
  'wavePause',
  'failedMax',
  'timeout',
  'hours',
];

function quote(text: string): string {
  return JSON.stringify(text);
}

function listOf(items: readonly string[]): string {
  return items.length === 0 ? '' : `[${items.map(quote).join(', ')}]`;
}

/** The YAML of a rollout. Each text is in quotes, so `2.10` stays a version. Empty fields keep their defaults. */
export function formToDocument(form: RolloutForm): { readonly name: string; readonly text: string } {
  const read = (field: string): string => form[field]?.trim() ?? '';
  const name = read('name') || suggestName(form);
  const labels = readLabels(form['labels']).map(([label, value]) => `${quote(label)}: ${quote(value)}`);
  const values = [
    ['kind', 'rollout'],
    ['name', quote(name)],
    ...textFields.map((field) => [field, read(field) && quote(read(field))]),
    ['timeZone', read('hours') && read('timeZone') && quote(read('timeZone'))],
    ['labels', labels.length === 0 ? '' : `{ ${labels.join(', ')} }`],
    ['devices', listOf(readIds(form))],
    ['waves', listOf(splitList(form['waves']))],
    ['atOnce', read('atOnce') && String(Number(read('atOnce')))],
  ];
  return { name, text: values.flatMap(([field, value]) => (value === '' ? [] : `${field}: ${value}\n`)).join('') };
}
