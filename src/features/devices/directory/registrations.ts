import { ClusterError } from '../../../base/errors.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { countRegistered, type ListSources } from './device-lists.ts';
import type { OwnerCalls, Owners } from './directory-calls.ts';

/** This node's cached count of the registered devices of one tenant. */
interface Tally {
  counted: Promise<number>;
  /** When the count expires. `Infinity` while it is being counted, and `-Infinity` if the next use must count again. */
  untilMs: number;
  /** Devices that this node has registered since the count began, or is still registering. */
  added: number;
  /** Number of registrations that are in flight. */
  running: number;
}

/** How long a count is cached. Counting visits the names of all devices, so many registrations share one count. */
const countCacheMs = 5000;
/**
 * How long after its start a node waits for nodes that have not returned from a full cluster restart. They may never
 * return.
 */
const missingWaitMs = 600_000;

/** Access to the records, plus the missing nodes that may have more of them. */
interface RegistrationSources extends ListSources {
  readonly owners: Owners & { readonly missingNodes: readonly string[] };
}

/**
 * Writes the directory entries of devices, and enforces each tenant's `registeredDevicesMax`. The entries are spread
 * over all nodes, so this node uses a cached count plus its own registrations since then. Registrations at other nodes
 * are only seen with the next count.
 */
export class Registrations {
  readonly #sources: RegistrationSources;
  readonly #waitsUntilMs: number;
  readonly #findMax: (tenant: string) => number | undefined;
  readonly #tallies = new Map<string, Tally>();

  constructor(sources: RegistrationSources, findMax: (tenant: string) => number | undefined) {
    this.#sources = sources;
    this.#findMax = findMax;
    this.#waitsUntilMs = sources.context.clock.now() + missingWaitMs;
  }

  /**
   * Writes an entry. Resolves with `full` if the device is new and its tenant is at the limit. Rejects if records are
   * unreachable.
   */
  async put(name: string, input: OwnerCalls['put'][0]): Promise<OwnerCalls['put'][1] | 'full'> {
    const { owners } = this.#sources;
    const tenant = findTenant(name);
    const max = tenant === undefined ? undefined : this.#findMax(tenant);
    if (tenant === undefined || max === undefined) return owners.call(name, 'put', input);
    const { record } = await owners.call(name, 'get', {});
    if (record.entry !== undefined) return owners.call(name, 'put', input);
    this.#requireAllRecords();
    const tally = await this.#count(tenant);
    if ((await tally.counted) + tally.added >= max) return 'full';
    tally.added += 1;
    tally.running += 1;
    try {
      return await owners.call(name, 'put', input);
    } finally {
      tally.running -= 1;
    }
  }

  /** Returns how many more devices the tenant of this device may have, or `undefined` if it has no limit. */
  async findCapacity(name: string): Promise<number | undefined> {
    const tenant = findTenant(name);
    const max = tenant === undefined ? undefined : this.#findMax(tenant);
    if (tenant === undefined || max === undefined) return undefined;
    this.#requireAllRecords();
    const tally = await this.#count(tenant);
    return max - (await tally.counted) - tally.added;
  }

  /** Expires the tenant's cached count, so that the capacity of a removed device is available immediately. */
  onRemoved(name: string): void {
    const tally = this.#tallies.get(findTenant(name) ?? '');
    if (tally !== undefined && Number.isFinite(tally.untilMs)) tally.untilMs = -Infinity;
  }

  /**
   * Throws `unavailable` if the count could be incomplete. Each record has a second replica, so one missing node does
   * not matter.
   */
  #requireAllRecords(): void {
    const { owners, context } = this.#sources;
    if (owners.missingNodes.length < 2 || context.clock.now() >= this.#waitsUntilMs) return;
    const text = `the devices of its tenant cannot be counted for registeredDevicesMax: start the nodes ${owners.missingNodes.join(', ')}`;
    throw new ClusterError('unavailable', text, { ran: false });
  }

  async #count(tenant: string): Promise<Tally> {
    const sources = this.#sources;
    const { clock } = sources.context;
    const tally = this.#tallies.get(tenant) ?? {
      counted: Promise.resolve(0),
      untilMs: -Infinity,
      added: 0,
      running: 0,
    };
    this.#tallies.set(tenant, tally);
    if (clock.now() < tally.untilMs) return tally;
    tally.untilMs = Infinity;
    // The count may miss writes that are in flight.
    tally.added = tally.running;
    tally.counted = countRegistered(sources, { registeredOf: tenant, scope: [toClusterName(tenant, '*')] });
    const [result] = await Promise.allSettled([tally.counted]);
    // A failure reaches each caller through `counted`, and is not cached.
    tally.untilMs = result.status === 'fulfilled' ? clock.now() + countCacheMs : -Infinity;
    return tally;
  }
}

/** Message for a device that is refused because of its tenant's limit. */
export const tenantFullMessage = 'its tenant has as many registered devices as its registeredDevicesMax allows';
