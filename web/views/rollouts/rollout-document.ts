/**
 * Converts the values of the console's Start a rollout form to the YAML document that is applied to the cluster. A
 * rollout updates the firmware of a product's devices, optionally only of those with certain labels or ids, in stages
 * called waves.
 */

/** The values of the rollout form, keyed by the field names of a rollout document. */
export type RolloutForm = Readonly<Record<string, string>>;

/** Splits a comma-separated list, and drops empty items. */
export function splitList(text = ''): readonly string[] {
  return text
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
}

/**
 * Parses a list of `name=value` labels. Throws on a malformed or repeated label, because dropping it would widen the
 * rollout.
 */
export function readLabels(text = ''): readonly (readonly [name: string, value: string])[] {
  const labels = splitList(text).map((item) => {
    const at = item.indexOf('=');
    if (at < 1) throw new Error(`Write the label ${item} as name=value, such as site=north.`);
    return [item.slice(0, at).trim(), item.slice(at + 1).trim()] as const;
  });
  if (new Set(labels.map(([name]) => name)).size === labels.length) return labels;
  throw new Error('A device must have all labels, so give one value for each name.');
}

/** Returns the device ids from the form. Users may also write an id as `product/id`. */
export function readIds({ product = '', devices }: RolloutForm): readonly string[] {
  return splitList(devices).map((id) => (id.startsWith(`${product}/`) ? id.slice(product.length + 1) : id));
}

/** Returns the default name of a rollout, made of its product and version. */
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

/**
 * Builds the YAML document of a rollout. Strings are quoted, so that a version such as `2.10` is not parsed as a
 * number. Empty fields are omitted, and keep their defaults.
 */
export function formToDocument(form: RolloutForm): { readonly name: string; readonly text: string } {
  const read = (field: string): string => form[field]?.trim() ?? '';
  const name = read('name') || suggestName(form);
  const labels = readLabels(form['labels']).map(([label, value]) => `${quote(label)}: ${quote(value)}`);
  const values = [
    ['kind', 'rollout'],
    ['name', quote(name)],
    ...textFields.map((field) => [field, read(field) && quote(read(field))]),
    // The time zone only applies to `hours`, the daily period in which updates may start.
    ['timeZone', read('hours') && read('timeZone') && quote(read('timeZone'))],
    ['labels', labels.length === 0 ? '' : `{ ${labels.join(', ')} }`],
    ['devices', listOf(readIds(form))],
    ['waves', listOf(splitList(form['waves']))],
    // The maximum number of devices that update concurrently.
    ['atOnce', read('atOnce') && String(Number(read('atOnce')))],
  ];
  return { name, text: values.flatMap(([field, value]) => (value === '' ? [] : `${field}: ${value}\n`)).join('') };
}
