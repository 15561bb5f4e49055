import { deviceTopic } from '../api/device-topic.ts';
import type { ValuePlace } from '../../../state/placement/api.ts';
import type { DirectoryRole } from './directory-role.ts';
import type { DeviceWanted } from '../api.ts';
import { type StateEvent, toStateEvent } from './device-info.ts';
import { nameToRef, stateTopic } from './device-name.ts';
import { type DeviceRecord, type DirectoryWire, readHeader, type RecordHeader } from './device-record.ts';
import { announce, type DirectoryContext } from './directory-context.ts';
import { bytesPerDevice } from './directory-budget.ts';
import { SortedNames } from './lists/sorted-names.ts';
import type { Usage, UsageRefusal } from '../../../cluster/access/usage.ts';
import { busRootOf, findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { findOwnRow } from '../tenant-calls.ts';

/** A record before and after a change. */
export interface RecordUpdate {
  readonly name: string;
  readonly before: DeviceRecord;
  readonly after: DeviceRecord;
}

/**
 * Keeps the desired state in the records up to date, that is, how far each device has reached the values set for it.
 */
export interface DesiredStateUpdater {
  /** Called for each record that is about to be written. Returns it with its current desired state. */
  revise(name: string, record: DeviceRecord): DeviceRecord;
  /** Returns the current desired state, and whether the record already has it. Has no side effects. */
  describe(
    name: string,
    record: DeviceRecord,
  ): { readonly wanted: DeviceWanted | undefined; readonly isStored: boolean };
  /** True if every record of the slot has its current desired state. */
  isCurrent(slot: number): boolean;
  /** Called when the records of a slot have been loaded or replaced. */
  onLoaded(slot: number): void;
}

/**
 * Number of record headers whose scan costs 1 in the directory's CPU budget, which is the work on one typical device.
 */
const headersPerCostUnit = 100;
/**
 * Size up to which reading a record has no extra cost. Most of a typical record is its latest values and log, which
 * stay encoded when it is read.
 */
const typicalRecordBytes = 8192;

/**
 * Reads and writes the device records that this node owns. Records are divided into slots, which placement assigns to
 * nodes, and `role` is placement's replicated store for them. On top of that store, a write updates the record's
 * revision and desired state, accounts its memory, and publishes state changes to watchers. Reading and writing throw
 * `unavailable` for the records of other nodes.
 */
export class OwnedRecords {
  readonly role: DirectoryRole;
  readonly wire: DirectoryWire;
  readonly names: SortedNames;
  /** Called before each change is written, so also for one that then fails. */
  onWrite: (update: RecordUpdate) => void = () => undefined;
  /** Set only if the cluster has desired values. */
  reviewer: DesiredStateUpdater | undefined;
  readonly #context: DirectoryContext;
  readonly #usage: Usage;

  constructor(context: DirectoryContext, role: DirectoryRole, wire: DirectoryWire, usage: Usage) {
    this.#usage = usage;
    this.#context = context;
    this.role = role;
    this.wire = wire;
    this.names = new SortedNames(role);
  }

  read(name: string): DeviceRecord {
    return this.wire.readRecord(this.role.read(name));
  }

  /**
   * Returns the extra cost of reading a record in the directory's CPU budget, where the work on one typical device
   * costs 1. It is 0 for a typical record, and for one that another node owns.
   */
  weigh(name: string): number {
    return Math.max(0, this.#sizeOf(name) - typicalRecordBytes) / bytesPerDevice;
  }

  /**
   * Checks whether a record may grow while memory is short, and reports a refusal. `change` says where the growth comes
   * from: `asked` is the request of a caller, who gets the refusal as an error, and `acknowledged` is data that a
   * device has already delivered, which a refusal would lose. `findGrowth` returns the growth in bytes, and is called
   * only while memory is short.
   */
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

  isEmpty(slot: number): boolean {
    return this.role.records(slot)[Symbol.iterator]().next().done === true;
  }

  /** Stops accounting the bytes of a slot's records. */
  releaseBytes(slot: number): void {
    this.#usage.records.release(slot);
  }

  /** Recounts the bytes of a slot, because records are also added and removed without `write`. */
  recount(slot: number): void {
    const { records } = this.#usage;
    this.releaseBytes(slot);
    const count = (name: string, { length }: ValuePlace): boolean => {
      records.add(slot, findTenant(name), length);
      return false;
    };
    // `role.records` calls `count` as a filter for each record. It always returns false, so this only runs the scan and
    // collects nothing.
    Array.from(this.role.records(slot, count));
  }

  /** Called when this node no longer owns the slot. */
  release(slot: number): void {
    this.names.forget(slot);
    this.releaseBytes(slot);
  }

  /** Visits the record headers of a slot, over several turns of the event loop if there are many. */
  async walk(slot: number, visit: (name: string, head: RecordHeader) => void): Promise<void> {
    let visited = 0;
    const needsPause = (name: string, { block, start }: ValuePlace): boolean => {
      visit(name, readHeader(block, start));
      visited += 1;
      return visited % headersPerCostUnit === 0;
    };
    for (const _ of this.role.records(slot, needsPause)) await this.#context.throttle.awaitTurn(1);
  }

  /** Changes records of one slot in a single write. Once that is confirmed, it notifies watchers and resolves. */
  async write(updates: readonly RecordUpdate[]): Promise<void> {
    if (updates[0] === undefined) return;
    const context = this.#context;
    const revised = updates.map((update) => this.#revise(update));
    const changes = revised.map(({ name, after }) => ({ key: name, value: this.wire.writeRecord(name, after) }));
    const slot = this.role.slotOf(updates[0].name);
    for (const { name } of updates) this.names.add(slot, name);
    for (const update of updates) this.onWrite(update);
    // Subtract the stored sizes before the write, and add them again afterwards. They are measured instead of computed,
    // because a failing write may or may not have changed the records.
    this.#accountSizes(slot, updates, -1);
    const writing = this.role.writeSlot(slot, changes);
    this.#accountSizes(slot, updates, 1);
    await writing;
    await context.throttle.awaitTurn(updates.length / 2);
    for (const { name, before, after } of revised) {
      if (!needsStateEvent(before, after) && !hasDesiredStateChanged(before, after)) continue;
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

  /**
   * Publishes a state change on `/device-state/…`, where the nodes and the cluster's operator watch all devices. A
   * tenant sees only its own topics, so its device gets a second event there, with the tenant prefix removed from the
   * names.
   */
  #announceState(event: StateEvent): void {
    const { device: name } = event;
    announce(this.#context, stateTopic(nameToRef(name)), name, event);
    const tenant = findTenant(name);
    const tenantEvent = tenant === undefined ? undefined : findOwnRow(event, tenant);
    if (tenantEvent !== undefined) {
      announce(this.#context, busRootOf(tenant) + stateTopic(nameToRef(tenantEvent.device)), name, tenantEvent);
    }
  }

  #sizeOf(name: string): number {
    return this.role.owns(name) ? (this.role.read(name)?.length ?? 0) : 0;
  }

  #accountSizes(slot: number, updates: readonly RecordUpdate[], sign: 1 | -1): void {
    for (const { name } of updates) this.#usage.records.add(slot, findTenant(name), sign * this.#sizeOf(name));
  }

  /**
   * Updates the desired state of a record, and assigns a new revision, in microseconds, if anything but its activity
   * has changed.
   */
  #revise(update: RecordUpdate): RecordUpdate {
    const { name, before } = update;
    const after = this.reviewer?.revise(name, update.after) ?? update.after;
    const isSame = before.claim === after.claim && before.entry === after.entry && before.kept === after.kept;
    if (isSame && !hasDesiredStateChanged(before, after)) {
      return after === update.after ? update : { name, before, after };
    }
    const revision = Math.max(before.revision + 1, Math.floor(this.#context.clock.wallMs()) * 1000);
    return {
      name,
      before,
      after: { ...after, revision, ...(before.entry === after.entry ? {} : { entryRevision: revision }) },
    };
  }
}

function hasDesiredStateChanged({ sync: one }: DeviceRecord, { sync: other }: DeviceRecord): boolean {
  return one?.version !== other?.version || one?.state !== other?.state;
}

/**
 * Checks whether watchers need an event: the entry, the online state or the device's node has changed. Watchers must
 * know the node, because the record can be lost together with that node. No owner would then report the device as
 * offline, so each watcher does it itself.
 */
function needsStateEvent({ claim: one, entry }: DeviceRecord, { claim: other, entry: next }: DeviceRecord): boolean {
  return entry !== next || one?.state !== other?.state || one?.node !== other?.node || one?.epoch !== other?.epoch;
}
