/**
 * Converts the directory's record of a device to what callers and watchers see, and checks devices against the filters
 * of `list`, `count` and `watch`. A record has the device's `entry` with its labels and settings, its connection state,
 * and in `sync` its progress towards the desired values.
 */
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import type { DeviceFilter, DeviceInfo, DeviceQuery, DeviceStatus, DeviceWanted } from '../api.ts';
import { findDisplayName } from '../api/display-name.ts';
import { nameToRef } from './device-name.ts';
import type { DeviceRecord } from './device-record.ts';
import { secretNamesOf } from './sealed-secrets.ts';
import { type Labels, selects } from '../../../cluster/access/scope.ts';

/**
 * The state of a device as the node that owns its record sends it to watchers, with the fields that their filters need.
 * `version` is the record's revision.
 */
export interface StateEvent extends DeviceStatus, Pick<DeviceInfo, 'labels' | 'parent'> {
  readonly version: number;
  /** Identifies the current run of the node to which the device is connected. Missing if it is not connected. */
  readonly epoch?: number;
  readonly wanted?: Pick<DeviceWanted, 'version' | 'state'>;
}

/**
 * A filter plus a `scope`, which lists the devices that the caller may see: `*`, `product/*`, `product/id` or
 * `label=value`.
 */
export interface ScopedFilter extends DeviceFilter {
  readonly scope?: readonly string[] | undefined;
}

export type ScopedQuery = DeviceQuery & ScopedFilter;

function toStatus(device: string, { claim: connection }: DeviceRecord): DeviceStatus {
  if (connection === undefined) return { device, state: 'unknown' };
  const { state, sinceMs, node, reason, via, edge } = connection;
  return withoutUndefined({ device, state, sinceMs, node, reason, via, edge });
}

/** Converts a record to the event that watchers receive. */
export function toStateEvent(name: string, record: DeviceRecord): StateEvent {
  const { entry, claim: connection, sync, revision: version } = record;
  const desired = sync?.state && { version: sync.version, state: sync.state };
  const epoch = connection?.session === undefined ? undefined : connection.epoch;
  return Object.assign(
    toStatus(name, record),
    withoutUndefined({ labels: entry?.labels, parent: entry?.parent, version, epoch, wanted: desired }),
  );
}

/** Converts a record to the info that callers receive. */
export function toInfo(
  device: string,
  record: DeviceRecord,
  desired?: DeviceWanted,
  refused?: DeviceInfo['refused'],
): DeviceInfo {
  const { secrets, ...entry } = record.entry ?? {};
  const queued = (record.kept ?? []).map(({ id, name, untilMs }) => ({ id, name, untilMs }));
  const more = withoutUndefined({
    displayName: findDisplayName(entry.labels),
    secretNames: secrets && secretNamesOf(secrets),
    kept: queued.length > 0 ? queued : undefined,
    wanted: desired,
    refused,
  });
  return { ...toStatus(device, record), registered: record.entry !== undefined, ...entry, ...more };
}

/**
 * Applies only the conditions of a query that concern names. `labels` is needed only for `search`, which also matches
 * the display name.
 */
export function matchesName(query: ScopedQuery, name: string, labels?: Labels): boolean {
  const { product, devices, search, scope } = query;
  if (product !== undefined && nameToRef(name).product !== product) return false;
  if (devices?.includes(name) === false) return false;
  if (search === undefined) return true;
  const searchedNames = [isOfTenant(scope) ? toOwnName(name) : name, findDisplayName(labels) ?? ''];
  return searchedNames.some((text) => text.toLowerCase().includes(search.toLowerCase()));
}

/**
 * Checks whether a scope belongs to a tenant. Each of its selectors begins with the tenant prefix, which the tenant
 * never sees.
 */
export function isOfTenant(scope: ScopedFilter['scope']): boolean {
  return scope?.every((selector) => findTenant(selector) !== undefined) === true;
}

/** Checks whether a query selects a device. */
export function matches(query: ScopedQuery, info: Omit<StateEvent, 'version'>): boolean {
  const { device, labels = {} } = info;
  if (!matchesName(query, device, labels) || (query.state ?? info.state) !== info.state) return false;
  if (query.wanted !== undefined && query.wanted !== info.wanted?.state) return false;
  if (query.parent !== undefined && query.parent !== (info.parent ?? info.via)) return false;
  if (Object.entries(query.labels ?? {}).some(([label, value]) => findLabel(labels, label) !== value)) return false;
  return query.scope?.some((selector) => selects(selector, device, labels)) ?? true;
}

/**
 * Looks up a label for a filter. Labels often come from spreadsheet titles such as `Site`, which a filter for `site`
 * should find. So without an exact match, the last label whose name differs only in case is used. Permission checks do
 * not use this function, and accept only the exact name.
 */
export function findLabel(labels: Labels, name: string): string | undefined {
  if (Object.hasOwn(labels, name)) return labels[name];
  const lower = name.toLowerCase();
  return Object.entries(labels).findLast(([other]) => other.toLowerCase() === lower)?.[1];
}
