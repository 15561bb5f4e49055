/**
 * Adapts the history service to callers that belong to a tenant. A tenant uses short names for its products, devices
 * and histories, which are stored cluster-wide with the tenant's prefix. These functions add the prefix to requests,
 * and remove it from responses.
 */
import { readField } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { findOwnName, toClusterName, toOwnName, stripTenantPrefixes } from '../../base/tenant-names.ts';
import { readName, type TenantCall, unchanged } from '../../host/operations/tenant-call.ts';
import type { DeviceName } from '../devices/api.ts';
import type {
  HistoryAnswer,
  HistoryCompleteness,
  HistoryEntry,
  HistoryInfo,
  HistoryMove,
  HistoryPage,
  HistoryPoint,
  HistoryRange,
  HistoryWrittenPoint,
} from './api.ts';
import type { ScopedInput, WriteRequest, WriteResult } from './wires.ts';

/**
 * Converts the names in a tenant's query to their cluster-wide form. The service restricts it to the histories of
 * `tenant` and the devices of `scope`.
 */
export function toClusterQuery<Input extends ScopedInput<HistoryRange>>(input: Input, tenant: string): Input {
  const { product, parent, history, devices } = input;
  return {
    ...toClusterCaller(input, tenant),
    ...(product !== undefined && { product: readName(tenant, product) }),
    ...(parent !== undefined && { parent: readName(tenant, parent) }),
    ...(history !== undefined && { history: readName(tenant, history) }),
    ...(devices !== undefined && { devices: toList('devices', devices).map((device) => readName(tenant, device)) }),
  };
}

/** Converts the names in the result of `query` to the form that the tenant sees. */
export function toOwnResult(result: HistoryAnswer, tenant: string): HistoryAnswer {
  const series = result.series.map((one) => ({ ...one, group: findOwnName(tenant, one.group) ?? one.group }));
  return { ...toOwnNotes(result, tenant), series };
}

/** Converts a page of points for a tenant, and drops those of other tenants. */
export function toOwnPoints(page: HistoryPage<HistoryPoint>, tenant: string): HistoryPage<HistoryPoint> {
  const items = page.items.flatMap((point) => {
    const device = findOwnName(tenant, point.device);
    return device === undefined ? [] : [{ ...point, device }];
  });
  return { ...toOwnNotes(page, tenant), items };
}

/**
 * Converts a page of entries for a tenant. Values that the cluster wrote (all but those of events) contain cluster-wide
 * names, which are converted too.
 */
export function toOwnEntries(page: HistoryPage<HistoryEntry>, tenant: string): HistoryPage<HistoryEntry> {
  const items = page.items.flatMap((entry) => {
    // An empty name means that the entry belongs to no device.
    const device = entry.device === '' ? '' : findOwnName(tenant, entry.device);
    if (device === undefined) return [];
    const value: unknown =
      entry.kind === 'event' ? entry.value : JSON.parse(stripTenantPrefixes(tenant, toJson(entry.value)));
    return [{ ...entry, device, name: findOwnName(tenant, entry.name) ?? entry.name, value }];
  });
  return { ...toOwnNotes(page, tenant), items };
}

/** Adapts `list` to a tenant. */
export const listOfTenant: TenantCall<ScopedInput<object> | undefined, readonly HistoryInfo[]> = {
  input: (_given, tenant) => ({ tenant }),
  output: (infos, tenant) =>
    infos.flatMap(({ products, ...info }) => {
      const name = findOwnName(tenant, info.name);
      return name === undefined ? [] : [{ ...info, name, ...(products && { products: products.map(toOwnName) }) }];
    }),
};

/** Adapts `write` to a tenant. */
export const writeOfTenant: TenantCall<ScopedInput<WriteRequest>, WriteResult> = {
  input: (input, tenant) => ({
    ...toClusterCaller(input, tenant),
    points: toList('points', input.points).map((point) => toClusterPoint(point, tenant)),
  }),
  output: ({ points, faults }, tenant) => ({
    points,
    faults: faults.map(({ index, message }) => ({ index, message: stripTenantPrefixes(tenant, message) })),
  }),
};

/** Adapts `remove` to a tenant. */
export const removeOfTenant: TenantCall<ScopedInput<{ readonly device: DeviceName }>, void> = {
  input: (input, tenant) => ({ ...toClusterCaller(input, tenant), device: readName(tenant, input.device) }),
  output: unchanged,
};

/** Converts the names in a tenant's correction to their cluster-wide form. */
export function toClusterCorrection<Input extends ScopedInput<Pick<HistoryMove, 'device' | 'history'>>>(
  input: Input,
  tenant: string,
): Input {
  return { ...toClusterQuery(input, tenant), device: readName(tenant, input.device) };
}

/** Converts the names in a tenant's `move` to their cluster-wide form. */
export function toClusterMove(input: ScopedInput<HistoryMove>, tenant: string): ScopedInput<HistoryMove> {
  return { ...toClusterCorrection(input, tenant), target: readName(tenant, input.target) };
}

function toClusterPoint(point: HistoryWrittenPoint, tenant: string): HistoryWrittenPoint {
  return { ...point, device: readName(tenant, readField(point, 'device')) };
}

/**
 * Adds the tenant to a request, and prefixes the selectors of its scope, which lists the devices that the caller may
 * access. No scope means all devices of the tenant.
 */
function toClusterCaller<Input extends ScopedInput<object>>(input: Input, tenant: string): Input {
  return { ...input, tenant, scope: (input.scope ?? ['*']).map((selector) => toClusterName(tenant, selector)) };
}

function toOwnNotes<Result extends HistoryCompleteness>(result: Result, tenant: string): Result {
  return { ...result, ...(result.notes && { notes: result.notes.map((note) => stripTenantPrefixes(tenant, note)) }) };
}

function toList<Item>(option: string, value: readonly Item[]): readonly Item[] {
  if (Array.isArray(value)) return value;
  throw optionError(option, 'give a list', value);
}
