/**
 * Resolves the filters of a history query (product, labels, parent or names) to devices, and to the stores that have
 * their data. A store is the storage of one history, which records certain products. It also enforces the caller's
 * `scope`, the list of device selectors that its role permits. An undefined scope permits all devices.
 */
import { isLabelSelector, type Labels, selects } from '../../../cluster/access/scope.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, toClusterName, toOwnName } from '../../../base/tenant-names.ts';
import type { DevicePage, DeviceQuery } from '../../devices/api.ts';
import type { LastValue } from '../../devices/api/device-attributes.ts';
import { nameToRef, toName } from '../../devices/api/device-names.ts';
import type { HistoryStores, NamedStore, StoreCompleteness } from '../history-store.ts';
import type { RangeRequest } from './query-fields.ts';

/** The dependencies and the mutable state of one running query. */
export interface QueryContext {
  readonly stores: HistoryStores;
  readonly listDirectory: (query: DeviceQuery & { readonly scope?: readonly string[] }) => Promise<DevicePage>;
  /**
   * Corrects the latest values of a device in the device directory. It stores the values that `change` returns, unless
   * newer ones have arrived.
   */
  readonly changeLatest?: (
    device: string,
    change: (latest: readonly LastValue[]) => Promise<readonly LastValue[]>,
  ) => Promise<void>;
  readonly cancel: CancelToken;
  /** Yields to other work on the node. Throws `cancelled` if the query was cancelled. */
  readonly pause: () => Promise<void>;
  /** Notes that explain where the result is incomplete or estimated. */
  readonly notes: Set<string>;
  /** The completeness that each store has reported for this query, by the name of the store. */
  readonly promised: Map<string, StoreCompleteness>;
}

/** The fields of a query that select devices. */
export type DeviceCriteria = Partial<Omit<RangeRequest, 'from' | 'to' | 'zone'>>;

/** A sorted list of devices whose history is in the same store. */
export interface StorePart {
  readonly store: NamedStore;
  readonly devices: readonly string[];
}

/** The devices that a query has selected. */
export interface ChosenDevices {
  /** The devices in sorted order, split wherever the store changes. A store can therefore have several parts. */
  readonly parts: readonly StorePart[];
  /** Labels by device. Empty unless the query needs them. */
  readonly labels: ReadonlyMap<string, Labels>;
}

/** Maximum number of devices that one query may select. */
export const devicesMax = 200_000;

/** Selects the stores that a query has to read. Throws `not-found` if there is none. */
export function chooseStores(stores: HistoryStores, criteria: DeviceCriteria): readonly NamedStore[] {
  const { tenant, history, product, devices } = criteria;
  const all = stores.list(tenant);
  if (history !== undefined) {
    const named = all.filter(({ name }) => name === history);
    if (named.length > 0) return named;
    throw new ClusterError('not-found', `there is no history ${history}: see scalebus readings histories`);
  }
  const products =
    devices?.map((device) => productOf(toName(device))) ?? (product === undefined ? undefined : [product]);
  if (products !== undefined) {
    const storeNames = new Set([...new Set(products)].map((one) => requireStore(stores, one).name));
    return all.filter(({ name }) => storeNames.has(name));
  }
  if (all.length > 0) return all;
  throw new ClusterError('not-found', 'nothing records a history: apply a document of the kind history');
}

/** The store that records a product. Throws `not-found`. */
export function requireStore(stores: HistoryStores, product: string): NamedStore {
  const store = stores.find(product);
  if (store !== undefined) return store;
  throw new ClusterError('not-found', `product ${product} has no history: name it in a document of the kind history`);
}

/** Whether a query has no device filter, and its caller may see all devices. */
export function choosesAll({ product, devices, labels = {}, parent, scope, tenant }: DeviceCriteria): boolean {
  const isFiltered = (product ?? devices ?? parent) !== undefined || Object.keys(labels).length > 0;
  return !isFiltered && (scope?.includes(toClusterName(tenant, '*')) ?? true);
}

/**
 * Finds the devices that a query selects and its caller may see. Rejects with `unauthorized` if the query names a
 * device outside its scope.
 */
export async function chooseDevices(
  context: QueryContext,
  criteria: DeviceCriteria,
  needsLabels = false,
): Promise<ChosenDevices> {
  const { scope } = criteria;
  const namedDevices = criteria.devices?.map(toName);
  if (namedDevices !== undefined) await requireDevices(context, scope, namedDevices);
  const stores = chooseStores(context.stores, criteria);
  // Only the device directory knows labels and parents. Without such a filter, the devices are those that the query
  // names, or those that have data in the stores.
  const filtersByDirectory = criteria.parent !== undefined || Object.keys(criteria.labels ?? {}).length > 0;
  const hasLabelScope = namedDevices === undefined && hasLabelSelector(scope);
  const mustReadLabels = filtersByDirectory || needsLabels || hasLabelScope;
  const labels = mustReadLabels ? await readLabels(context, criteria) : new Map<string, Labels>();
  const isAllowed = (device: string): boolean =>
    namedDevices !== undefined || isInScope(scope, device, labels.get(device));
  const found = filtersByDirectory
    ? labels.keys()
    : (namedDevices ?? (await listStoredDevices(context, criteria, stores, isAllowed)));
  const devices = [...new Set<string>(found)].filter(isAllowed).toSorted();
  return { parts: await toParts(context, criteria, devices), labels };
}

async function toParts(
  context: QueryContext,
  criteria: DeviceCriteria,
  devices: readonly string[],
): Promise<readonly StorePart[]> {
  const [namedStore] = criteria.history === undefined ? [] : chooseStores(context.stores, criteria);
  const parts: { readonly store: NamedStore; readonly devices: string[] }[] = [];
  for (const [index, device] of devices.entries()) {
    if (index % 1024 === 1023) await context.pause();
    const product = productOf(device);
    if (product !== (criteria.product ?? product)) continue;
    const [store, part] = [namedStore ?? context.stores.find(product), parts.at(-1)];
    if (store === undefined) context.notes.add(`product ${product} has no history`);
    else if (part?.store.name === store.name) part.devices.push(device);
    else parts.push({ store, devices: [device] });
  }
  return parts;
}

/** Rejects with `unauthorized` unless all these devices are in the scope. */
export async function requireDevices(
  context: QueryContext,
  scope: readonly string[] | undefined,
  devices: readonly string[],
): Promise<void> {
  // A device that the scope does not allow by its name may still be allowed by its labels.
  const notAllowedByName = [...new Set(devices)].filter((device) => !isInScope(scope, device));
  const hasLabels = hasLabelSelector(scope);
  for (let at = 0; at < notAllowedByName.length; at += 1000) {
    const batch = notAllowedByName.slice(at, at + 1000);
    const labels = hasLabels ? await readLabels(context, { devices: batch }) : undefined;
    const forbidden = batch.find((device) => !isInScope(scope, device, labels?.get(device)));
    if (forbidden === undefined) continue;
    throw new ClusterError(
      'unauthorized',
      `the account may not use device ${forbidden}: add it to devices in its role`,
    );
  }
}

/** The cluster-wide name of a device's product. */
export function productOf(device: string): string {
  return nameToRef(device).product;
}

function hasLabelSelector(scope: readonly string[] | undefined): boolean {
  return scope?.some((one) => isLabelSelector(toOwnName(one))) === true;
}

function isInScope(scope: readonly string[] | undefined, device: string, labels: Labels = {}): boolean {
  return scope?.some((selector) => selects(selector, device, labels)) ?? true;
}

async function readLabels(
  { listDirectory, pause }: QueryContext,
  criteria: DeviceCriteria,
): Promise<Map<string, Labels>> {
  const { product, labels, parent, scope, devices } = criteria;
  const query = withoutUndefined({ product, labels, parent, scope, devices: devices?.map(toName), limit: 1000 });
  const found = new Map<string, Labels>();
  // `after` is the cursor: empty for the first page, and undefined after the last.
  for (let after: string | undefined = ''; after !== undefined;) {
    const page: DevicePage = await listDirectory({ ...query, after });
    for (const info of page.devices) found.set(info.device, info.labels ?? {});
    checkCount(found.size);
    after = page.next;
    await pause();
  }
  return found;
}

/**
 * Lists the allowed devices that have data in the stores. Unless the query names a history, products that another
 * history now records are omitted with a note.
 */
async function listStoredDevices(
  { stores: all, cancel, pause, notes, promised }: QueryContext,
  { product, history }: DeviceCriteria,
  stores: readonly NamedStore[],
  isAllowed: (device: string) => boolean,
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const store of stores) {
    for await (const devices of store.open().listDevices(product, cancel, promised.get(store.name))) {
      for (const device of devices) {
        if (!isAllowed(device) || findTenant(device) !== store.tenant) continue;
        const deviceProduct = productOf(device);
        if (history !== undefined || all.find(deviceProduct)?.name === store.name) found.push(device);
        else notes.add(toMovedNote(store, deviceProduct));
      }
      checkCount(found.length);
      await pause();
    }
  }
  return found;
}

/** Creates the note that a product has readings in a history that no longer records it. */
export function toMovedNote({ name }: NamedStore, product: string): string {
  return `history ${name} has earlier data of product ${product}: name that history to read it`;
}

function checkCount(count: number): void {
  if (count <= devicesMax) return;
  throw new ClusterError('too-large', `more than ${devicesMax} devices are selected: choose a product or a label`);
}
