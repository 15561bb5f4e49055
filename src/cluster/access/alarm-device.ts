import { readField } from '../../core/errors.js';
import { findOwnName, findTenant, toClusterName } from '../../core/tenant-names.js';

/** The fields of an alarm that say whose it is. */
export interface AlarmNames {
  readonly rule: string;
  readonly key: string;
  readonly value?: unknown;
  readonly tenant?: unknown;
}

/** An alarm belongs to the device that its key names as `product/id`, or that its value names as a report does. The rule of a tenant uses the tenant's names, and so does an event of `tenant`. */
export function alarmToDevice({ rule, key, value, tenant }: AlarmNames): string {
  const [product, id] = [readField(value, 'product'), readField(value, 'device')];
  const device = typeof product === 'string' && typeof id === 'string' ? `${product}/${id}` : key;
  if (typeof tenant !== 'string') return toClusterName(findTenant(rule), device);
  return toClusterName(tenant, findOwnName(tenant, device) ?? device);
}
