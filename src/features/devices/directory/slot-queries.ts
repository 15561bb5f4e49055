import type { DeviceInfo, DeviceState } from '../api.js';
import { matches, matchesName, type ScopedQuery, type StateEvent, toInfo, toStateEvent } from './device-info.js';
import { type DeviceRecord, readHead } from './device-record.js';
import { type OwnerCalls, statesPerPage } from './directory-calls.js';
import type { OwnedRecords } from './owned-records.js';
import type { Pacer } from './pacer.js';

/** Names that cost as much as the work on two devices. */
const namesPerStep = 64;

/** Answers questions about all devices of a slot that this node owns. */
export class SlotQueries {
  readonly #records: OwnedRecords;
  readonly #pacer: Pacer;

  constructor(records: OwnedRecords, pacer: Pacer) {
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
    await this.#select(slot, query, after, ({ device }, record) => infos.push(toInfo(device, record)) < limit);
    return infos;
  }

  async count(slot: number, query: ScopedQuery): Promise<Record<DeviceState, number>> {
    const counts = { online: 0, offline: 0, silent: 0, unknown: 0 };
    if (query.scope !== undefined || query.parent !== undefined || Object.keys(query.labels ?? {}).length > 0) {
      await this.#select(slot, query, '', ({ state }) => (counts[state] += 1) > 0);
      return counts;
    }
    await this.#scan(slot, (name, bytes) => {
      const state = readHead(bytes).state ?? this.#records.wire.readRecord(bytes).claim?.state;
      if (state !== undefined && matchesName(query, name)) counts[state] += 1;
    });
    return counts;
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

  /** Waits for its turn before the first record too, because the questions for many small slots arrive together. */
  async #scan(slot: number, visit: (name: string, bytes: Uint8Array) => void): Promise<void> {
    let visited = 0;
    for (const [name, bytes] of this.#records.role.records(slot)) {
      if (visited % namesPerStep === 0) await this.#pacer.take(2);
      visited += 1;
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
    const names: string[] = [];
    await this.#scan(slot, (name) => {
      if (name > after && matchesName(query, name)) names.push(name);
    });
    for (const [index, name] of names.toSorted().entries()) {
      if (index % 8 === 4) await this.#pacer.take(4);
      const record = this.#records.read(name);
      if (record.entry === undefined && record.claim === undefined) continue;
      const state = toStateEvent(name, record);
      if (matches(query, state) && !take(state, record)) return;
    }
  }
}
