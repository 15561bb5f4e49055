/**
 * Validates the input of `devices.want`, which sets desired values: the values that the cluster writes to devices until
 * they report them.
 */
import { isLabelSelector } from '../../../cluster/access/scope.ts';
import { ClusterError } from '../../../base/errors.ts';
import { findJsonError } from '../../../base/json-data.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { WantOptions } from '../api.ts';
import { wantOptions } from '../api/desired-state.ts';
import type { Products } from '../api/node-products.ts';
import type { Product } from '../api/product.ts';
import { isSmall } from '../directory/activity.ts';
import { findName, nameToRef } from '../directory/device-name.ts';
import type { Values, DesiredSpec, DesiredChange } from './machine/desired-spec.ts';

/** The device, product or label to which desired values apply. `name` is `product/id`, `product/*` or `label=value`. */
export interface Target {
  readonly kind: 'device' | 'product' | 'label';
  readonly name: string;
}

const propertiesMax = 64;
const labelLengthMax = 256;

/** Parses a target. Throws `invalid-value`. */
export function toTarget(input: unknown): Target {
  if (typeof input === 'string' && input.length <= labelLengthMax && isLabelSelector(input) && !input.endsWith('=')) {
    return { kind: 'label', name: input };
  }
  const name = typeof input === 'string' && !isLabelSelector(input) ? findName(input) : undefined;
  if (name !== undefined) return { kind: nameToRef(name).id === '*' ? 'product' : 'device', name };
  const text = `name a target as product/id, product/* or label=value, such as site=north, not ${describeGiven(input)}`;
  throw new ClusterError('invalid-value', text);
}

/**
 * Throws `invalid-value` if a tenant's product or label itself begins with a tenant prefix. No resource can have such a
 * name.
 */
export function checkNoNestedTenant({ kind, name }: Target): void {
  if (kind === 'device' || findTenant(toOwnName(name)) === undefined) return;
  throw new ClusterError('invalid-value', 'give a product or a label that does not begin with tenant--');
}

/** Validates the values and options of a caller. Throws `invalid-value`, `invalid-options` or `too-large`. */
export function toChange(values: unknown, options: WantOptions): DesiredChange & { readonly values: Values } {
  const { tolerance, confirm } = wantOptions.read('devices.want', options);
  // Allow twice the limit, because one change may remove all properties and set as many others.
  if (hasFields(values)) checkSize(values, 2 * propertiesMax);
  if (!hasFields(values) || Object.keys(values).length === 0) {
    throw new ClusterError('invalid-value', 'give the desired values as an object, such as {"limit":80}');
  }
  const error = findJsonError(values);
  if (error !== undefined) throw new ClusterError('invalid-value', `values.${error.path}: ${error.why}`);
  // Drop whatever JSON cannot represent, such as `undefined`, because no device could report it.
  const plain: unknown = JSON.parse(JSON.stringify(values));
  return { values: hasFields(plain) ? plain : {}, tolerance, confirm };
}

/** Throws `too-large`. The limits are within those of the latest values, with which the desired values are compared. */
export function checkSize(values: DesiredSpec['values'], countMax: number = propertiesMax): void {
  const names = Object.keys(values);
  if (names.length <= countMax && names.every(({ length }) => length <= 256) && isSmall('', values)) return;
  const text = `a target has at most ${propertiesMax} desired values, with 4 KiB together and names of 256 characters`;
  throw new ClusterError('too-large', text);
}

/**
 * Throws `invalid-value` if the model refuses a value. Devices of any product can have a label, so for a label one
 * model that accepts the value is enough.
 */
export function checkByModels({ kind, name }: Target, values: Values, products: Products): void {
  const targetProduct = kind === 'label' ? undefined : products.find(nameToRef(name).product);
  const tenantProducts = kind === 'label' ? listTenantProducts(name, products) : [];
  for (const [property, value] of Object.entries(values)) {
    if (value === null) continue;
    const candidates =
      targetProduct === undefined
        ? tenantProducts.filter((product) => hasProperty(product, property))
        : [targetProduct];
    let why: string | undefined;
    for (const product of candidates) {
      const checked = product.checkCommand('write', { [property]: value });
      why = checked.isRefused ? (checked.why ?? property) : undefined;
      if (why === undefined) break;
    }
    if (why !== undefined) throw new ClusterError('invalid-value', why);
  }
}

/**
 * Lists the properties set for a label that no model defines. They are not an error, because a device without a model
 * gets them.
 */
export function listUnlisted({ kind, name }: Target, values: Values, products: Products): readonly string[] {
  const tenantProducts = kind === 'label' ? listTenantProducts(name, products) : [];
  if (tenantProducts.every(({ model }) => model.properties === undefined)) return [];
  return Object.keys(values).filter(
    (property) => values[property] !== null && !tenantProducts.some((product) => hasProperty(product, property)),
  );
}

/** Lists the products of the tenant to which a label belongs. */
function listTenantProducts(label: string, products: Products): readonly Product[] {
  return products.all().filter(({ model }) => findTenant(model.name) === findTenant(label));
}

/** Whether the model of a product lists a property. */
export function hasProperty({ model }: Product, property: string): boolean {
  return Object.hasOwn(model.properties ?? {}, property);
}
