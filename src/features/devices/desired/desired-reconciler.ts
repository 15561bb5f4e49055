import { Alarm } from '../../../base/time/alarm.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { findTenant, stripTenantPrefixes } from '../../../base/tenant-names.ts';
import type { DeviceWanted } from '../api.ts';
import type { DeviceRecord } from '../directory/device-record.ts';
import { type DirectoryContext, reportRetry } from '../directory/directory-context.ts';
import type { DirectoryOwner } from '../directory/directory-owner.ts';
import type { Holders } from '../directory/holders.ts';
import type { OwnedRecords, DesiredStateUpdater } from '../directory/owned-records.ts';
import { devicesPerTurn } from '../directory/directory-budget.ts';
import type { DesiredCache } from './desired-cache.ts';
import { type PlannedWrite, reviewSync } from './machine/device-sync.ts';
import { DueNames } from './machine/due-names.ts';
import { type Reviewed, DesiredWriter } from './desired-writer.ts';

/**
 * Bounds on the memory that one node uses, however many devices are pending: concurrent writes (`writesMax`), queued
 * writes that are due (`readyMax`), and those due later (`waitingMax`). `lateMs` is the delay before a slot is scanned
 * again for the devices that did not fit.
 */
export const reconcilerLimits = { writesMax: 512, readyMax: 8192, waitingMax: 50_000, lateMs: 300_000 };

const concurrentWalksMax = 16;
const retryMs = 5000;
const noValues: ReadonlyMap<string, unknown> = new Map();

/**
 * Sends `write` commands to devices until they report their desired values. It handles the devices whose directory
 * records this node owns. Records are grouped in slots, which move between nodes as a whole. A device's goal is the
 * merged desired values that apply to it, and the sync state in its record tracks its progress towards that goal.
 *
 * `OwnedRecords` passes each record through `revise` before storing it, which updates the sync state and schedules a
 * write to the device if one is needed. When desired values or products change, or a slot is loaded, a *walk* scans the
 * slot and revises its records.
 *
 * The changes of desired values are numbered from 1, so that a walk can skip the tenants that have not changed. For
 * example, a walk from change 7 revises only the records of tenants whose last change is 7 or later. A walk from 0
 * revises all records.
 *
 * A device that needs a write waits in `#due`, and is in `#writing` during the attempt. Invariants:
 * - At most one attempt runs for each device, and at most one walk for each slot.
 * - A device that is in sync or offline has no timer and is in neither collection.
 * - Memory is bounded by `reconcilerLimits`. The records are the source of truth, so a device that does not fit into
 *   `#due` is found again by a later walk.
 */
export class DesiredReconciler implements DesiredStateUpdater {
  readonly #context: DirectoryContext;
  readonly #records: OwnedRecords;
  readonly #cache: DesiredCache;
  readonly #writer: DesiredWriter;
  readonly #due = new DueNames(reconcilerLimits);
  readonly #writing = new Set<string>();
  /** Slots that wait for a walk, each with the number of the change from which to walk. */
  readonly #pendingWalks = new Map<number, number>();
  /** Number of the last change to each tenant's desired values. `undefined` stands for devices outside any tenant. */
  readonly #lastChanges = new Map<string | undefined, number>();
  /** Counter that numbers the changes of desired values, starting at 1. */
  #changeCount = 0;
  /**
   * Slots whose stored sync states may be outdated, each with the number of the first change for which no walk has
   * started. A slot can wait for a walk without being stale, if the walk only has to refill `#due`.
   */
  readonly #staleSlots = new Map<number, number>();
  /** Value of `products.changes` at the last `walkAll`. */
  #seenProductChanges: number;
  /** Slots with a running walk. The value is true if the slot was stale when the walk began. */
  readonly #walking = new Map<number, boolean>();
  /**
   * Slots to walk when `#deferredAlarm` fires: they have devices that did not fit into `#due`, or their walk failed.
   */
  readonly #deferredSlots = new Set<number>();
  /** Timer for `#startDueWork`. It is set to a monotonic time, so `set(0)` means as soon as possible. */
  readonly #alarm: Alarm;
  readonly #deferredAlarm: Alarm;
  #isStopped = false;

  constructor(context: DirectoryContext, owner: DirectoryOwner, holders: Holders, cache: DesiredCache) {
    this.#context = context;
    this.#records = owner.records;
    this.#cache = cache;
    this.#seenProductChanges = context.products.changes;
    this.#writer = new DesiredWriter(context, owner, holders, (name, record) => this.#review(name, record));
    this.#alarm = new Alarm(context.clock, () => this.#startDueWork());
    this.#deferredAlarm = new Alarm(context.clock, () => {
      for (const slot of this.#deferredSlots) this.#walkSoon(slot);
      this.#deferredSlots.clear();
    });
  }

  /** Number of devices that wait for a write or are being written to. */
  get size(): number {
    return this.#due.size + this.#writing.size;
  }

  /** Returns the record with its sync state updated, and schedules a write to the device if one is needed. */
  revise(name: string, record: DeviceRecord): DeviceRecord {
    const { sync, write } = this.#review(name, record);
    this.#schedule(name, write);
    return sync === record.sync ? record : { ...record, sync };
  }

  /**
   * Returns the desired state of a device for a query. `isStored` is false if the record must be written first, because
   * its sync state is outdated.
   */
  describe(
    name: string,
    record: DeviceRecord,
  ): { readonly wanted: DeviceWanted | undefined; readonly isStored: boolean } {
    const { sync, goal } = this.#review(name, record, true);
    const isStored = sync === record.sync || !isKnown(record);
    if (goal === undefined || sync?.state === undefined) return { wanted: undefined, isStored };
    const tenant = findTenant(name);
    // `fault` is the reason why some desired values were omitted from the goal.
    const error =
      tenant === undefined || goal.fault === undefined ? goal.fault : stripTenantPrefixes(tenant, goal.fault);
    const { version, state, refusal } = sync;
    return { wanted: withoutUndefined({ version, values: goal.values, state, why: error ?? refusal }), isStored };
  }

  /** True if the stored sync states of a slot reflect the current desired values and models. */
  isCurrent(slot: number): boolean {
    this.walkIfProductsChanged();
    return !this.#staleSlots.has(slot) && this.#walking.get(slot) !== true;
  }

  onLoaded(slot: number): void {
    this.#staleSlots.set(slot, 0);
    this.#walkSoon(slot);
  }

  /** Reviews all records if a product has changed, because each goal depends on the product's model. */
  walkIfProductsChanged(): void {
    const { changes } = this.#context.products;
    if (changes !== this.#seenProductChanges) this.walkAll();
  }

  /**
   * Schedules a walk over the records of the tenants whose desired values have changed. It skips the records of other
   * tenants, so that frequent changes by a small tenant do not make the nodes decode all records each time.
   */
  walkTenants(tenants: ReadonlySet<string | undefined>): void {
    this.#changeCount += 1;
    for (const tenant of tenants) this.#lastChanges.set(tenant, this.#changeCount);
    for (const slot of this.#records.role.owned()) {
      if (!this.#pendingWalks.has(slot)) this.#pendingWalks.set(slot, this.#changeCount);
      if (!this.#staleSlots.has(slot)) this.#staleSlots.set(slot, this.#changeCount);
    }
    this.#alarm.set(0);
  }

  /** Reviews all records that this node owns. */
  walkAll(): void {
    this.#seenProductChanges = this.#context.products.changes;
    for (const slot of this.#records.role.owned()) this.onLoaded(slot);
  }

  stop(): void {
    this.#isStopped = true;
    this.#alarm.stop();
    this.#deferredAlarm.stop();
  }

  /**
   * Computes the goal, sync state and next write of a device. A device that the directory does not know normally has no
   * goal. With `isQuery` it gets the values of its product, because a new device can request its desired values before
   * the news of its connection has reached its record.
   */
  #review(name: string, record: DeviceRecord, isQuery = false): Reviewed {
    const goal = isQuery || isKnown(record) ? this.#cache.findGoal(name, record) : undefined;
    const { claim: connectionState, sync } = record;
    if (goal === undefined && sync === undefined) return { goal, sync };
    const { clock } = this.#context;
    const reported = goal === undefined ? noValues : this.#readValues(record);
    const isOnline = connectionState?.session !== undefined && connectionState.state === 'online';
    return {
      goal,
      ...reviewSync(sync, { goal, reported, session: connectionState?.session, isOnline, nowMs: clock.wallMs() }),
    };
  }

  #readValues(record: DeviceRecord): ReadonlyMap<string, unknown> {
    return new Map(this.#records.wire.activityOf(record).values.map(([name, , value]) => [name, value]));
  }

  #schedule(name: string, write: Pick<PlannedWrite, 'dueMs'> | undefined): void {
    // The running attempt schedules the next one when it ends.
    if (this.#writing.has(name)) return;
    if (write === undefined) {
      this.#due.delete(name);
      return;
    }
    const nowMs = this.#context.clock.wallMs();
    if (this.#due.set(name, write.dueMs, nowMs)) {
      this.#scheduleWork(write.dueMs - nowMs);
      return;
    }
    // The queue is full, so a later walk must find the device again.
    const slot = this.#records.role.slotOf(name);
    if (write.dueMs <= nowMs) this.#walkSoon(slot);
    else this.#walkLater(slot, reconcilerLimits.lateMs);
  }

  #scheduleWork(delayMs: number): void {
    if (this.#writing.size < reconcilerLimits.writesMax) {
      this.#alarm.set(this.#context.clock.now() + Math.max(0, delayMs));
    }
  }

  #walkSoon(slot: number): void {
    this.#pendingWalks.set(slot, 0);
    this.#alarm.set(0);
  }

  #walkLater(slot: number, delayMs: number): void {
    this.#deferredSlots.add(slot);
    this.#deferredAlarm.set(this.#context.clock.now() + delayMs);
  }

  #startDueWork(): void {
    if (this.#isStopped) return;
    const nowMs = this.#context.clock.wallMs();
    while (this.#writing.size < reconcilerLimits.writesMax) {
      const name = this.#due.take(nowMs);
      if (name === undefined) break;
      void this.#write(name);
    }
    for (const [slot, change] of this.#pendingWalks) {
      if (this.#walking.size >= concurrentWalksMax || !this.#due.hasCapacity) break;
      if (!this.#walking.has(slot)) void this.#walk(slot, change);
    }
    // Wait at least 1 ms, because the wall clock and the monotonic clock differ by fractions of a millisecond.
    this.#scheduleWork(Math.max(1, this.#due.nextMs - nowMs));
  }

  async #write(name: string): Promise<void> {
    const records = this.#records;
    let next: Pick<PlannedWrite, 'dueMs'> | undefined;
    this.#writing.add(name);
    try {
      await this.#writer.attempt(name);
      next = this.#review(name, records.read(name)).write;
    } catch (error) {
      reportRetry(this.#context, error);
      if (records.role.owns(name)) next = { dueMs: this.#context.clock.wallMs() + retryMs };
    }
    this.#writing.delete(name);
    this.#schedule(name, next);
    this.#scheduleWork(0);
  }

  async #walk(slot: number, firstPendingChange: number): Promise<void> {
    const { role } = this.#records;
    const firstChange = Math.min(firstPendingChange, this.#staleSlots.get(slot) ?? firstPendingChange);
    this.#pendingWalks.delete(slot);
    this.#walking.set(slot, this.#staleSlots.delete(slot));
    try {
      const names: string[] = [];
      await this.#records.walk(slot, (name) => {
        if ((this.#lastChanges.get(findTenant(name)) ?? 0) >= firstChange) names.push(name);
      });
      while (names.length > 0 && !this.#isStopped) await this.#reviseBatch(names);
    } catch (error) {
      reportRetry(this.#context, error);
      this.#staleSlots.set(slot, 0);
      if ([...role.owned()].includes(slot)) this.#walkLater(slot, retryMs);
    }
    this.#walking.delete(slot);
    this.#alarm.set(0);
  }

  /**
   * Takes as many names off the list as fit into the CPU budget of one event loop turn, revises their records, and
   * stores the changed ones with a single write. A typical record costs 1, and `weigh` is the surcharge for a large
   * one.
   */
  async #reviseBatch(names: string[]): Promise<void> {
    const records = this.#records;
    const batch: string[] = [];
    let weight = 0;
    for (let name = names.pop(); name !== undefined; name = weight < devicesPerTurn ? names.pop() : undefined) {
      batch.push(name);
      weight += 1 + 2 * records.weigh(name);
    }
    await this.#context.throttle.awaitTurn(weight);
    const updates = batch.flatMap((name) => {
      const before = records.read(name);
      const after = this.revise(name, before);
      return after === before ? [] : [{ name, before, after }];
    });
    await records.write(updates);
  }
}

/** True if the device is registered in the directory, or has connected at some time. */
function isKnown({ entry, claim: connectionState }: DeviceRecord): boolean {
  return entry !== undefined || connectionState !== undefined;
}
