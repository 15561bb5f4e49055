/**
 * Lists and counts devices across the cluster. Their records are divided into slots, and each slot is owned by one
 * node. A query goes to every node, through `holders`, and each responds for the slots that it owns. A slot that no
 * response covers can be queried by itself, through `owners`, which waits until it has an owner.
 */
import { mergePages, type SortedPage } from '../../../base/collections/sorted-pages.ts';
import type { Resolved } from '../../../config/field.ts';
import { list, text } from '../../../config/kinds.ts';
import { methodOptions } from '../../../config/method-options.ts';
import type { DeviceInfo, DevicePage, DeviceState } from '../api.ts';
import { filterOptions, queryOptions, waitOptions } from '../api/device-options.ts';
import type { ScopedFilter, ScopedQuery } from './device-info.ts';
import { toName } from './device-name.ts';
import type { OwnerCalls, Owners, SlotSelection } from './directory-calls.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { Holders } from './holders.ts';
import { forEachConcurrently } from './directory-budget.ts';

/** Access to the device records of the whole cluster. */
export interface ListSources {
  readonly context: DirectoryContext;
  readonly owners: Owners;
  readonly holders: Pick<Holders, 'list' | 'count'>;
}

/** The filter that nodes send each other to count devices. */
export interface CountFilter extends ScopedFilter {
  /** Selects the devices of this tenant that have an entry, regardless of their state. */
  readonly registeredOf?: string;
}

const states = ['online', 'offline', 'silent', 'unknown'] as const;
const concurrentSlotsMax = 8;
/** Only the devices service gives a `scope`, so errors do not suggest it. */
const scope = list(text({ min: 0 }), { max: 1000, isOld: true });
const scopedFilter = methodOptions({ ...filterOptions.shape, scope });
const scopedQuery = methodOptions({ ...queryOptions.shape, scope });
const scopedWatch = methodOptions({ ...filterOptions.shape, ...waitOptions.shape, scope });

/** Throws `invalid-options` for an invalid filter, and `invalid-value` for an invalid name in it. */
export function checkFilter(filter: ScopedFilter | undefined, method = 'a device filter'): void {
  // A filter that is missing by mistake must not select every device.
  withValidNames(scopedFilter.read(method, filter ?? null));
}

/** Reads the options of `devices.watch`. Throws like `checkFilter`. */
export function readWatchOptions(options: unknown): Resolved<typeof scopedWatch> {
  return withValidNames(scopedWatch.read('devices.watch', options));
}

function withValidNames<Filter extends ScopedFilter>(filter: Filter): Filter {
  for (const name of filter.devices ?? []) toName(name);
  return filter;
}

/**
 * Reads a page of devices, sorted by name. Each node is queried once, unless its result ends before the page is full.
 */
export async function listDevices(sources: ListSources, input: ScopedQuery): Promise<DevicePage> {
  const { limit, after: first = '', ...query } = withValidNames(scopedQuery.read('devices.list', input));
  // Read one device more than the limit, to learn whether there is a next page.
  const found: DeviceInfo[] = [];
  for (let after: string | undefined = first; after !== undefined && found.length <= limit;) {
    const page: SortedPage<DeviceInfo> = await readPage(sources, { query, after, limit: limit + 1 - found.length });
    found.push(...page.items);
    after = page.next;
  }
  const devices = found.slice(0, limit);
  const next = found.length > limit ? devices.at(-1)?.device : undefined;
  return next === undefined ? { devices } : { devices, next };
}

async function readPage(sources: ListSources, input: OwnerCalls['list'][0]): Promise<SortedPage<DeviceInfo>> {
  const { limit, query } = input;
  if (query.state === 'disconnected') {
    // No record has the state `disconnected`, so it is composed of `offline` and `silent`. A silent device that is
    // still connected has no `reason`.
    const read = (state: DeviceState): Promise<SortedPage<DeviceInfo>> =>
      readPage(sources, { ...input, query: { ...query, state } });
    const [offline, silent] = await Promise.all([read('offline'), read('silent')]);
    const disconnectedSilent = silent.items.filter(({ reason }) => reason !== undefined);
    return mergePages([offline, { items: disconnectedSilent, next: silent.next }], nameOf, limit);
  }
  const { holders, owners } = sources;
  let page: SortedPage<DeviceInfo> = { items: [] };
  await queryAllSlots(sources, {
    queryNodes: (selection, skipped) => holders.list({ ...input, ...selection }, skipped),
    onResponses: (responses) => {
      page = mergePages([page, ...responses], nameOf, limit);
    },
    querySlot: async (slot) => {
      const items = await owners.call(slot, 'list', input);
      if (items.length > 0) page = mergePages([page, { items, next: items[limit - 1]?.device }], nameOf, limit);
    },
  });
  return page;
}

function nameOf({ device }: DeviceInfo): string {
  return device;
}

/** Counts the devices of each state. */
export async function countDevices(sources: ListSources, filter: ScopedFilter): Promise<Record<DeviceState, number>> {
  checkFilter(filter, 'devices.count');
  return countByState(sources, filter);
}

/** Counts the devices that match a filter with `registeredOf`. */
export async function countRegistered(sources: ListSources, filter: CountFilter): Promise<number> {
  return Object.values(await countByState(sources, filter)).reduce((sum, count) => sum + count, 0);
}

async function countByState(sources: ListSources, filter: ScopedFilter): Promise<Record<DeviceState, number>> {
  const { holders, owners } = sources;
  // Deduplicate by slot, because a slot that is moving may appear in two responses.
  const bySlot = new Map<number, Record<DeviceState, number>>();
  await queryAllSlots(sources, {
    queryNodes: (selection, skipped) => holders.count({ ...filter, ...selection }, skipped),
    onResponses: (responses) => {
      for (const [slot, counts] of responses.flatMap((response) => response.counts)) bySlot.set(slot, counts);
    },
    querySlot: async (slot) => {
      bySlot.set(slot, await owners.call(slot, 'count', filter));
    },
  });
  const total = { online: 0, offline: 0, silent: 0, unknown: 0 };
  for (const counts of bySlot.values()) for (const state of states) total[state] += counts[state];
  return total;
}

/** A query over all slots, in its two forms. */
interface ClusterQuery<NodeResponse> {
  /** Sends the query to each node that is not in `skipped`, and returns the responses by node. */
  readonly queryNodes: (
    selection: SlotSelection,
    skipped: ReadonlySet<string>,
  ) => ReadonlyMap<string, Promise<NodeResponse>>;
  readonly onResponses: (responses: readonly NodeResponse[]) => void;
  readonly querySlot: (slot: number) => Promise<void>;
}

/**
 * Queries the nodes until each slot is covered. A slot stays uncovered while it has no owner, or if its node has failed.
 *
 * After a start or a failure, hundreds of slots get their owners at about the same time. So only a few are queried by
 * themselves, which waits for their owners, and then the nodes are queried for the rest. That number doubles with each
 * round, so there are few rounds even if the nodes cover nothing more.
 */
async function queryAllSlots<NodeResponse extends { readonly slots: readonly number[] }>(
  { context, owners }: ListSources,
  { queryNodes, onResponses, querySlot }: ClusterQuery<NodeResponse>,
): Promise<void> {
  // A node that has failed once is skipped, so that its timeout is not awaited in each round.
  const failedNodes = new Set<string>();
  let selection: SlotSelection = {};
  for (let count = concurrentSlotsMax; selection.slots?.length !== 0; count *= 2) {
    const responses: NodeResponse[] = [];
    const requests = Array.from(queryNodes(selection, failedNodes), ([node, request]) =>
      request.catch((error: unknown) => {
        failedNodes.add(node);
        reportRetry(context, error);
        return undefined;
      }),
    );
    for (const response of await Promise.all(requests)) if (response !== undefined) responses.push(response);
    onResponses(responses);
    const covered = new Set(responses.flatMap(({ slots }) => slots));
    const uncovered = (selection.slots ?? owners.slots).filter((slot) => !covered.has(slot));
    await forEachConcurrently(uncovered.slice(0, count), concurrentSlotsMax, querySlot);
    selection = { slots: uncovered.slice(count) };
  }
}
