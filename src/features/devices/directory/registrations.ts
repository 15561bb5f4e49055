import { ClusterError } from '../../../base/errors.js';
import { findTenant, toClusterName } from '../../../base/tenant-names.js';
import { countRegistered, type ListSources } from './device-lists.js';
import type { OwnerCalls, Owners } from './directory-calls.js';
import { markEntry } from './sealed-secrets.js';

/** What this node knows of the registered devices of one tenant. */
interface Tally {
  counted: Promise<number>;
  untilMs: number;
  /** Devices that this node has registered since the count began, or is registering. */
  added: number;
  running: number;
}

/** A count visits the names of all devices, so many registrations share one. */
const countMs = 5000;
/** How long after its start a node waits for the nodes that have not returned from a restart of all. They may never come. */
const missingWaitMs = 600_000;

/** The records, and the nodes that may have more of them. */
interface RegistrationSources extends ListSources {
  readonly owners: Owners & { readonly missingNodes: readonly string[] };
}

/** Writes entries, and keeps each tenant within its `registeredDevicesMax`. Other nodes' registrations are seen with the next count. */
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

  /** `full`: the device is new, and its tenant has no capacity. Rejects if records are out of reach. */
  async put(name: string, given: OwnerCalls['put'][0]): Promise<OwnerCalls['put'][1] | 'full'> {
    const { owners } = this.#sources;
    const tenant = findTenant(name);
    const input = tenant === undefined ? given : { ...given, entry: markEntry(given.entry, 'change') };
    const most = tenant === undefined ? undefined : this.#findMax(tenant);
    if (tenant === undefined || most === undefined) return owners.call(name, 'put', input);
    const { record } = await owners.call(name, 'get', {});
    if (record.entry !== undefined) return owners.call(name, 'put', input);
    this.#requireAllRecords();
    const tally = await this.#count(tenant);
    if ((await tally.counted) + tally.added >= most) return 'full';
    tally.added += 1;
    tally.running += 1;
    try {
      return await owners.call(name, 'put', input);
    } finally {
      tally.running -= 1;
    }
  }

  /** How many more devices the tenant of this one may have; `undefined` without a limit. */
  async findCapacity(name: string): Promise<number | undefined> {
    const tenant = findTenant(name);
    const most = tenant === undefined ? undefined : this.#findMax(tenant);
    if (tenant === undefined || most === undefined) return undefined;
    this.#requireAllRecords();
    const tally = await this.#count(tenant);
    return most - (await tally.counted) - tally.added;
  }

  /** Its capacity is free at once. */
  onRemoved(name: string): void {
    const tally = this.#tallies.get(findTenant(name) ?? '');
    if (tally !== undefined && Number.isFinite(tally.untilMs)) tally.untilMs = -Infinity;
  }

  /** Each record has a second replica, so the count lacks none while only one node is missing. */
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
    // The count may miss the writes that are under way.
    tally.added = tally.running;
    tally.counted = countRegistered(sources, { registeredOf: tenant, scope: [toClusterName(tenant, '*')] });
    const [result] = await Promise.allSettled([tally.counted]);
    // Each caller gets a failure from `counted`, and the next one counts again.
    tally.untilMs = result.status === 'fulfilled' ? clock.now() + countMs : -Infinity;
    return tally;
  }
}

/** Why a device is not registered. */
export const fullText = 'its tenant has as many registered devices as its registeredDevicesMax allows';
