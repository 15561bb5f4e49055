/** Applies the model of a product to a single value that does not come in a report, such as a cell of a file. */
import { keyToPath, pathToKeys } from '../../../base/value-paths.ts';
import { findOwn } from '../../../base/own-property.ts';
import { ValueCheck } from '../models/value-check.ts';
import type { Checked, ProductModel, ValueModel } from './product.ts';

/** A property that a product declares, or a field of one. */
export interface DeclaredProperty {
  /** The path under which a history stores its reports. A dot within a name is escaped: `pm2\.5`. */
  readonly path: string;
  readonly model: ValueModel;
  readonly product: ProductModel;
}

/**
 * Finds what a product declares under a name in which a dot may separate fields, as in `motor.rpm`, or belong to a
 * name, as in `pm2.5`. If both are declared, the dot separates, because the other meaning can be written with an
 * escape.
 */
export function findDeclaredProperty(product: ProductModel, name: string): DeclaredProperty | undefined {
  const found = product.properties && findField({ type: 'object', fields: product.properties }, pathToKeys(name));
  return found && { ...found, product };
}

/** Validates a value and converts it to its declared type, exactly as in a report. */
export function checkDeclaredValue({ path, model, product }: DeclaredProperty, value: unknown): Checked<unknown> {
  const check = new ValueCheck(false, true);
  const converted = check.value(path, value, model);
  const why = check.firstError;
  return { value: converted, why, isRefused: why !== undefined && product.ifInvalid === 'refuse' };
}

function findField(parent: ValueModel, keys: readonly string[]): Omit<DeclaredProperty, 'product'> | undefined {
  // A history stores a list as a whole, so its items have no paths.
  if (parent.type !== 'object') return undefined;
  for (let count = 1; count <= keys.length; count += 1) {
    const name = keys.slice(0, count).join('.');
    const model = findOwn(parent.fields, name) ?? parent.items;
    if (model === undefined) continue;
    if (count === keys.length) return { path: keyToPath(name), model };
    const inner = findField(model, keys.slice(count));
    if (inner !== undefined) return { path: `${keyToPath(name)}.${inner.path}`, model: inner.model };
  }
  return undefined;
}
