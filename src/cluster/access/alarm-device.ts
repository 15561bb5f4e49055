/**
 * Determines which device an alarm is about, so that an account that is restricted to some devices sees only their
 * alarms. A rule raises one alarm per *key*, the string by which it groups its events, and that key need not be a
 * device name.
 */
import { readField } from '../../base/errors.ts';
import { findOwnName, findTenant, toClusterName } from '../../base/tenant-names.ts';

/** The fields of an alarm that determine which device it belongs to. */
export interface AlarmNames {
  readonly rule: string;
  readonly key: string;
  readonly value?: unknown;
  readonly device?: unknown;
  readonly tenant?: unknown;
  readonly edge?: unknown;
}

/**
 * Returns the cluster-wide name of the device that an alarm belongs to, which is `product/id` with the tenant's prefix,
 * if any. The first of these applies: the device that its value names (as a device report does), its `device` field,
 * its key. The tenant is the one in the field `tenant`, or else that of the rule.
 */
export function alarmToDevice({ rule, key, value, device: deviceField, tenant, edge }: AlarmNames): string {
  // The value of an edge's alarm has the device's name at the edge, and only the field has its name at the hub.
  if (typeof edge === 'string' && typeof deviceField === 'string') return deviceField;
  const device = findAlarmDevice(value, deviceField) ?? key;
  if (typeof tenant !== 'string') return toClusterName(findTenant(rule), device);
  return toClusterName(tenant, findOwnName(tenant, device) ?? device);
}

/**
 * Returns the device that the value of an alarm names, or else `device`. A report from an edge with a topic prefix names
 * its device without that prefix, so `device` wins if it only adds one, as `boiler/hall/b1` does to `boiler/b1`.
 */
export function findAlarmDevice(value: unknown, device: unknown): string | undefined {
  const named = findValueDevice(value);
  if (typeof device !== 'string') return named;
  if (named === undefined) return device;
  const slash = named.indexOf('/');
  return device.startsWith(named.slice(0, slash + 1)) && device.endsWith(named.slice(slash)) ? device : named;
}

/** Returns `product/id` if the value has the fields `product` and `device`, as a report does. */
export function findValueDevice(value: unknown): string | undefined {
  const [product, id] = [readField(value, 'product'), readField(value, 'device')];
  return typeof product === 'string' && typeof id === 'string' ? `${product}/${id}` : undefined;
}
