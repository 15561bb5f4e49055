import { findTenant } from '../../../base/tenant-names.ts';
import type { TurnBudget } from '../../../base/time/turn-budget.ts';
import type { ValuePlace } from '../../../state/placement/api.ts';
import type { DeviceInfo, DeviceState } from '../api.ts';
import { type DesiredStateLoader, desiredUnavailableError } from '../desired/desired-state-loader.ts';
import { matches, matchesName, type ScopedQuery, type StateEvent, toInfo, toStateEvent } from './device-info.ts';
import type { CountFilter } from './device-lists.ts';
import { type DeviceRecord, readHeader } from './device-record.ts';
import { type NodeCalls, type OwnerCalls, statesPerPage } from './directory-calls.ts';
import type { OwnedRecords } from './owned-records.ts';
import type { RecentRefusals } from './recent-refusals.ts';
import { NameSearch } from './lists/name-search.ts';
import { RecordSieve } from './lists/record-sieve.ts';

/** A scan pays 2 units of the CPU budget for this many names. */
const namesPerStep = 64;
/** Maximum number of names that one query over all slots scans, so that it responds within its deadline. */
const scannedNamesMax = 100_000;
/** Maximum number of candidates that `listOwned` requests from one pass over the slots. */
const candidatesMax = 4096;

/**
 * This node's share of `devices.list`, `count` and `watch`. Device records are divided into slots, and each query runs
 * over one slot that this node owns, or over all of them. The calling node merges the responses.
 *
 * A `RecordSieve` rules out most records without decoding them. The work is charged to a CPU budget (`#cpuBudget`), in
 * units of one typical device, so that a large query does not block the event loop.
 */
export class SlotQueries {
  readonly #records: OwnedRecords;
  readonly #cpuBudget: TurnBudget;
  /**
   * Shows whether this node has read the desired values yet. A query with `wanted` filters by how far a device has
   * reached them, and needs that.
   */
  readonly #desiredLoader: DesiredStateLoader;
  readonly #refusals: RecentRefusals;
  /** Running total of scanned names, used to enforce `scannedNamesMax`. */
  #scanned = 0;

  constructor(
    records: OwnedRecords,
    throttle: TurnBudget,
    desiredLoader: DesiredStateLoader,
    refusals: RecentRefusals,
  ) {
    this.#refusals = refusals;
    this.#desiredLoader = desiredLoader;
    this.#records = records;
    this.#cpuBudget = throttle;
  }

  /**
   * True if every owned record has its current desired state. Until then, filtering by that state must decode the
   * records.
   */
  get hasCurrentDesiredStates(): boolean {
    const { role, reviewer } = this.#records;
    return [...role.owned()].every((slot) => reviewer?.isCurrent(slot) === true);
  }

  /**
   * Lets a node check that the records of a slot agree with the devices that are connected to it. `holder` is the hash
   * of that node, and `digest` the sum of the version hashes of its devices. Returns `undefined` if the records give
   * the same sum. Otherwise returns the devices that they assign to the node, each with its version hash.
   */
  async compare(slot: number, { holder, digest }: OwnerCalls['compare'][0]): Promise<OwnerCalls['compare'][1]> {
    const devicesOfHolder: [string, number][] = [];
    await this.#records.walk(slot, (name, head) => {
      if (head.holderHash === holder) devicesOfHolder.push([name, head.claimVersionHash]);
    });
    return devicesOfHolder.reduce((sum, [, version]) => sum + version, 0) === digest ? undefined : devicesOfHolder;
  }

  async list(slot: number, { query, after, limit }: OwnerCalls['list'][0]): Promise<readonly DeviceInfo[]> {
    if (query.state === 'refused') return this.#listRefused([slot], { query, after, limit });
    const infos: DeviceInfo[] = [];
    await this.#select(
      slot,
      new RecordSieve(query),
      after,
      ({ device }, record) => infos.push(this.#toInfo(device, record)) < limit,
    );
    return infos;
  }

  async count(slot: number, query: CountFilter, sieve?: RecordSieve): Promise<Record<DeviceState, number>> {
    const counts = { online: 0, offline: 0, silent: 0, unknown: 0 };
    // `registeredOf` requests the number of a tenant's devices that have an entry. The caller only adds up the counts,
    // so all go under `unknown`.
    if (query.registeredOf !== undefined) {
      await this.#scan(slot, (name) => {
        const bytes = findTenant(name) === query.registeredOf ? this.#records.role.read(name) : undefined;
        if (bytes !== undefined && readHeader(bytes).hasEntry) counts.unknown += 1;
      });
      return counts;
    }
    // These conditions need the decoded record. Without them, the name and the header are enough.
    if ((query.scope ?? query.parent ?? query.wanted) !== undefined || Object.keys(query.labels ?? {}).length > 0) {
      // The callback always returns true, so that all matches are visited.
      await this.#select(slot, sieve ?? new RecordSieve(query), '', ({ state }) => (counts[state] += 1) > 0);
      return counts;
    }
    await this.#scan(slot, (name, bytes) => {
      const state = readHeader(bytes).state ?? this.#records.wire.readRecord(bytes).claim?.state;
      if (state !== undefined && matchesName(query, name)) counts[state] += 1;
    });
    return counts;
  }

  async listOwned({ query, after, limit, slots: selected }: NodeCalls['list'][0]): Promise<NodeCalls['list'][1]> {
    if (this.#desiredLoader.isBehind) await this.#awaitDesiredState(query);
    const { role, reviewer } = this.#records;
    // Without a reviewer, which computes desired state, the cluster has no desired values, so no device matches.
    if (query.wanted !== undefined && reviewer === undefined) return { slots: this.#servedSlots(selected), items: [] };
    if (query.state === 'refused') {
      const slots = this.#servedSlots(selected);
      const items = await this.#listRefused(slots, { query, after, limit });
      return { slots, items, next: items[limit - 1]?.device };
    }
    const search = new NameSearch(this.#records, this.#cpuBudget, new RecordSieve(query), this.#servedSlots(selected));
    const items: DeviceInfo[] = [];
    let visited = 0;
    // Take the smallest candidate names, and check each against its decoded record. If too many fail to fill the page,
    // search again for four times as many.
    for (let start = after, count = limit; ; count = Math.min(4 * count, candidatesMax)) {
      const found = await search.findFirst(start, count);
      for (const name of found.items) {
        await this.#cpuBudget.awaitTurn(this.#records.weigh(name) + (reviewer === undefined ? 1 / 16 : 0.5));
        const info = role.owns(name) ? this.#findInfo(query, name) : search.excludeSlot(role.slotOf(name));
        if (info !== undefined && items.push(info) === limit) return { slots: search.slots, items, next: name };
      }
      if (found.next === undefined) return { slots: search.slots, items };
      visited += count;
      start = found.next;
      if (visited >= scannedNamesMax) return { slots: search.slots, items, next: start };
    }
  }

  /**
   * Counts the devices of the owned slots. A node with very many devices stops early, and the caller queries the
   * remaining slots separately.
   */
  async countOwned({ slots: selected, ...query }: NodeCalls['count'][0]): Promise<NodeCalls['count'][1]> {
    const slots: number[] = [];
    const counts: [number, Record<DeviceState, number>][] = [];
    const sieve = new RecordSieve(query);
    const endAt = this.#scanned + scannedNamesMax;
    for (const slot of this.#servedSlots(selected)) {
      if (this.#scanned >= endAt) break;
      const slotCounts = await this.count(slot, query, sieve);
      slots.push(slot);
      if (Object.values(slotCounts).some((count) => count > 0)) counts.push([slot, slotCounts]);
    }
    return { slots, counts };
  }

  /**
   * Returns a page of device states for a watcher, or only the digest if the slot has not changed since the watcher
   * read it.
   */
  async states(
    slot: number,
    { filter, after, digest: watcherDigest }: OwnerCalls['states'][0],
  ): Promise<OwnerCalls['states'][1]> {
    let digest = 0;
    await this.#records.walk(slot, (_name, { revision }) => {
      digest += revision;
    });
    if (digest === watcherDigest) return { digest };
    const states: StateEvent[] = [];
    await this.#select(slot, new RecordSieve(filter), after, (state) => states.push(state) < statesPerPage);
    return { digest, states };
  }

  /** Lists recently refused devices, including those without a record. */
  async #listRefused(
    slots: readonly number[],
    { query, after, limit }: OwnerCalls['list'][0],
  ): Promise<readonly DeviceInfo[]> {
    const { state: _state, ...filter } = query;
    const requestedSlots = new Set(slots);
    const names = this.#refusals.listNames();
    await this.#cpuBudget.awaitTurn(names.length / namesPerStep);
    const infos: DeviceInfo[] = [];
    for (const name of names
      .filter((one) => one > after && requestedSlots.has(this.#records.role.slotOf(one)))
      .toSorted()) {
      await this.#cpuBudget.awaitTurn(0.5 + this.#records.weigh(name));
      if (!this.#records.role.owns(name)) continue;
      const record = this.#records.read(name);
      if (this.#findState(filter, name, record) !== undefined && infos.push(this.#toInfo(name, record)) === limit) {
        break;
      }
    }
    return infos;
  }

  #findInfo(query: ScopedQuery, name: string): DeviceInfo | undefined {
    const record = this.#records.read(name);
    if (record.entry === undefined && record.claim === undefined) return undefined;
    return this.#findState(query, name, record) && this.#toInfo(name, record);
  }

  /**
   * Returns the state of a device if it matches the query. After a change of desired values, the status stored in a
   * record is outdated until the background update reaches it, so the filter computes the current one.
   */
  #findState(query: ScopedQuery, name: string, record: DeviceRecord): StateEvent | undefined {
    const state = toStateEvent(name, record);
    if (query.wanted === undefined) return matches(query, state) ? state : undefined;
    // Computing the status is expensive. So first check the other conditions, by pretending that the status matches.
    if (!matches(query, { ...state, wanted: { version: 0, state: query.wanted } })) return undefined;
    return this.#records.reviewer?.describe(name, record).wanted?.state === query.wanted ? state : undefined;
  }

  #toInfo(name: string, record: DeviceRecord): DeviceInfo {
    return toInfo(name, record, this.#records.reviewer?.describe(name, record).wanted, this.#refusals.find(name));
  }

  async #awaitDesiredState({ wanted }: ScopedQuery): Promise<void> {
    await this.#desiredLoader.starting;
    if (wanted !== undefined && this.#desiredLoader.isBehind) throw desiredUnavailableError();
  }

  #servedSlots(selected: readonly number[] | undefined): readonly number[] {
    const { role } = this.#records;
    return (selected ?? [...role.owned()]).filter((slot) => role.isServing(slot));
  }

  /**
   * Visits the records of a slot. Also waits for the CPU budget before the first record, because the queries for many
   * small slots arrive together.
   */
  async #scan(slot: number, visit: (name: string, bytes: Uint8Array) => void): Promise<void> {
    let visited = 0;
    for (const [name, bytes] of this.#records.role.records(slot)) {
      if (visited % namesPerStep === 0) await this.#cpuBudget.awaitTurn(2);
      visited += 1;
      this.#scanned += 1;
      visit(name, bytes);
    }
  }

  /** Passes the matching devices to `onMatch` in name order, until it returns false. */
  async #select(
    slot: number,
    sieve: RecordSieve,
    after: string,
    onMatch: (state: StateEvent, record: DeviceRecord) => boolean,
  ): Promise<void> {
    const { query } = sieve;
    if (this.#desiredLoader.isBehind) await this.#awaitDesiredState(query);
    const isCurrent = query.wanted !== undefined && this.#records.reviewer?.isCurrent(slot) !== false;
    const names: string[] = [];
    const visit = (name: string, value: ValuePlace): boolean => {
      this.#scanned += 1;
      if (sieve.passesName(name) && name > after && sieve.passesRecord(name, value, isCurrent)) names.push(name);
      return sieve.shouldYield;
    };
    // Wait for the CPU budget first, because the queries for many small slots arrive together.
    await this.#cpuBudget.awaitTurn(0.25 + sieve.takeWork());
    for (const _ of this.#records.role.records(slot, visit)) await this.#cpuBudget.awaitTurn(sieve.takeWork());
    await this.#cpuBudget.awaitTurn(sieve.takeWork() + names.length / namesPerStep);
    for (const [index, name] of names.toSorted().entries()) {
      // Charge the CPU budget once for every eight records.
      if (index % 8 === 4) await this.#cpuBudget.awaitTurn(4);
      const weight = this.#records.weigh(name);
      // Computing the desired state of the previous device may have used up this turn's budget.
      if (weight > 0 || this.#records.reviewer !== undefined) await this.#cpuBudget.awaitTurn(weight);
      const record = this.#records.read(name);
      if (record.entry === undefined && record.claim === undefined) continue;
      const state = this.#findState(query, name, record);
      if (state !== undefined && !onMatch(state, record)) return;
    }
  }
}
