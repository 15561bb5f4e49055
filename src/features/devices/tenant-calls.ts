/**
 * Translates the inputs and results of device operations for the accounts of a tenant. A tenant uses its own names,
 * such as `boiler/b1`, while the directory stores cluster-wide names, which have the tenant as a prefix. Inputs also
 * get a scope, the list of selectors that limits a call to certain devices, so that a tenant never reaches the devices
 * of others.
 */
import { readField } from '../../base/errors.ts';
import { findOwnName, toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { readName, type TenantCall, unchanged } from '../../host/operations/tenant-call.ts';
import type { DeviceEntry, DeviceLogEntry, DevicePage, DeviceQuery, DeviceStatus } from './api.ts';
import type { ProductModel } from './api/product.ts';
import type { Scoped } from './caller-scope.ts';

type DeviceInput = Scoped<{ readonly device: string }>;

/** Translates a tenant's input for a method about one device to cluster-wide names. */
export function toClusterDevice<Input extends DeviceInput>(input: Input, tenant: string): Input {
  return { ...input, device: readName(tenant, input.device), scope: toClusterScope(input, tenant) };
}

/** The tenant translation of a method about one device whose result contains no names. */
export const deviceOfTenant = { input: toClusterDevice, output: unchanged };

/** Translates a tenant's filter or query. Its scope confines the directory to the tenant's devices. */
export function toClusterQuery(query: Scoped<DeviceQuery> | undefined, tenant: string): Scoped<DeviceQuery> {
  return { ...toClusterNames(query ?? {}, tenant), scope: toClusterScope(query ?? {}, tenant) };
}

/** Translates a tenant's input for `commandAll`. */
export function toClusterCommand<Input extends Scoped<{ readonly filter: DeviceQuery }>>(
  input: Input,
  tenant: string,
): Input {
  return { ...input, filter: toClusterNames(input.filter, tenant), scope: toClusterScope(input, tenant) };
}

/** Translates a tenant's input for `history`. */
export function toClusterHistory<Input extends DeviceInput & { readonly stream?: string }>(
  input: Input,
  tenant: string,
): Input {
  const { stream } = input;
  return { ...toClusterDevice(input, tenant), ...(stream !== undefined && { stream: readName(tenant, stream) }) };
}

/** Translates a tenant's input for `put`. */
export function toClusterEntry<Input extends DeviceInput & { readonly entry?: DeviceEntry }>(
  input: Input,
  tenant: string,
): Input {
  const parent = readField(input.entry, 'parent') ?? '';
  const entry = parent === '' ? {} : { entry: { ...input.entry, parent: readName(tenant, parent) } };
  return { ...toClusterDevice(input, tenant), ...entry };
}

/**
 * Translates a status, info or outcome to the tenant's own names. Returns `undefined` if the device does not belong to
 * the tenant.
 */
export function findOwnRow<Row extends Pick<DeviceStatus, 'device'>>(row: Row, tenant: string): Row | undefined {
  const device = findOwnName(tenant, row.device);
  if (device === undefined) return undefined;
  const translated = ['parent', 'via', 'message'].flatMap((field) => {
    const text = readField(row, field);
    return typeof text === 'string' ? [[field, stripTenantPrefixes(tenant, text)]] : [];
  });
  return { ...row, ...Object.fromEntries(translated), device };
}

/** Translates a page of `list` to the tenant's own names. */
export function toOwnPage({ devices, next }: DevicePage, tenant: string): DevicePage {
  const translated = devices.flatMap((info) => findOwnRow(info, tenant) ?? []);
  return next === undefined ? { devices: translated } : { devices: translated, next: toOwnName(next) };
}

/** Translates the log of a device to the tenant's own names. */
export function toOwnLog(entries: readonly DeviceLogEntry[], tenant: string): readonly DeviceLogEntry[] {
  return entries.map((entry) => ({ ...entry, text: stripTenantPrefixes(tenant, entry.text) }));
}

/** The tenant translation of `products`, which returns only the tenant's products. */
export const productsOfTenant: TenantCall<void, readonly ProductModel[]> = {
  input: unchanged,
  output: (models, tenant) =>
    models.flatMap((model) => {
      const name = findOwnName(tenant, model.name);
      return name === undefined ? [] : [{ ...model, name }];
    }),
};

/** Translates the scope of a tenant's caller. The result contains only devices of that tenant. */
export function toClusterScope({ scope = ['*'] }: Scoped<object>, tenant: string): readonly string[] {
  return scope.map((selector) => readName(tenant, selector));
}

function toClusterNames({ product, parent, devices, after = '', ...rest }: DeviceQuery, tenant: string): DeviceQuery {
  return {
    ...rest,
    ...(product !== undefined && { product: readName(tenant, product) }),
    ...(parent !== undefined && { parent: readName(tenant, parent) }),
    ...(devices !== undefined && { devices: devices.map((device) => readName(tenant, device)) }),
    ...(after !== '' && { after: readName(tenant, after) }),
  };
}
