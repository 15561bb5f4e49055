/**
 * A stateful rule keeps one `KeyState` per *key*, such as a device, with its windows, timers and alarm. Keys are
 * grouped into *slots*. *Placement*, the cluster's replicated store for small state, assigns each slot to one owner
 * node, and stores each key as an encoded *record*. This file converts between those records and the states on which
 * the rule works.
 *
 * The *last use* of a key (`usedMs`) is the time of its last event. To save writes, an event that changes nothing else
 * may update that time only in memory.
 */
import { ByteWriter, emptyBytes, sameBytes } from '../../../base/bytes.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { readKeyRecord, readRecordHead, readRecordTimes, writeKeyRecord } from '../machine/key-record.ts';
import { KeyState, valueBytesMax } from '../machine/key-state.ts';
import { mergeSides } from '../machine/merge-state.ts';
import { adaptState, shiftState } from '../machine/move-state.ts';
import type { RuleMachine } from '../machine/rule-machine.ts';
import { WakeList } from '../machine/wake-list.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { RecordSide } from '../../../state/placement/api.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import { KeyMemory } from '../quota/key-memory.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import { type IdleKey, IdleKeys } from './idle-keys.ts';
import type { OwnedSlot } from './owned-slot.ts';
import type { RuleCluster } from './rule-host.ts';
import { isStateKey, type RuleRole, type SlotChange } from './rule-role.ts';
import { createFullError, decodedFactor, remedies, smallRecordBytes, type StateCapacity } from './state-capacity.ts';
import { errorText, readField, withoutCode } from '../../../base/errors.ts';

export interface KeyStoreDeps {
  /** Access to the records of the rule in placement. */
  readonly placed: RuleRole['placed'];
  /** The slots that this node owns, by index. */
  readonly slots: ReadonlyMap<number, OwnedSlot>;
  readonly cluster: RuleCluster | undefined;
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  readonly keysMax: number;
  readonly capacity: StateCapacity;
  readonly quota?: TenantQuota | undefined;
}

/** A snapshot of a key that is decoded only when it is read. */
export interface KeySnapshot {
  /** Size of the key's record. */
  readonly bytes: number;
  read(): KeyState | undefined;
}

/** Upper bound on the heap that one value stored in a key can use. */
const valueHeapBytesMax = valueBytesMax * decodedFactor;
/** Size of the buffers that encoded records share. */
const blockBytes = 32_768;
/**
 * The stored time of the last event (`usedMs`) of an active alarm lags the real one by less than this. It MUST be well
 * below `lateMs` of `MissedRemovals`, which compares that time with the removal of the device.
 */
const storedUseLagMsMax = 30_000;

/**
 * The keys of one rule on this node: a write-back cache over the records in placement, used by `RuleState`. It also
 * maintains the timers, the index of active alarms and the memory accounting, and evicts idle keys when the rule is
 * full.
 *
 * A key of an owned slot is in one of three states:
 * - Unread (`OwnedSlot.unread`): its record may come from another node or another version of the rule. It is converted
 *   on first use, or by `adopt`. Until then it has no timer and is not counted.
 * - Record only: `find` decodes a fresh `KeyState` from it.
 * - Changed (`OwnedSlot.changed`): `save` keeps it decoded until `takeChanges` encodes it for the next write.
 *
 * A caller that modifies a state must pass it to `save`. A blank state has no record.
 */
export class KeyStore {
  machine: RuleMachine;
  /** The timer queue of the keys. */
  wakes: WakeList = new WakeList();
  /** Number of keys in all slots, excluding unread ones. */
  size: number = 0;
  /** Number of changed keys, which are held decoded. */
  changedCount: number = 0;
  /** Total bytes of the records that `find` has decoded. */
  readBytes: number = 0;
  /** Accounting against the tenant's memory quota. Undefined for a rule of the operator. */
  readonly memory: KeyMemory | undefined;
  readonly #deps: KeyStoreDeps;
  readonly #resourceId: string;
  readonly #idleKeys = this.#createIdleKeys((slot) => this.#keysOf(slot));
  readonly #idleLargeKeys = this.#createIdleKeys((slot) => slot.largeKeys.keys());
  /** Estimated heap used by the values of the decoded keys. */
  #decodedBytes = 0;
  /** Total size of the records that are larger than `smallRecordBytes`. */
  #largeBytes = 0;
  /** The buffer that new records are appended to. Records are views into it, so written bytes must never change. */
  #writer = new ByteWriter();

  constructor(deps: KeyStoreDeps, machine: RuleMachine) {
    this.#deps = deps;
    this.machine = machine;
    this.#resourceId = `rule/${machine.plan.name}`;
    this.memory = deps.quota && new KeyMemory(deps.quota);
  }

  /**
   * True if the decoded keys use so much heap that the next write should not be delayed. A single key may stay decoded,
   * or each of its events would cost a write.
   */
  get isHeavy(): boolean {
    return this.memory?.isHeavy ?? (this.#decodedBytes > this.#deps.capacity.decodedBytes && this.changedCount > 1);
  }

  /** Accounts for the value of an event, which its key may retain until the next write. */
  onEventApplied(state: KeyState, value: unknown): void {
    if (this.memory !== undefined || (!state.hasValues && state.windows[0]?.values === undefined)) return;
    this.#decodedBytes += estimateMutableBytes(value, valueHeapBytesMax, true);
  }

  /**
   * Evicts large idle keys until the large keys are within their capacity. Returns false if that is not possible. A
   * tenant's rule is limited by its quota instead.
   */
  makeLargeSpace(nowMs: number): boolean {
    while (this.#largeBytes >= this.#deps.capacity.largeBytes && this.memory === undefined) {
      if (!this.#idleLargeKeys.evictOne(nowMs, this.size)) return false;
    }
    return true;
  }

  /**
   * Returns the state of a key, or `undefined` if it has none. After modifying the state, the caller MUST pass it to
   * `save`.
   */
  find(slot: OwnedSlot, key: string): KeyState | undefined {
    if (slot.unread !== undefined) this.#onRead(this.#loadUnread(slot, key)?.length ?? 0);
    const changed = slot.changed.get(key);
    if (changed !== undefined) return changed.isStored ? changed : undefined;
    const record = this.#deps.placed.read(key);
    if (record === undefined) return undefined;
    const state = readKeyRecord(key, record, this.#deps.codec);
    this.#onRead(record.length);
    if (slot.usedMs.size > 0) state.usedMs = slot.usedMs.get(key) ?? state.usedMs;
    slot.restoreTrend(state);
    return state;
  }

  /** Remembers the trend of a key that needs no write otherwise. */
  cacheTrend(slot: OwnedSlot, { key, trend }: KeyState): void {
    if (trend !== undefined) slot.trends.set(key, trend);
  }

  /** Adds the keys whose trend is only in memory to the next write. */
  saveTrends(slot: OwnedSlot): void {
    for (const key of Array.from(slot.trends.keys())) {
      const state = this.find(slot, key);
      if (state !== undefined) this.save(slot, state);
    }
  }

  /**
   * Takes a snapshot of a key, which stays readable after its slot is gone. The record of an unread key is not
   * validated, so reading it can throw `invalid-value`.
   */
  snapshot(slot: OwnedSlot, key: string): KeySnapshot {
    const changed = slot.changed.get(key);
    const record = this.#deps.placed.read(key);
    const read = (): KeyState | undefined => {
      if (changed !== undefined) return changed.isStored ? changed : undefined;
      return record && readKeyRecord(key, record, this.#deps.codec);
    };
    return { bytes: record?.length ?? 0, read };
  }

  /**
   * True if an event that changes only the last use of a stored key needs no write. For an active alarm, the stored
   * time must stay recent, because `MissedRemovals` uses it to decide whether a removed device is still sending.
   */
  maySkipUseTimeWrite(state: KeyState, nowMs: number): boolean {
    const { placed, monitor } = this.#deps;
    if (!this.#maySkipUseTimeWrites()) return false;
    if (state.alarm?.active !== true) return true;
    // Someone is watching a live trace of the rule. When the actions of an alarm run, the trace shows the last event
    // that matched it, so that event must be written.
    if (monitor.watchers.size > 0) return false;
    const record = placed.read(state.key);
    return record !== undefined && Math.max(nowMs, state.usedMs) - readRecordTimes(record).usedMs < storedUseLagMsMax;
  }

  /** Returns a state together with its last use, including one that is known only in memory. */
  findUse(slot: OwnedSlot, state: KeyState): KeyUse {
    const usedMs = slot.findLastUseMs(state.key, state.usedMs);
    return {
      state,
      usedMs,
      usedMsMax: Math.max(usedMs, this.#maySkipUseTimeWrites() ? toLatestUseMs(slot, state) : usedMs),
    };
  }

  /** Returns the state of a key, or creates one and evicts another key if necessary. Throws `overloaded`. */
  open(slot: OwnedSlot, key: string, nowMs: number): KeyState {
    if (this.memory !== undefined) this.#makeSpace(this.memory, slot, key, nowMs);
    const existing = this.find(slot, key);
    if (existing !== undefined) return existing;
    const { keysMax } = this.#deps;
    if (this.size < keysMax || this.#evictOne(nowMs)) return new KeyState(key);
    throw createFullError(`has ${keysMax} keys with a timer or an alarm on this node`, remedies.keys);
  }

  /** Updates the timer of a key, and adds the key to the next write. */
  save(slot: OwnedSlot, state: KeyState): void {
    const { key } = state;
    const dueMs = this.machine.dueMs(state);
    if (dueMs === Infinity) state.wakeMs = undefined;
    else if (state.wakeMs === undefined || WakeList.round(dueMs) < state.wakeMs) {
      state.wakeMs = this.wakes.add(key, dueMs);
    }
    if (state.alarm?.active === true) slot.alarms.add(key);
    else if (slot.alarms.size > 0) slot.alarms.delete(key);
    const needsRecord = !state.isBlank;
    if (needsRecord !== state.isStored) this.#addKeyCount(slot, needsRecord ? 1 : -1);
    else if (!needsRecord) return;
    if (needsRecord !== state.isStored) this.memory?.set(slot, key, needsRecord ? 0 : undefined);
    if (this.memory !== undefined && !slot.changed.has(key)) this.memory.onDecoded(slot, key);
    state.isStored = needsRecord;
    const { size } = slot.changed;
    this.changedCount += slot.changed.set(key, state).size - size;
  }

  /** Converts an unread key, and returns the size of its record. The slot MUST be written before the key is read. */
  adopt(slot: OwnedSlot, key: string): number {
    const record = this.#loadUnread(slot, key);
    const state = slot.changed.get(key);
    if (record === undefined || state === undefined) return 0;
    // Encode the key again immediately, because the decoded keys of a whole slot may not fit into the heap.
    slot.changed.delete(key);
    this.changedCount -= 1;
    const value = this.#toRecord(slot, state);
    if (value === undefined || !sameBytes(value, record)) {
      slot.changes.push({ key, value });
      slot.unconfirmedKeys.addAll();
    }
    return record.length;
  }

  /**
   * Call it before the times of all keys are shifted by `stepMs`, a jump of this node's wall clock. A key that another
   * node wrote, and that is still unread, will be converted with the offset between the two clocks. That offset already
   * includes the jump, so the shift is cancelled out for such a key.
   */
  compensateClockJump({ unread }: OwnedSlot, stepMs: number): void {
    const { placed, cluster } = this.#deps;
    if (unread === undefined || cluster === undefined) return;
    for (const [key, shiftMs] of unread) {
      const record = placed.read(key);
      try {
        if (record !== undefined && readRecordHead(record).clock !== cluster.clockId) unread.set(key, shiftMs - stepMs);
      } catch {
        // A corrupt record is reported when the key is read.
      }
    }
  }

  /**
   * Merges the records of a key from the sides of a network partition. Calls `dropped` if that discards events that a
   * side has counted.
   */
  merge(key: string, sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined {
    const states = sides.map(({ value, isPartial = false }) => ({ state: this.#convert(key, value, 0), isPartial }));
    const merged = mergeSides(this.machine.plan, states);
    if (merged?.hasDropped === true) dropped?.();
    return merged && this.#encode(merged.state);
  }

  /**
   * Removes and returns all changes of a slot. They MUST be written before any key of the slot is read again. Call
   * `confirmed` when that write is confirmed.
   */
  takeChanges(slot: OwnedSlot): { readonly changes: SlotChange[]; readonly confirmed: () => void } {
    const { changed, changes } = slot;
    slot.changes = [];
    this.memory?.onWritten(slot);
    const confirmed = slot.unconfirmedKeys.add(changed);
    if (changed.size === 0) return { changes, confirmed };
    for (const state of changed.values()) {
      if (slot.usedMs.size > 0) slot.usedMs.delete(state.key);
      if (slot.trends.size > 0) slot.trends.delete(state.key);
      if (!state.isStored) slot.queriedMs.delete(state.key);
      changes.push({ key: state.key, value: this.#toRecord(slot, state) });
    }
    this.changedCount -= changed.size;
    if (this.changedCount === 0) this.#decodedBytes = 0;
    slot.changed = new Map();
    return { changes, confirmed };
  }

  /** Yields the states of all keys of a slot. */
  *statesOf(slot: OwnedSlot): Generator<KeyState> {
    for (const key of this.#keysOf(slot)) {
      const state = this.find(slot, key);
      if (state !== undefined) yield state;
    }
  }

  /**
   * Drops the in-memory state of a slot. The unwritten last-use times stay, and are applied when the keys are read
   * again.
   */
  unload(slot: OwnedSlot): void {
    this.#addKeyCount(slot, -slot.keyCount);
    this.changedCount -= slot.changed.size;
    slot.changed.clear();
    slot.alarms.clear();
    for (const key of slot.largeKeys.keys()) this.#trackLargeRecord(slot, key, 0);
    this.memory?.unload(slot);
    if (this.size === 0) this.wakes = new WakeList();
  }

  /**
   * Converts an unread key into a changed one, and returns its record. Another node or another version of the rule may
   * have written that record.
   */
  #loadUnread(slot: OwnedSlot, key: string): Uint8Array | undefined {
    const { placed, monitor } = this.#deps;
    const shiftMs = slot.unread?.get(key);
    if (slot.unread?.delete(key) !== true) return undefined;
    const stored = placed.read(key);
    const restored = this.#swapRetained(slot, key, stored);
    const record = restored ?? stored;
    if (record === undefined) return undefined;
    this.#addKeyCount(slot, 1);
    this.memory?.set(slot, key, record.length);
    try {
      const state = this.#convert(key, record, shiftMs ?? 0, slot);
      slot.restoreTrend(state);
      if (restored !== undefined && stored !== undefined) state.ended = this.#convert(key, stored, 0, slot).ended;
      this.#reannounceRestoredAlarm(state);
      slot.usedMs.delete(key);
      slot.trends.delete(key);
      slot.queriedMs.delete(key);
      if (readRecordHead(record).shape !== this.machine.plan.shape) monitor.reset(1);
      state.wakeMs = undefined;
      this.save(slot, state);
    } catch (error) {
      monitor.report(error);
      this.#delete(slot, key);
    }
    return stored ?? emptyBytes;
  }

  /** Yields the keys of a slot that are restored because the rule was rolled back to an earlier version. */
  *restoredKeysOf({ index }: OwnedSlot): Generator<string> {
    for (const table of this.#deps.cluster?.retainedRecords?.listUndone(this.#resourceId, index) ?? []) {
      for (const [key] of table.entries()) yield key;
    }
  }

  /**
   * Supports the rollback of a rule change that has reset the state. If `stored` is from another version of the rule,
   * it is set aside, in case that version comes back. If the current version has itself come back by a rollback, this
   * returns the record that was set aside for it.
   */
  #swapRetained({ index }: OwnedSlot, key: string, stored: Uint8Array | undefined): Uint8Array | undefined {
    // A record belongs to this version if it has the same `shape`, a hash of the fields that determine what the state
    // means.
    const retained = this.#deps.cluster?.retainedRecords;
    const isOfThisVersion = (record?: Uint8Array): boolean =>
      record !== undefined && readRecordHead(record).shape === this.machine.plan.shape;
    if (retained === undefined) return undefined;
    try {
      // `listUndone` returns the tables of records that a rollback restores.
      const table = retained.listUndone(this.#resourceId, index).find((one) => isOfThisVersion(one.get(key)));
      const restored = table?.get(key)?.slice();
      table?.delete(key);
      if (isOfThisVersion(stored)) return undefined;
      if (stored !== undefined) retained.retainRecord(this.#resourceId, index, key, stored);
      return restored;
    } catch (error) {
      // A corrupt record is reported when the key is read.
      if (readField(error, 'code') !== 'invalid-value') this.#deps.monitor.report(error);
      return undefined;
    }
  }

  /**
   * When the rule was changed, people were notified that its alarms had ended. If a rollback restores such an alarm, it
   * must be announced as raised again. It is therefore marked as if it had been raised during a mute that is now over,
   * because the end of a mute announces such an alarm.
   */
  #reannounceRestoredAlarm(state: KeyState): void {
    const { alarm } = state;
    if (alarm?.active !== true) return;
    const rollbackMs = this.#deps.cluster?.retainedRecords?.findRollbackMs(this.#resourceId);
    if (alarm.atMs < (rollbackMs ?? -Infinity)) {
      state.alarm = { muted: { id: 'rollback', untilMs: 0 }, ...alarm, unannounced: true };
    }
  }

  #onRead(bytes: number): void {
    this.readBytes += bytes;
    this.#decodedBytes += bytes * decodedFactor;
  }

  #delete(slot: OwnedSlot, key: string): void {
    this.save(slot, Object.assign(new KeyState(key), { isStored: true }));
    this.#trackLargeRecord(slot, key, 0);
  }

  #keysOf(slot: OwnedSlot): Iterable<string> {
    const stored = Array.from(this.#deps.placed.records(slot.index), ([key]) => key);
    return new Set([...stored.filter((key) => isStateKey(key)), ...slot.changed.keys()]);
  }

  #toRecord(slot: OwnedSlot, state: KeyState): Uint8Array | undefined {
    const record = state.isStored ? this.#encode(state) : undefined;
    this.memory?.set(slot, state.key, record?.length);
    this.#trackLargeRecord(slot, state.key, record?.length ?? 0);
    return record;
  }

  /**
   * True if an event that changes only the last use may go unwritten. The rule must have no tenant, and must be strict,
   * which means that a key never has two owners. Otherwise records may be merged after a partition, and the merge needs
   * the exact time.
   */
  #maySkipUseTimeWrites(): boolean {
    return this.#deps.placed.isStrict && this.memory === undefined;
  }

  #trackLargeRecord({ largeKeys }: OwnedSlot, key: string, bytes: number): void {
    const largeBytes = bytes > smallRecordBytes ? bytes : 0;
    if (largeBytes === 0 && largeKeys.size === 0) return;
    this.#largeBytes += largeBytes - (largeKeys.get(key) ?? 0);
    if (largeBytes === 0) largeKeys.delete(key);
    else largeKeys.set(key, largeBytes);
  }

  /**
   * Decodes a record, and converts it to this node's clock and this version of the rule. Its times are also postponed
   * by `shiftMs`. `slot` is undefined for a merge.
   */
  #convert(key: string, record: Uint8Array, shiftMs: number, slot?: OwnedSlot): KeyState {
    const { codec, cluster } = this.#deps;
    const { plan } = this.machine;
    const { shape, clock } = readRecordHead(record);
    const state = readKeyRecord(key, record, codec);
    const isActive = state.alarm?.active === true;
    const usedMs = slot?.findUnwrittenUseMs(key, state.usedMs);
    if (isActive && usedMs !== undefined) state.usedMs = usedMs;
    shiftState(plan, state, shiftMs + (cluster?.aheadOf(clock) ?? 0));
    // An alarm with `times` clears when it has had no matching event for the period `within`. If this version of the
    // rule adds `times` to an active alarm, that period starts at the last event. If the time of that event may be
    // unwritten, its upper bound is used, so that the alarm clears late rather than early.
    if (isActive && this.#maySkipUseTimeWrites() && plan.alarm?.times !== undefined && plan.time === undefined) {
      state.hits ??= [slot !== undefined && usedMs === undefined ? toLatestUseMs(slot, state) : state.usedMs];
    }
    return adaptState(plan, state, shape);
  }

  #encode(state: KeyState): Uint8Array | undefined {
    const { codec, cluster } = this.#deps;
    if (this.#writer.length > blockBytes) this.#writer = new ByteWriter(blockBytes + 1024);
    const writer = this.#writer;
    const start = writer.length;
    try {
      writeKeyRecord(writer, { shape: this.machine.plan.shape, clock: cluster?.clockId ?? 0 }, state, codec);
      return writer.buffer.subarray(start, writer.length);
    } catch (error) {
      // A joined value can be nested too deeply to encode. That must not fail the other keys of the write.
      this.#deps.monitor.outputFailed(error);
      return undefined;
    }
  }

  #addKeyCount(slot: OwnedSlot, change: number): void {
    slot.keyCount += change;
    this.size += change;
  }

  #makeSpace(memory: KeyMemory, slot: OwnedSlot, key: string, nowMs: number): void {
    try {
      memory.checkCapacity(!memory.has(slot, key) && slot.unread?.has(key) !== true, () => this.#evictOne(nowMs));
    } catch (error) {
      throw createFullError('has no memory left for keys', remedies.tenant, withoutCode(errorText(error)));
    }
  }

  #evictOne(nowMs: number): boolean {
    return this.#idleKeys.evictOne(nowMs, this.size);
  }

  #createIdleKeys(keysOf: (slot: OwnedSlot) => Iterable<string>): IdleKeys {
    const searchSlot = (slot: OwnedSlot): IdleKey[] =>
      slot.phase === 'loaded' ? [...keysOf(slot)].flatMap((key) => this.#findIdle(slot, key) ?? []) : [];
    return new IdleKeys(
      () => [...this.#deps.slots.values()].flatMap(searchSlot),
      (idle) => this.#evict(idle),
    );
  }

  #findIdle(slot: OwnedSlot, key: string): IdleKey | undefined {
    if (slot.phase !== 'loaded' || slot.alarms.has(key) || slot.unread?.has(key) === true) return undefined;
    const changed = slot.changed.get(key);
    if (changed !== undefined) {
      return changed.isStored && changed.isIdle
        ? { slot, key, usedMs: slot.findLastUseMs(key, changed.usedMs) }
        : undefined;
    }
    const record = this.#deps.placed.read(key);
    if (record === undefined) return undefined;
    const { usedMs, wakeMs } = readRecordTimes(record);
    return wakeMs === undefined ? { slot, key, usedMs: slot.findLastUseMs(key, usedMs) } : undefined;
  }

  #evict({ slot, key, usedMs }: IdleKey): boolean {
    if (this.#findIdle(slot, key)?.usedMs !== usedMs) return false;
    // A key that only holds the position of its last report loses nothing that is worth a warning.
    const losesState = this.machine.plan.ordersReadings ? this.find(slot, key)?.hasOnlyReading !== true : true;
    this.#delete(slot, key);
    if (losesState) this.#deps.monitor.onEvicted(key);
    return true;
  }
}

/** A key with an active alarm, and the time of its last event. */
export interface KeyUse {
  readonly state: KeyState;
  readonly usedMs: number;
  /**
   * Upper bound on the time of the last event. An earlier owner, or an earlier version of the rule, may not have
   * written that time.
   */
  readonly usedMsMax: number;
}

/** Returns the latest time at which the last event can have been. `ownedMs` is when this node took over the slot. */
function toLatestUseMs({ ownedMs }: OwnedSlot, { usedMs }: KeyState): number {
  return Math.max(usedMs, Math.min(usedMs + storedUseLagMsMax, ownedMs));
}
