import { after, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Logger } from '../../../base/logger.ts';
import { endTurnWith } from '../../../base/time/slices.ts';
import { nextTurn, sleep } from '../../../base/time/waiting.ts';
import { isSharedKey } from '../machine/record-memory.ts';
import type { RoleContext } from '../machine/role-context.ts';
import type { SlotContents } from '../machine/slot-contents.ts';
import type { SlotState } from '../machine/slot-state.ts';
import type { PlacementRole } from '../api.ts';
import type { StateStore } from '../../../io/storage/state-store.ts';
import { sameTurnKeysMax, SlotTables, atomicKeysMax, type UnstoredSlot, WritePlan } from './slot-tables.ts';
import { isStoreFull } from './store-capacity.ts';
import { metadataKey, type RoleMetadata, StoredFormat, strictKey } from './stored-format.ts';

export interface RoleStoreDeps {
  readonly state: StateStore;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Persists one placement role (one kind of keys, grouped into slots) in the state store, the key-value store of the
 * data directory. `HostedRole` reports each change to it, and the state machine confirms or acknowledges a change only
 * when `whenStored` calls back.
 *
 * Changes mark their slot as unstored. At the end of the event loop turn they become one *plan* (`WritePlan`), a list
 * of writes that share one fsync. The store is then idle, writing a plan, or holding changes back because the state
 * store has reached twice its limit. A failed write is retried until it succeeds or the store is closed. Nothing is
 * confirmed meanwhile, and `isFailing` makes the node give its slots up to the others.
 *
 * Invariants:
 * - A plan is made only after the state store has taken all writes of the previous one. Their fsyncs may overlap.
 * - A `whenStored` callback runs only when all earlier changes are on disk, and never after `close`.
 */
export class RoleStore {
  readonly #role: string;
  readonly #deps: RoleStoreDeps;
  readonly #format: StoredFormat;
  readonly #tables: SlotTables;
  /** The changes that are not in a plan yet, by slot. */
  readonly #unstored = new Map<number, UnstoredSlot>();
  /** The estimated size (`estimateBytes`) of each slot when it was last stored. */
  readonly #storedBytes: Float64Array;
  #metadata: RoleMetadata;
  #isStrict: boolean;
  #isMetadataStored = false;
  /** The `whenStored` callbacks that wait for the next plan. */
  #storedCallbacks: (() => void)[] = [];
  /** True from when a flush is scheduled until the state store has taken all writes of its plan. */
  #isWriting = false;
  /** Since when writes have been failing. Cleared by the next successful fsync. */
  #failingSince: MonotonicMs | undefined;
  /** Since when changes have been waiting for space in the state store. */
  #waitingForSpaceSince: MonotonicMs | undefined;
  /** The number of plans that are waiting for the disk. */
  #pendingPlanCount = 0;
  /** When the wait for the disk began, or an fsync last completed. */
  #progressAt = 0;
  #isClosed = false;

  /** Throws `invalid-options` or `incompatible` if the data directory does not match the role. */
  constructor(role: PlacementRole, slots: number, deps: RoleStoreDeps) {
    const { name, format = 1, sharedPrefix } = role;
    this.#role = name;
    this.#deps = deps;
    this.#storedBytes = new Float64Array(slots);
    this.#format = new StoredFormat(name);
    this.#tables = new SlotTables(deps.state, this.#format, (key) => isSharedKey(key, sharedPrefix));
    this.#isStrict = deps.state.table(this.#format.headTable).has(strictKey);
    const bytes = deps.state.table(this.#format.headTable).get(metadataKey);
    this.#metadata = bytes === undefined ? { slots, format: 1, members: [] } : this.#format.readMetadata(bytes);
    if (this.#metadata.slots !== slots) {
      const message = `role ${name} has ${this.#metadata.slots} slots in the data directory, and ${slots} here: the number can never change`;
      throw new ClusterError('invalid-options', message);
    }
    if (this.#metadata.format > format) {
      const message = `role ${name} has format ${this.#metadata.format} in the data directory, but this program reads only ${format}: use the newer program`;
      throw new ClusterError('incompatible', message);
    }
  }

  /** The other nodes that may have records of the role. */
  get members(): readonly string[] {
    return this.#metadata.members;
  }

  /** True if the records are those of a strict role. */
  get isStrict(): boolean {
    return this.#isStrict;
  }

  set isStrict(isStrict: boolean) {
    if (isStrict === this.#isStrict) return;
    this.#isStrict = isStrict;
    this.#isMetadataStored = false;
    this.#scheduleFlush();
  }

  /** True if the state store has all changes. */
  get isIdle(): boolean {
    return !this.#isWriting;
  }

  get isFull(): boolean {
    return isStoreFull(this.#deps.state);
  }

  /** True while changes are waiting for space in the state store. */
  get isHeld(): boolean {
    return this.#waitingForSpaceSince !== undefined;
  }

  /** True if the disk or the state store has rejected changes for a second, or the disk has not responded for ten. */
  isFailing(now: MonotonicMs): boolean {
    const since = this.#failingSince ?? this.#waitingForSpaceSince ?? now;
    return now - since >= failingMs || (this.#pendingPlanCount > 0 && now - this.#progressAt >= hangingMs);
  }

  /** Loads the stored slots into `context`, and writes the repairs that loading has found necessary. */
  load(context: RoleContext): void {
    const plan = new WritePlan();
    const corruptSlotCount = this.#tables.load(context, plan);
    for (const { index, contents } of context.slots) this.#storedBytes[index] = estimateBytes(contents);
    if (corruptSlotCount > 0) {
      const message =
        'the data directory lacks records of some slots, which come back from their other replicas: check the disk';
      this.#deps.logger.warn(message, { role: this.#role, slots: corruptSlotCount });
    }
    this.#isWriting = true;
    void this.#write(plan, []);
  }

  setMetadata(members: readonly string[], format: number): void {
    const current = this.#metadata;
    if (format <= current.format && members.join() === current.members.join()) return;
    this.#metadata = { slots: current.slots, format: Math.max(format, current.format), members };
    this.#isMetadataStored = false;
    this.#scheduleFlush();
  }

  changed(slot: SlotState, key: string): void {
    this.#markUnstored(slot).keys.add(key);
  }

  /**
   * Notes that a slot's contents were replaced as a whole, and collects the keys that differ. It stops at
   * `atomicKeysMax`, because beyond that the whole slot is rewritten anyway.
   */
  replaced(slot: SlotState, old: SlotContents): void {
    const unstored = this.#markUnstored(slot);
    const { records } = slot.contents;
    unstored.contents = slot.contents;
    unstored.hasNewHistory = true;
    if (records === old.records) return;
    const { keys } = unstored;
    for (const key of old.records.keys()) if (!records.has(key) && keys.add(key).size > atomicKeysMax) return;
    for (const [key, record] of records) {
      if (old.records.get(key) !== record && keys.add(key).size > atomicKeysMax) return;
    }
  }

  /** Runs a function when all changes so far would survive a power failure. */
  whenStored(run: () => void): void {
    this.#storedCallbacks.push(run);
    this.#scheduleFlush();
  }

  close(): void {
    this.#isClosed = true;
  }

  /**
   * Deletes the tables of a closed store. Resolves when the state store has taken the last deletion, which may not be
   * on disk yet.
   */
  async erase(): Promise<void> {
    const { state } = this.#deps;
    const tables: string[] = [];
    for (let slot = 0; slot < this.#metadata.slots; slot += 1) {
      tables.push(this.#format.recordTable(slot, 0), this.#format.recordTable(slot, 1));
    }
    tables.push(this.#format.sharedTable, this.#format.headTable);
    // Let a write that is already waiting for the state store go first.
    await state.ready();
    const nonEmptyTables = new Set(state.tables());
    const plan = new WritePlan();
    for (const table of tables.filter((name) => nonEmptyTables.has(name))) {
      for (const [key] of state.table(table).entries()) plan.add([{ table, key }]);
    }
    for (const changes of plan.writes) {
      await state.ready();
      state.write(changes);
    }
  }

  #markUnstored({ index, contents }: SlotState): UnstoredSlot {
    let unstored = this.#unstored.get(index);
    if (unstored === undefined) {
      unstored = { contents, keys: new Set(), hasNewHistory: false };
      this.#unstored.set(index, unstored);
      this.#scheduleFlush();
    }
    return unstored;
  }

  #scheduleFlush(): void {
    if (this.#isWriting || this.#isClosed) return;
    this.#isWriting = true;
    this.#deps.clock.afterTurn(() => this.#flushSoon());
  }

  /** Flushes now, or in the next turn if this one has changed very many records and so is long already. */
  #flushSoon(): void {
    let count = 0;
    for (const { keys } of this.#unstored.values()) count += keys.size;
    if (count > sameTurnKeysMax) endTurnWith(this.#deps.clock, () => this.#flush());
    else this.#flush();
  }

  /** True if the unstored changes may be written: the store is below its hard limit, or they do not make it grow. */
  #hasCapacity(): boolean {
    if (!isStoreFull(this.#deps.state, hardLimitFactor)) return true;
    let growth = 0;
    for (const [slot, { contents }] of this.#unstored) {
      growth += estimateBytes(contents) - (this.#storedBytes[slot] ?? 0);
    }
    return growth <= 0;
  }

  /**
   * Postpones the flush while there is no space. The changes stay out of a plan meanwhile, so that later deletions can
   * offset their growth. If they were planned now, the plan would wait for space, and the deletions that free it would
   * wait behind the plan forever.
   */
  #postponeFlush(): void {
    const { clock, logger } = this.#deps;
    if (this.#waitingForSpaceSince === undefined) {
      const message =
        'the state store holds twice its limit, so slots move or their changes wait: delete stored data, or add nodes';
      logger.error(message, { role: this.#role });
      this.#waitingForSpaceSince = clock.now();
    }
    clock.setTimer(after(clock.now(), retryMs), () => this.#flush());
  }

  #flush(): void {
    if (this.#isClosed) return;
    if (!this.#hasCapacity()) {
      this.#postponeFlush();
      return;
    }
    this.#waitingForSpaceSince = undefined;
    const plan = new WritePlan();
    if (!this.#isMetadataStored) {
      const table = this.#format.headTable;
      plan.add([{ table, key: metadataKey, value: this.#format.writeMetadata(this.#metadata) }]);
      if (this.#isStrict) plan.add([{ table, key: strictKey, value: Uint8Array.of(1) }]);
      else if (this.#deps.state.table(table).has(strictKey)) plan.add([{ table, key: strictKey }]);
      this.#isMetadataStored = true;
    }
    for (const [slot, unstored] of this.#unstored) {
      this.#tables.save(slot, unstored, plan);
      this.#storedBytes[slot] = estimateBytes(unstored.contents);
    }
    this.#unstored.clear();
    const waiting = this.#storedCallbacks;
    this.#storedCallbacks = [];
    void this.#write(plan, waiting);
  }

  async #write(plan: WritePlan, waiting: readonly (() => void)[]): Promise<void> {
    const { state, clock } = this.#deps;
    if (this.#pendingPlanCount === 0) this.#progressAt = clock.now();
    this.#pendingPlanCount += 1;
    // The writes of large slots are prepared in slices. Begin that in a new turn, because this one has already spent
    // time on copying their records.
    if (plan.deferredWork.length > 0) await new Promise<void>((resolve) => endTurnWith(clock, resolve));
    for (const work of plan.deferredWork) while (!this.#isClosed && work.next().done !== true) await nextTurn(clock);
    const isLong = plan.count > sameTurnKeysMax;
    for (const changes of plan.writes) {
      if (isLong) await nextTurn(clock);
      await this.#retry(async () => {
        await state.ready();
        // `exempt` skips the state store's own size limit; `#hasCapacity` has already applied this class's limit.
        state.write(changes, 'exempt');
      });
    }
    this.#isWriting = false;
    if (this.#unstored.size > 0 || this.#storedCallbacks.length > 0 || !this.#isMetadataStored) this.#scheduleFlush();
    if (waiting.length > 0 || this.#failingSince !== undefined) {
      await this.#retry(() => state.stored());
      this.#failingSince = undefined;
      this.#progressAt = clock.now();
    }
    this.#pendingPlanCount -= 1;
    if (!this.#isClosed) for (const run of waiting) run();
  }

  /** Retries a step until it succeeds or the store is closed. */
  async #retry(step: () => Promise<void>): Promise<void> {
    const { clock, logger } = this.#deps;
    while (!this.#isClosed) {
      try {
        await step();
        return;
      } catch (error) {
        const isBusy = error instanceof ClusterError && error.code === 'overloaded';
        if (this.#failingSince === undefined && !isBusy) {
          logger.error('records cannot be stored, so their slots move or their changes wait: check the disk', {
            role: this.#role,
            error,
          });
          this.#failingSince = clock.now();
        }
        await sleep(clock, retryMs);
      }
    }
  }
}

/** Estimates the space that the records of a slot take. */
function estimateBytes({ bytes, records }: SlotContents): number {
  return bytes + 64 * records.size;
}

/**
 * The hard limit, as a multiple of the state store's normal limit. The reserve is for changes that an owner has already
 * accepted, and for the records taken over from a failed node.
 */
const hardLimitFactor = 2;
const retryMs = 100;
const failingMs = 1000;
const hangingMs = 10_000;
