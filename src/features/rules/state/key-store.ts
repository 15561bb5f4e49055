import { ByteWriter } from '../../../core/bytes.js';
import { ClusterError } from '../../../core/errors.js';
import { readKeyRecord, readRecordHead, writeKeyRecord } from '../machine/key-record.js';
import { KeyState } from '../machine/key-state.js';
import { mergeSides } from '../machine/merge-state.js';
import { adaptState, shiftState } from '../machine/move-state.js';
import type { RuleMachine } from '../machine/rule-machine.js';
import { WakeList } from '../machine/wake-list.js';
import type { Codec } from '../../../io/codec/api.js';
import type { RecordSide } from '../../../state/placement/api.js';
import type { RuleMonitor } from '../rule-monitor.js';
import { KeyMemory } from '../share/key-memory.js';
import type { TenantShare } from '../share/tenant-share.js';
import type { OwnedSlot } from './owned-slot.js';
import type { RuleCluster } from './rule-host.js';
import { isStateKey, type RuleRole, type SlotChange } from './rule-role.js';

/** What the store needs. */
export interface KeyStoreDeps {
  readonly placed: RuleRole['placed'];
  readonly slots: ReadonlyMap<number, OwnedSlot>;
  readonly cluster: RuleCluster | undefined;
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  readonly keysMax: number;
  readonly share?: TenantShare | undefined;
}

/** A search for idle keys reads all records. After one that found few, the next waits for this time. */
const searchEveryMs = 5000;
const blockBytes = 32_768;

/** The keys of a rule on this node. A key is decoded when something happens to it, and is only a record again after the next write. */
export class KeyStore {
  machine: RuleMachine;
  wakes: WakeList = new WakeList();
  /** Keys in all slots. */
  size: number = 0;
  /** Keys that are decoded. */
  changedCount: number = 0;
  /** Only the rule of a tenant has it. */
  readonly memory: KeyMemory | undefined;
  readonly #deps: KeyStoreDeps;
  /** The key that was unused for longest is the last. */
  readonly #idle: { readonly slot: OwnedSlot; readonly key: string; readonly usedMs: number }[] = [];
  #searchedMs = -Infinity;
  /** Records share a block, whose bytes never change. */
  #writer = new ByteWriter();

  constructor(deps: KeyStoreDeps, machine: RuleMachine) {
    this.#deps = deps;
    this.machine = machine;
    this.memory = deps.share && new KeyMemory(deps.share);
  }

  /** After a change the state MUST be given to `save`. */
  find(slot: OwnedSlot, key: string): KeyState | undefined {
    const changed = slot.changed.get(key);
    if (changed !== undefined) return changed.isStored ? changed : undefined;
    const record = this.#deps.placed.read(key);
    if (record === undefined) return undefined;
    const state = readKeyRecord(key, record, this.#deps.codec);
    if (slot.usedMs.size > 0) state.usedMs = slot.usedMs.get(key) ?? state.usedMs;
    return state;
  }

  /** True if the last use of a stored key need not be written. A merge needs that time, and so does the search for the alarms of removed devices. */
  mayOmitUse(state: KeyState): boolean {
    return this.#deps.placed.isStrict && state.alarm?.active !== true && this.memory === undefined;
  }

  /** Finds a key, or makes room for it. Throws `overloaded`. */
  open(slot: OwnedSlot, key: string, nowMs: number): KeyState {
    if (this.memory !== undefined) this.#makeRoom(this.memory, slot, key, nowMs);
    const known = this.find(slot, key);
    if (known !== undefined) return known;
    const { keysMax } = this.#deps;
    if (this.size < keysMax || this.#forgetOne(nowMs)) return new KeyState(key);
    throw new ClusterError(
      'overloaded',
      `the rule has ${keysMax} keys with a timer or an alarm on this node: add a node, or raise keysMax`,
    );
  }

  /** Sets the timer of a key, and adds it to the next write. */
  save(slot: OwnedSlot, state: KeyState): void {
    const { key } = state;
    const dueMs = this.machine.dueMs(state);
    if (dueMs === Infinity) state.wakeMs = undefined;
    else if (state.wakeMs === undefined || WakeList.round(dueMs) < state.wakeMs) {
      state.wakeMs = this.wakes.add(key, dueMs);
    }
    if (state.alarm?.active === true) slot.alarms.add(key);
    else if (slot.alarms.size > 0) slot.alarms.delete(key);
    const isKept = !state.isBlank;
    if (isKept !== state.isStored) this.#count(slot, isKept ? 1 : -1);
    else if (!isKept) return;
    if (isKept !== state.isStored) this.memory?.set(slot, key, isKept ? 0 : undefined);
    if (this.memory !== undefined && !slot.changed.has(key)) this.memory.onDecoded(slot, key);
    state.isStored = isKept;
    const { size } = slot.changed;
    this.changedCount += slot.changed.set(key, state).size - size;
  }

  /** Takes over a record, which another node or another version of the rule may have written. `shiftMs` moves its timers. */
  adopt(slot: OwnedSlot, key: string, record: Uint8Array, shiftMs: number): void {
    const state = this.#convert(key, record, shiftMs);
    if (readRecordHead(record).shape !== this.machine.plan.shape) this.#deps.monitor.reset(1);
    state.wakeMs = undefined;
    this.#count(slot, 1);
    this.memory?.set(slot, key, record.length);
    this.save(slot, state);
  }

  /** One record from those of the sides of a partition. It calls `dropped` if that gives up what a side has counted. */
  merge(key: string, sides: readonly RecordSide[], dropped?: () => void): Uint8Array | undefined {
    const states = sides.map(({ value, isPartial = false }) => ({ state: this.#convert(key, value, 0), isPartial }));
    const merged = mergeSides(this.machine.plan, states);
    if (merged?.hasDropped === true) dropped?.();
    return merged && this.#encode(merged.state);
  }

  /** All changes of a slot. They MUST be written before its next key is read. `confirmed` is for the end of that write. */
  takeChanges(slot: OwnedSlot): { readonly changes: SlotChange[]; readonly confirmed: () => void } {
    const { changed, changes } = slot;
    slot.changes = [];
    this.memory?.onWritten(slot);
    const confirmed = slot.unconfirmedKeys.add(changed);
    if (changed.size === 0) return { changes, confirmed };
    for (const state of changed.values()) {
      if (slot.usedMs.size > 0) slot.usedMs.delete(state.key);
      const value = state.isStored ? this.#encode(state) : undefined;
      changes.push({ key: state.key, value });
      this.memory?.set(slot, state.key, value?.length);
    }
    this.changedCount -= changed.size;
    slot.changed = new Map();
    return { changes, confirmed };
  }

  /** All keys of a slot. */
  *statesOf(slot: OwnedSlot): Generator<KeyState> {
    const stored = Array.from(this.#deps.placed.records(slot.index), ([key]) => key);
    for (const key of new Set([...stored, ...slot.changed.keys()])) {
      const state = isStateKey(key) ? this.find(slot, key) : undefined;
      if (state !== undefined) yield state;
    }
  }

  /** Forgets what it has in memory of a slot. */
  unload(slot: OwnedSlot): void {
    this.#count(slot, -slot.keyCount);
    this.changedCount -= slot.changed.size;
    slot.changed.clear();
    slot.alarms.clear();
    slot.usedMs.clear();
    this.memory?.unload(slot);
    if (this.size === 0) this.wakes = new WakeList();
  }

  #convert(key: string, record: Uint8Array, shiftMs: number): KeyState {
    const { codec, cluster } = this.#deps;
    const { plan } = this.machine;
    const { shape, clock } = readRecordHead(record);
    const state = readKeyRecord(key, record, codec);
    shiftState(plan, state, shiftMs + (cluster?.aheadOf(clock) ?? 0));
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
      // A joined value can be nested too deeply. That must not cost the other keys of the write.
      this.#deps.monitor.outputFailed(error);
      return undefined;
    }
  }

  #count(slot: OwnedSlot, change: number): void {
    slot.keyCount += change;
    this.size += change;
  }

  #makeRoom(memory: KeyMemory, slot: OwnedSlot, key: string, nowMs: number): void {
    memory.checkRoom(!memory.has(slot, key), () => this.#forgetOne(nowMs));
  }

  #forgetOne(nowMs: number): boolean {
    if (this.#idle.length === 0 && Math.abs(nowMs - this.#searchedMs) >= searchEveryMs) this.#searchIdle(nowMs);
    for (let next = this.#idle.pop(); next !== undefined; next = this.#idle.pop()) {
      const state = next.slot.phase === 'loaded' ? this.find(next.slot, next.key) : undefined;
      if (state?.isIdle !== true || state.usedMs !== next.usedMs) continue;
      this.save(next.slot, Object.assign(new KeyState(next.key), { isStored: true }));
      this.#deps.monitor.forgot(next.key);
      return true;
    }
    // The list was out of date.
    return this.#searchedMs === -Infinity && this.#forgetOne(nowMs);
  }

  #searchIdle(nowMs: number): void {
    for (const slot of this.#deps.slots.values()) {
      if (slot.phase !== 'loaded') continue;
      for (const { isIdle, key, usedMs } of this.statesOf(slot)) if (isIdle) this.#idle.push({ slot, key, usedMs });
    }
    this.#idle.sort((left, right) => right.usedMs - left.usedMs);
    this.#searchedMs = this.#idle.length > this.size / 100 ? -Infinity : nowMs;
  }
}
