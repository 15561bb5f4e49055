import { mergePages, type SortedPage } from '../../../core/collections/sorted-pages.js';
import { findTenant } from '../../../core/tenant-names.js';
import type { DeviceInfo, DeviceState } from '../api.js';
import { type WantedGate, wishesOutOfReach } from '../wanted/wanted-gate.js';
import { matches, matchesName, type ScopedQuery, type StateEvent, toInfo, toStateEvent } from './device-info.js';
import type { CountFilter } from './device-lists.js';
import { type DeviceRecord, readHead } from './device-record.js';
import { refToName } from './device-name.js';
import { type NodeCalls, type OwnerCalls, statesPerPage } from './directory-calls.js';
import type { OwnedRecords } from './owned-records.js';
import type { Pacer } from './pacer.js';
import { RecordSieve } from './lists/record-sieve.js';
import { findPlaceAfter } from './lists/sorted-names.js';

/** Names that cost as much as the work on two devices. */
const namesPerStep = 64;
/** Names that one answer about all slots looks at, so that it comes within its deadline. */
const visitedMax = 100_000;
/** Names that a list looks at in one slot, and those that it takes from there, before it joins the slots. */
const [siftedMax, passedMax] = [128, 8];

/** `visited` counts the names up to `next`, also those that have not passed. */
type NameWindow = SortedPage<string> & { readonly visited: number };

/** Answers questions about all devices of one slot that this node owns, or of all these slots. */
export class SlotQueries {
  readonly #records: OwnedRecords;
  readonly #pacer: Pacer;
  readonly #wanted: WantedGate;
  #scanned = 0;

  constructor(records: OwnedRecords, pacer: Pacer, wanted: WantedGate) {
    this.#wanted = wanted;
    this.#records = records;
    this.#pacer = pacer;
  }

  async compare(slot: number, { holder, digest }: OwnerCalls['compare'][0]): Promise<OwnerCalls['compare'][1]> {
    const held: [string, number][] = [];
    await this.#records.walk(slot, (name, bytes) => {
      const head = readHead(bytes);
      if (head.holder === holder) held.push([name, head.version]);
    });
    return held.reduce((sum, [, version]) => sum + version, 0) === digest ? undefined : held;
  }

  async list(slot: number, { query, after, limit }: OwnerCalls['list'][0]): Promise<readonly DeviceInfo[]> {
    const infos: DeviceInfo[] = [];
    await this.#select(slot, query, after, ({ device }, record) => infos.push(this.#toInfo(device, record)) < limit);
    return infos;
  }

  async count(slot: number, query: CountFilter): Promise<Record<DeviceState, number>> {
    const counts = { online: 0, offline: 0, silent: 0, unknown: 0 };
    if (query.registeredOf !== undefined) {
      await this.#scan(slot, (name) => {
        const bytes = findTenant(name) === query.registeredOf ? this.#records.role.read(name) : undefined;
        if (bytes !== undefined && readHead(bytes).hasEntry) counts.unknown += 1;
      });
      return counts;
    }
    if ((query.scope ?? query.parent ?? query.wanted) !== undefined || Object.keys(query.labels ?? {}).length > 0) {
      await this.#select(slot, query, '', ({ state }) => (counts[state] += 1) > 0);
      return counts;
    }
    await this.#scan(slot, (name, bytes) => {
      const state = readHead(bytes).state ?? this.#records.wire.readRecord(bytes).claim?.state;
      if (state !== undefined && matchesName(query, name)) counts[state] += 1;
    });
    return counts;
  }

  async listOwned({ query, after, limit }: NodeCalls['list'][0]): Promise<NodeCalls['list'][1]> {
    if (this.#wanted.isBehind) await this.#awaitWishes(query);
    const slots = await this.#sortSlots();
    if (query.wanted !== undefined && this.#records.reviewer === undefined) return { slots, items: [] };
    const prefix = query.product === undefined ? '' : refToName({ product: query.product, id: '' });
    const sieve = new RecordSieve(query, (name) => this.#records.role.read(name));
    const items: DeviceInfo[] = [];
    let visited = 0;
    // With many slots, three names of each fill a usual page.
    let most = 8 * limit <= slots.length ? 3 : passedMax;
    for (let start: string | undefined = after > prefix ? after : prefix; start !== undefined;) {
      if (visited >= visitedMax) return { slots, items, next: start };
      const window: NameWindow = await this.#sift(slots, sieve, { after: start, prefix, most });
      for (const name of window.items) {
        await this.#pacer.take(this.#records.weigh(name) + (this.#records.reviewer === undefined ? 1 / 16 : 0.5));
        const info = this.#findInfo(query, name);
        if (info !== undefined && items.push(info) === limit) return { slots, items, next: name };
      }
      visited += window.visited;
      start = window.next;
      most = passedMax;
    }
    return { slots, items };
  }

  /** A node with very many devices leaves the rest of its slots to further calls. */
  async countOwned(query: ScopedQuery): Promise<NodeCalls['count'][1]> {
    const slots: number[] = [];
    const counts: [number, Record<DeviceState, number>][] = [];
    const endAt = this.#scanned + visitedMax;
    for (const slot of this.#servedSlots()) {
      if (this.#scanned >= endAt) break;
      const own = await this.count(slot, query);
      slots.push(slot);
      if (Object.values(own).some((count) => count > 0)) counts.push([slot, own]);
    }
    return { slots, counts };
  }

  async states(
    slot: number,
    { filter, after, digest: known }: OwnerCalls['states'][0],
  ): Promise<OwnerCalls['states'][1]> {
    let digest = 0;
    await this.#records.walk(slot, (_name, bytes) => {
      digest += readHead(bytes).revision;
    });
    if (digest === known) return { digest };
    const states: StateEvent[] = [];
    await this.#select(slot, filter, after, (state) => states.push(state) < statesPerPage);
    return { digest, states };
  }

  /** The next names that pass the sieve, in order. Each slot gives a few, so the result is short however many match. */
  async #sift(
    slots: readonly number[],
    sieve: RecordSieve,
    { after, prefix, most }: { readonly after: string; readonly prefix: string; readonly most: number },
  ): Promise<NameWindow> {
    const pages: SortedPage<string>[] = [];
    const seen: (readonly string[])[] = [];
    for (const slot of slots) {
      const names = this.#records.names.after(slot, after, siftedMax);
      const items: string[] = [];
      let next = names[siftedMax - 1];
      for (const name of names) {
        if (!name.startsWith(prefix)) {
          next = undefined;
          break;
        }
        if (sieve.passes(name) && items.push(name) === most) {
          next = name;
          break;
        }
        if (sieve.isTired) await this.#pacer.take(sieve.takeWork());
      }
      pages.push({ items, next });
      seen.push(names);
    }
    const { items, next } = mergePages(pages, (name) => name);
    return { items, next, visited: seen.reduce((sum, names) => sum + findPlaceAfter(names, next ?? ''), 0) };
  }

  #findInfo(query: ScopedQuery, name: string): DeviceInfo | undefined {
    const record = this.#records.read(name);
    if (record.entry === undefined && record.claim === undefined) return undefined;
    return this.#findState(query, name, record) && this.#toInfo(name, record);
  }

  /** The stored wanted state is behind until a walk has reached the record, so a filter gets the present one. */
  #findState(query: ScopedQuery, name: string, record: DeviceRecord): StateEvent | undefined {
    const state = toStateEvent(name, record);
    if (query.wanted === undefined) return matches(query, state) ? state : undefined;
    if (!matches(query, { ...state, wanted: { version: 0, state: query.wanted } })) return undefined;
    return this.#records.reviewer?.describe(name, record).wanted?.state === query.wanted ? state : undefined;
  }

  #toInfo(name: string, record: DeviceRecord): DeviceInfo {
    return toInfo(name, record, this.#records.reviewer?.describe(name, record).wanted);
  }

  async #awaitWishes({ wanted }: ScopedQuery): Promise<void> {
    await this.#wanted.starting;
    if (wanted !== undefined && this.#wanted.isBehind) throw wishesOutOfReach();
  }

  async #sortSlots(): Promise<readonly number[]> {
    const slots = this.#servedSlots();
    for (const slot of slots) {
      const sorted = this.#records.names.prepare(slot);
      if (sorted > 0) await this.#pacer.take(sorted / namesPerStep);
    }
    return slots;
  }

  #servedSlots(): readonly number[] {
    const { role } = this.#records;
    return [...role.owned()].filter((slot) => role.isServing(slot));
  }

  /** Waits for its turn before the first record too, because the questions for many small slots arrive together. */
  async #scan(slot: number, visit: (name: string, bytes: Uint8Array) => void): Promise<void> {
    let visited = 0;
    for (const [name, bytes] of this.#records.role.records(slot)) {
      if (visited % namesPerStep === 0) await this.#pacer.take(2);
      visited += 1;
      this.#scanned += 1;
      visit(name, bytes);
    }
  }

  /** Gives the devices that match to `take`, in the order of their names, until it returns false. */
  async #select(
    slot: number,
    query: ScopedQuery,
    after: string,
    take: (state: StateEvent, record: DeviceRecord) => boolean,
  ): Promise<void> {
    if (this.#wanted.isBehind) await this.#awaitWishes(query);
    const names: string[] = [];
    await this.#scan(slot, (name) => {
      if (name > after && matchesName(query, name)) names.push(name);
    });
    for (const [index, name] of names.toSorted().entries()) {
      if (index % 8 === 4) await this.#pacer.take(4);
      const weight = this.#records.weigh(name);
      // The goal of the device before may have used up the turn.
      if (weight > 0 || this.#records.reviewer !== undefined) await this.#pacer.take(weight);
      const record = this.#records.read(name);
      if (record.entry === undefined && record.claim === undefined) continue;
      const state = this.#findState(query, name, record);
      if (state !== undefined && !take(state, record)) return;
    }
  }
}
