import { dataDepthMax } from '../../../base/data.ts';
import { ClusterError } from '../../../base/errors.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { parseExactJson } from '../../../base/parse-json.ts';
import { findOwn } from '../../../base/own-property.ts';
import type { ProductModel, ProductSchemas, ValueModel } from '../api/product.ts';
import { listNames, ValueCheck } from './value-check.ts';

type Settings = Readonly<Record<string, unknown>>;

/**
 * Validates a change of a device's settings, the configuration values in its directory entry, and converts them to the
 * types that its product declares. Throws `invalid-value` for the first one that does not fit.
 */
export function checkSettings(
  product: ProductModel | undefined,
  settings: Settings,
  schemas?: ProductSchemas,
): Settings {
  const models = product?.settings;
  if (models === undefined) return settings;
  // `true` selects the strict check that commands get. The first error is left in `check.firstError`.
  const check = new ValueCheck(true);
  const typed = Object.entries(settings).map(([name, value]) => {
    // An empty string removes a setting, even one that was set before the product declared its settings.
    if (value === '' || value === undefined) return [name, value] as const;
    const model = findOwn(models, name);
    if (model === undefined) {
      throw new ClusterError(
        'invalid-value',
        `the product has no setting ${describeGiven(name)}; ${listNames(models)}`,
      );
    }
    const converted = check.value(`setting ${name}`, fromString(name, value, model), model);
    check.refine(`setting ${name}`, converted, schemas?.settings.get(name));
    return [name, converted] as const;
  });
  if (check.firstError !== undefined) throw new ClusterError('invalid-value', check.firstError);
  return Object.fromEntries(typed);
}

/** Parses a value that was given as a string, since command-line flags and spreadsheet cells can hold nothing else. */
function fromString(name: string, value: unknown, { type }: ValueModel): unknown {
  if (typeof value !== 'string') return value;
  // A spreadsheet saves true as TRUE.
  if (type === 'boolean' && /^(?:true|false)$/i.test(value)) return value.toLowerCase();
  if (type !== 'object' && type !== 'list') return value;
  try {
    return parseExactJson(value, dataDepthMax - 2);
  } catch (cause) {
    const example = type === 'list' ? '[1, 2]' : '{"on": true}';
    const text = `setting ${name} is ${describeGiven(value)}: give JSON, such as ${example}`;
    throw new ClusterError('invalid-value', text, { cause });
  }
}
