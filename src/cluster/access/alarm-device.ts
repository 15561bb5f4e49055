import { readField } from '../../base/errors.js';
import { findOwnName, findTenant, toClusterName } from '../../base/tenant-names.js';

/** The fields of an alarm that say whose it is. */
export interface AlarmNames {
  readonly rule: string;
  readonly key: string;
  readonly value?: unknown;
  readonly device?: unknown;
  readonly tenant?: unknown;
}

/** An alarm belongs to the device that its value names as a report does, or else to its `device`, or else to its key. The rule of a tenant uses the tenant's names, and so does an event of `tenant`. */
export function alarmToDevice({ rule, key, value, device: given, tenant }: AlarmNames): string {
  const device = findValueDevice(value) ?? (typeof given === 'string' ? given : key);
  if (typeof tenant !== 'string') return toClusterName(findTenant(rule), device);
  return toClusterName(tenant, findOwnName(tenant, device) ?? device);
}

/** `product/id` of a value that names its device as a report does. */
export function findValueDevice(value: unknown): string | undefined {
  const [product, id] = [readField(value, 'product'), readField(value, 'device')];
  return typeof product === 'string' && typeof id === 'string' ? `${product}/${id}` : undefined;
}
