/**
 * Groups devices and alarms into sites, for the console's Sites pages. A site is not stored anywhere: it is the set of
 * devices that have the same value for a label, such as `site=north`.
 */
import { findTenant, toClusterName, toOwnName } from '../../../src/base/tenant-names.ts';
import type { DeviceInfo, DeviceState } from '../../../src/features/devices/api.ts';
import { listOtherLabels } from '../../../src/features/devices/api/display-name.ts';
import { findLabel } from '../../../src/features/devices/directory/device-info.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { compareNames } from '../../data/format.ts';

/** The fields of a device that the site pages need. */
export type SiteDevice = Pick<DeviceInfo, 'device' | 'state' | 'labels'>;

/** A site: the devices that have the same value for a label. */
export interface SiteRow {
  readonly site: string;
  readonly devices: ReadonlySet<string>;
  readonly counts: Readonly<Record<DeviceState, number>>;
}

/**
 * Returns the label names by which devices can be grouped: `site` first, then the most common. Names are
 * case-insensitive, as in filters.
 */
export function listLabelNames(devices: readonly SiteDevice[]): readonly string[] {
  const counts = new Map<string, { readonly name: string; count: number }>();
  for (const [name] of devices.flatMap(({ labels }) => listOtherLabels(labels))) {
    // `site` starts with a count that no other label can exceed, so that it sorts first.
    const entry = counts.get(name.toLowerCase()) ?? { name, count: /^site$/i.test(name) ? devices.length : 0 };
    counts.set(name.toLowerCase(), { ...entry, count: entry.count + 1 });
  }
  return [...counts.values()].toSorted((left, right) => right.count - left.count).map(({ name }) => name);
}

/**
 * Returns the site name for a device's label value. Two tenants, which are customers who share the cluster, may both
 * use `site=north`. To keep their sites apart, the name gets the prefix of the device's tenant, as in
 * `tenant--acme.north`. Only an operator of the cluster sees such prefixes.
 */
export function toSite(device: string, value: string): string {
  return toClusterName(findTenant(device), value);
}

/** One row for each value of a label, sorted by name. */
export function toSiteRows(devices: readonly SiteDevice[], labelName: string): readonly SiteRow[] {
  const rows = new Map<string, { site: string; devices: Set<string>; counts: Record<DeviceState, number> }>();
  for (const { device, state, labels = {} } of devices) {
    const value = findLabel(labels, labelName);
    if (value === undefined) continue;
    const site = toSite(device, value);
    const row = rows.get(site) ?? {
      site,
      devices: new Set(),
      counts: { online: 0, offline: 0, silent: 0, unknown: 0 },
    };
    rows.set(site, row);
    row.devices.add(device);
    row.counts[state] += 1;
  }
  return [...rows.values()].toSorted((left, right) => compareNames(left.site, right.site));
}

/**
 * Whether an alarm belongs to a site. It does in three cases:
 * - Its device is one of the site's devices.
 * - Its device is the name under which a rule publishes the site's totals, such as `site/north`.
 * - It has no device, and its key, the string by which its rule separates alarms, is the name of the site. A rule
 *   raises such an alarm on a total over the site's devices.
 */
export function isOfSite(
  { rule, key }: Pick<Alarm, 'rule' | 'key'>,
  device: string | undefined,
  labelName: string,
  { site, devices }: Pick<SiteRow, 'site' | 'devices'>,
): boolean {
  return device === undefined
    ? toClusterName(findTenant(rule), key) === site
    : devices.has(device) || device === toTotalDevice(labelName, site);
}

/** Returns the device name under which a rule conventionally publishes the totals of a site. */
export function toTotalDevice(labelName: string, site: string): string {
  return toClusterName(findTenant(site), `${labelName.toLowerCase()}/${toOwnName(site)}`);
}
