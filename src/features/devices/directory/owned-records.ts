import { deviceTopic } from '../api/device-topic.js';
import type { PlacedRole, ValuePlace } from '../../../state/placement/api.js';
import type { DeviceWanted } from '../api.js';
import { type StateEvent, toStateEvent } from './device-info.js';
import { nameToRef, stateTopic } from './device-name.js';
import { type DeviceRecord, type DirectoryWire, readHead, type RecordHead } from './device-record.js';
import { announce, type DirectoryContext } from './directory-context.js';
import { bytesPerDevice } from './directory-budget.js';
import { SortedNames } from './lists/sorted-names.js';
import type { Usage, UsageRefusal } from '../../../cluster/access/usage.js';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.js';
import { findOwnRow } from '../tenant-calls.js';

/** A record before and after a change. */
export interface RecordUpdate {
  readonly name: string;
  readonly before: DeviceRecord;
  readonly after: DeviceRecord;
}

/** Keeps the desired state in the records up to date. */
export interface RecordReviewer {
  /** Gets each record that is about to be written, and returns it with its present state. */
  revise(name: string, record: DeviceRecord): DeviceRecord;
  /** The present desired state, and whether the record has it already. It changes nothing. */
  describe(
    name: string,
    record: DeviceRecord,
  ): { readonly wanted: DeviceWanted | undefined; readonly isStored: boolean };
  /** True if each record of the slot has its present desired state. */
  isCurrent(slot: number): boolean;
  /** The slot has other records now. */
  onLoaded(slot: number): void;
}

/** Heads that cost as much as the work on one device. */
const headsPerDevice = 100;
/** Most of a usual record is its activity, which is not decoded with it. */
const usualBytes = 8192;

/** The device records that this node owns. Reading and writing throw `unavailable` for the records of other nodes. */
export class OwnedRecords {
  readonly role: PlacedRole;
  readonly wire: DirectoryWire;
  readonly names: SortedNames;
  /** Hears each change, also one that then fails. */
  onWrite: (update: RecordUpdate) => void = () => undefined;
  /** Only in a cluster that has desired values. */
  reviewer: RecordReviewer | undefined;
  readonly #context: DirectoryContext;
  readonly #usage: Usage;

  constructor(context: DirectoryContext, role: PlacedRole, wire: DirectoryWire, usage: Usage) {
    this.#usage = usage;
    this.#context = context;
    this.role = role;
    this.wire = wire;
    this.names = new SortedNames(role);
  }

  read(name: string): DeviceRecord {
    return this.wire.readRecord(this.role.read(name));
  }

  /** How many further devices the reading of this record counts as: 0 for a usual one, and for that of another node. */
  weigh(name: string): number {
    return Math.max(0, this.#sizeOf(name) - usualBytes) / bytesPerDevice;
  }

  /** Says why a record may not grow, and reports it. `findGrowth` gives the bytes, and runs only while memory is short. */
  findRefusal(name: string, change: 'asked' | 'acknowledged', findGrowth: () => number): UsageRefusal | undefined {
    const growth = this.#usage.hasHeavyRecords() ? findGrowth() : 0;
    if (growth <= 0) return undefined;
    const bytes = this.#sizeOf(name) + growth;
    return this.#usage.findRecordRefusal({
      tenant: findTenant(name),
      bytes,
      isAcknowledged: change === 'acknowledged',
    });
  }

  /** Counts the bytes of a slot again, because records also come and go without `write`. */
  recount(slot: number): void {
    const { records } = this.#usage;
    records.release(slot);
    const count = (name: string, { length }: ValuePlace): boolean => {
      records.add(slot, findTenant(name), length);
      return false;
    };
    Array.from(this.role.records(slot, count));
  }

  /** This node does not own the slot any more. */
  release(slot: number): void {
    this.names.forget(slot);
    this.#usage.records.release(slot);
  }

  /** Visits the heads of the records of a slot, over several turns if they are many. */
  async walk(slot: number, visit: (name: string, head: RecordHead) => void): Promise<void> {
    let visited = 0;
    const needsPause = (name: string, { block, start }: ValuePlace): boolean => {
      visit(name, readHead(block, start));
      visited += 1;
      return visited % headsPerDevice === 0;
    };
    for (const _ of this.role.records(slot, needsPause)) await this.#context.throttle.awaitTurn(1);
  }

  /** Changes records of one slot at once. When that is confirmed, it tells the watchers and resolves. */
  async write(updates: readonly RecordUpdate[]): Promise<void> {
    if (updates[0] === undefined) return;
    const context = this.#context;
    const revised = updates.map((update) => this.#revise(update));
    const changes = revised.map(({ name, after }) => ({ key: name, value: this.wire.writeRecord(name, after) }));
    const slot = this.role.slotOf(updates[0].name);
    for (const { name } of updates) this.names.add(slot, name);
    for (const update of updates) this.onWrite(update);
    // A write can fail before or after it has changed the records, so they are measured.
    this.#count(slot, updates, -1);
    const writing = this.role.writeSlot(slot, changes);
    this.#count(slot, updates, 1);
    await writing;
    await context.throttle.awaitTurn(updates.length / 2);
    for (const { name, before, after } of revised) {
      if (!isChanged(before, after) && !hasOtherWanted(before, after)) continue;
      context.count('changed');
      this.#announceState(toStateEvent(name, after));
    }
  }

  /** Publishes an event below the topic of a device. */
  announce(name: string, kind: string, more: object): void {
    const ref = nameToRef(name);
    const value = { product: toOwnName(ref.product), device: ref.id, timeMs: this.#context.clock.wallMs(), ...more };
    announce(this.#context, `${deviceTopic(ref)}/${kind}`, name, value);
  }

  /** Nodes and the operator follow all devices on one topic. A tenant gets the event again, with its own names. */
  #announceState(event: StateEvent): void {
    const { device: name } = event;
    announce(this.#context, stateTopic(nameToRef(name)), name, event);
    const tenant = findTenant(name);
    const own = tenant === undefined ? undefined : findOwnRow(event, tenant);
    if (own !== undefined) announce(this.#context, busRootOf(tenant) + stateTopic(nameToRef(own.device)), name, own);
  }

  #sizeOf(name: string): number {
    return this.role.owns(name) ? (this.role.read(name)?.length ?? 0) : 0;
  }

  #count(slot: number, updates: readonly RecordUpdate[], sign: 1 | -1): void {
    for (const { name } of updates) this.#usage.records.add(slot, findTenant(name), sign * this.#sizeOf(name));
  }

  #revise(update: RecordUpdate): RecordUpdate {
    const { name, before } = update;
    const after = this.reviewer?.revise(name, update.after) ?? update.after;
    const isSame = before.claim === after.claim && before.entry === after.entry && before.kept === after.kept;
    if (isSame && !hasOtherWanted(before, after)) return after === update.after ? update : { name, before, after };
    const revision = Math.max(before.revision + 1, Math.floor(this.#context.clock.wallMs()) * 1000);
    return {
      name,
      before,
      after: { ...after, revision, ...(before.entry === after.entry ? {} : { entryRevision: revision }) },
    };
  }
}

function hasOtherWanted({ sync: one }: DeviceRecord, { sync: other }: DeviceRecord): boolean {
  return one?.version !== other?.version || one?.state !== other?.state;
}

/** Watchers also follow the node of a device: if the record is lost with that node, they alone can tell. */
function isChanged({ claim: one, entry }: DeviceRecord, { claim: other, entry: next }: DeviceRecord): boolean {
  return entry !== next || one?.state !== other?.state || one?.node !== other?.node || one?.epoch !== other?.epoch;
}
