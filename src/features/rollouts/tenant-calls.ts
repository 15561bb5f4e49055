/**
 * Translates the requests and responses of rollout operations for tenants. A tenant sees its rollouts, products,
 * devices and files under its own names. Inside the cluster, these have a tenant prefix, and are called cluster names.
 */
import { findOwnName, toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { readName } from '../../host/operations/tenant-call.ts';
import type { RolloutDevicePage, RolloutStatus } from './api.ts';
import type { RolloutRequest, ScopedRequest } from './wires.ts';

/** Translates the device scope of a tenant's caller to cluster names. The default is all devices of the tenant. */
export function toClusterScope(input: ScopedRequest | undefined, tenant: string): ScopedRequest {
  return { scope: (input?.scope ?? ['*']).map((selector) => readName(tenant, selector)) };
}

/** Translates the names in a tenant's request about one rollout to cluster names. */
export function toClusterInput<Input extends RolloutRequest<{ readonly device?: string; readonly after?: string }>>(
  input: Input,
  tenant: string,
): Input {
  const { name, device, after = '' } = input;
  return {
    ...input,
    ...toClusterScope(input, tenant),
    name: readName(tenant, name),
    ...(device !== undefined && { device: readName(tenant, device) }),
    ...(after !== '' && { after: readName(tenant, after) }),
  };
}

/** Translates a status to the tenant's names. Returns `undefined` if the rollout does not belong to the tenant. */
export function findOwnStatus(status: RolloutStatus, tenant: string): RolloutStatus | undefined {
  const { product, file, reason } = status;
  const name = findOwnName(tenant, status.name);
  if (name === undefined) return undefined;
  const translated = {
    product: toOwnName(product),
    file: toOwnName(file),
    ...(reason && { reason: stripTenantPrefixes(tenant, reason) }),
  };
  return { ...status, ...translated, name };
}

/** Translates a page of devices to the tenant's names, and omits the devices of others. */
export function toOwnPage({ devices, next }: RolloutDevicePage, tenant: string): RolloutDevicePage {
  const tenantDevices = devices.flatMap((row) => {
    const device = findOwnName(tenant, row.device);
    return device === undefined ? [] : [{ ...row, device }];
  });
  return next === undefined ? { devices: tenantDevices } : { devices: tenantDevices, next: toOwnName(next) };
}
