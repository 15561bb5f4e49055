import { withoutUndefined } from '../../../base/option-checks.js';
import { findTenant, toOwnName } from '../../../base/tenant-names.js';
import type { DeviceFilter, DeviceInfo, DeviceQuery, DeviceStatus, DeviceWanted } from '../api.js';
import { findDisplayName } from '../api/display-name.js';
import { nameToRef } from './device-name.js';
import type { DeviceRecord } from './device-record.js';
import { secretNamesOf } from './sealed-secrets.js';
import { type Labels, selects } from '../../../cluster/access/scope.js';

/** The state of a device as watchers get it from the owner, with what their filters need. */
export interface StateEvent extends DeviceStatus, Pick<DeviceInfo, 'labels' | 'parent'> {
  readonly version: number;
  /** The epoch of the node that has the device now. */
  readonly epoch?: number;
  readonly wanted?: Pick<DeviceWanted, 'version' | 'state'>;
}

/** A filter, and the devices that its user may see: `*`, `product/*`, `product/id` or `label=value`. */
export interface ScopedFilter extends DeviceFilter {
  readonly scope?: readonly string[] | undefined;
  /** See `toSentFilter`. */
  readonly withWanted?: Pick<DeviceFilter, 'devices'>;
}

/** A query with a scope. */
export type ScopedQuery = DeviceQuery & ScopedFilter;

/** A filter for the way to other nodes. An earlier release ignores `wanted` and would select all its devices, so it gets an empty list of names. */
export function toSentFilter<Filter extends ScopedFilter>(filter: Filter): Filter {
  if (filter.wanted === undefined) return filter;
  return { ...filter, devices: [], withWanted: withoutUndefined({ devices: filter.devices }) };
}

function toStatus(device: string, { claim }: DeviceRecord): DeviceStatus {
  if (claim === undefined) return { device, state: 'unknown' };
  const { state, sinceMs, node, reason, via, edge } = claim;
  return withoutUndefined({ device, state, sinceMs, node, reason, via, edge });
}

/** What watchers learn of a record. */
export function toStateEvent(name: string, record: DeviceRecord): StateEvent {
  const { entry, claim, sync, revision: version } = record;
  const wanted = sync?.state && { version: sync.version, state: sync.state };
  const epoch = claim?.session === undefined ? undefined : claim.epoch;
  return Object.assign(
    toStatus(name, record),
    withoutUndefined({ labels: entry?.labels, parent: entry?.parent, version, epoch, wanted }),
  );
}

/** What callers learn of a record. */
export function toInfo(
  device: string,
  record: DeviceRecord,
  wanted?: DeviceWanted,
  refused?: DeviceInfo['refused'],
): DeviceInfo {
  const { secrets, ...entry } = record.entry ?? {};
  const kept = (record.kept ?? []).map(({ id, name, untilMs }) => ({ id, name, untilMs }));
  const more = withoutUndefined({
    displayName: findDisplayName(entry.labels),
    secretNames: secrets && secretNamesOf(secrets),
    kept: kept.length > 0 ? kept : undefined,
    wanted,
    refused,
  });
  return { ...toStatus(device, record), registered: record.entry !== undefined, ...entry, ...more };
}

/** The part of a query that is about names. Only a search needs the labels. */
export function matchesName(query: ScopedQuery, name: string, labels?: Labels): boolean {
  const { product, search, scope } = query;
  const { devices } = query.withWanted ?? query;
  if (product !== undefined && nameToRef(name).product !== product) return false;
  if (devices?.includes(name) === false) return false;
  if (search === undefined) return true;
  const texts = [isOfTenant(scope) ? toOwnName(name) : name, findDisplayName(labels) ?? ''];
  return texts.some((text) => text.toLowerCase().includes(search.toLowerCase()));
}

/** Each selector of a tenant begins with its mark, which the tenant never sees. */
export function isOfTenant(scope: ScopedFilter['scope']): boolean {
  return scope?.every((selector) => findTenant(selector) !== undefined) === true;
}

/** Says whether a query selects a device. */
export function matches(query: ScopedQuery, info: Omit<StateEvent, 'version'>): boolean {
  const { device, labels = {} } = info;
  if (!matchesName(query, device, labels) || (query.state ?? info.state) !== info.state) return false;
  if (query.wanted !== undefined && query.wanted !== info.wanted?.state) return false;
  if (query.parent !== undefined && query.parent !== (info.parent ?? info.via)) return false;
  if (Object.entries(query.labels ?? {}).some(([label, value]) => findLabel(labels, label) !== value)) return false;
  return query.scope?.some((selector) => selects(selector, device, labels)) ?? true;
}

/** Titles of spreadsheets become labels, so for a filter the last added name in another case counts if there is no exact one. Rights take only the exact name. */
export function findLabel(labels: Labels, name: string): string | undefined {
  if (Object.hasOwn(labels, name)) return labels[name];
  const lower = name.toLowerCase();
  return Object.entries(labels).findLast(([other]) => other.toLowerCase() === lower)?.[1];
}
