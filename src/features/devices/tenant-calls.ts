import { readField } from '../../base/errors.js';
import { findOwnName, toOwnName, toOwnText } from '../../base/tenant-names.js';
import { readName, type TenantCall, unchanged } from '../../host/operations/tenant-call.js';
import type { DeviceEntry, DeviceLogEntry, DevicePage, DeviceQuery, DeviceStatus } from './api.js';
import type { ProductModel } from './api/product.js';
import type { Scoped } from './caller-scope.js';

type AboutDevice = Scoped<{ readonly device: string }>;

/** The input of a method about one device, for a tenant. */
export function toClusterDevice<Input extends AboutDevice>(input: Input, tenant: string): Input {
  return { ...input, device: readName(tenant, input.device), scope: toClusterScope(input, tenant) };
}

/** A method about one device whose answer has no names. */
export const deviceOfTenant = { input: toClusterDevice, output: unchanged };

/** A filter or a query of a tenant. Its scope keeps the directory to the tenant's devices. */
export function toClusterQuery(given: Scoped<DeviceQuery> | undefined, tenant: string): Scoped<DeviceQuery> {
  return { ...toClusterNames(given ?? {}, tenant), scope: toClusterScope(given ?? {}, tenant) };
}

/** The input of `commandAll` for a tenant. */
export function toClusterCommand<Input extends Scoped<{ readonly filter: DeviceQuery }>>(
  input: Input,
  tenant: string,
): Input {
  return { ...input, filter: toClusterNames(input.filter, tenant), scope: toClusterScope(input, tenant) };
}

/** The input of `history` for a tenant. */
export function toClusterHistory<Input extends AboutDevice & { readonly stream?: string }>(
  input: Input,
  tenant: string,
): Input {
  const { stream } = input;
  return { ...toClusterDevice(input, tenant), ...(stream !== undefined && { stream: readName(tenant, stream) }) };
}

/** The input of `put` for a tenant. */
export function toClusterEntry<Input extends AboutDevice & { readonly entry?: DeviceEntry }>(
  input: Input,
  tenant: string,
): Input {
  const parent = readField(input.entry, 'parent') ?? '';
  const entry = parent === '' ? {} : { entry: { ...input.entry, parent: readName(tenant, parent) } };
  return { ...toClusterDevice(input, tenant), ...entry };
}

/** A status, an info or an outcome with the tenant's names; `undefined` if its device is not the tenant's. */
export function findOwnRow<Row extends Pick<DeviceStatus, 'device'>>(row: Row, tenant: string): Row | undefined {
  const device = findOwnName(tenant, row.device);
  if (device === undefined) return undefined;
  const texts = ['parent', 'via', 'message'].flatMap((field) => {
    const text = readField(row, field);
    return typeof text === 'string' ? [[field, toOwnText(tenant, text)]] : [];
  });
  return { ...row, ...Object.fromEntries(texts), device };
}

/** A page of `list` for a tenant. */
export function toOwnPage({ devices, next }: DevicePage, tenant: string): DevicePage {
  const own = devices.flatMap((info) => findOwnRow(info, tenant) ?? []);
  return next === undefined ? { devices: own } : { devices: own, next: toOwnName(next) };
}

/** The log of a device for a tenant. */
export function toOwnLog(entries: readonly DeviceLogEntry[], tenant: string): readonly DeviceLogEntry[] {
  return entries.map((entry) => ({ ...entry, text: toOwnText(tenant, entry.text) }));
}

/** `products` for a tenant. */
export const productsOfTenant: TenantCall<void, readonly ProductModel[]> = {
  input: unchanged,
  output: (models, tenant) =>
    models.flatMap((model) => {
      const name = findOwnName(tenant, model.name);
      return name === undefined ? [] : [{ ...model, name }];
    }),
};

/** The scope of a caller of a tenant, which has only devices of that tenant. */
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
