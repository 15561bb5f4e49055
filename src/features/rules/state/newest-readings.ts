import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { copyText } from '../../../base/text.ts';
import { skewMsMax } from '../../devices/api/machine/report-order.ts';
import { isOlderPosition, limitArrival } from '../machine/device-clock.ts';
import type { KeyState, MessagePosition } from '../machine/key-state.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import type { OwnedSlot } from './owned-slot.ts';

export interface CachedPosition {
  /** Identifies the period in which this node owns the slot. An entry from an earlier period is ignored. */
  readonly ownership: symbol;
  reading: MessagePosition | undefined;
  /** True if no earlier owner of the key has evaluated a newer report. */
  isNewest: boolean;
  /** Set by `EvaluatedReports` if the last event of the key may spare it a backfill. */
  contextHash: number | undefined;
}

/** Maximum number of entries for all rules of a tenant together, about 5 MiB. */
const tenantEntriesMax = 20_000;
const entriesByTenant = new WeakMap<TenantQuota, BoundedMap<string, CachedPosition>>();

/**
 * Keeps a device report that arrives out of order from changing an alarm, without a write for every report.
 *
 * A rule keeps state per *key*, such as a device. To recognize an old report, it needs the *position* of the newest
 * report that the alarm has evaluated, which is that report's place in the order of its device's reports
 * (`KeyState.reading`). The position changes with every report, while the rest of the state usually does not, so
 * `RuleState` caches it here instead of writing it.
 *
 * Keys are owned by a node in groups called *slots*. After this node takes over a slot, or evicts an entry, the missing
 * position can be recovered from the latest values of the device.
 */
export class NewestReadings {
  readonly #entries: BoundedMap<string, CachedPosition>;
  readonly #prefix: string;

  constructor(rule: string, keysMax: number, quota: TenantQuota | undefined) {
    this.#prefix = quota === undefined ? '' : `${rule}\0`;
    this.#entries =
      (quota && entriesByTenant.get(quota)) ?? new BoundedMap(quota === undefined ? keysMax : tenantEntriesMax);
    if (quota !== undefined) entriesByTenant.set(quota, this.#entries);
  }

  /** True if the cached position is known to be at least as new as any that an earlier owner has evaluated. */
  isNewest(slot: OwnedSlot, key: string): boolean {
    return this.find(slot, key)?.isNewest === true;
  }

  /** Copies the cached position into a state, whose record may have an older one or none. */
  restore(slot: OwnedSlot, state: KeyState): void {
    const entry = this.find(slot, state.key);
    if (entry !== undefined) state.reading = entry.reading;
  }

  /**
   * Caches the position of a state that went through `restore` and has processed an event.
   *
   * A position is a tuple. Index 1 is the order of the report, with its arrival time and, if it has one, its own
   * timestamp. Index 2 is true if the key's record stores the position, which then needs no new entry here.
   */
  update(slot: OwnedSlot, { key, reading }: KeyState): void {
    const existing = this.find(slot, key);
    if (existing === undefined && (reading === undefined || reading[2])) return;
    const entry = existing ?? this.#add(slot, key);
    entry.reading = reading;
    if (reading === undefined) return;
    const { 2: arrivedMs, 3: deviceMs } = reading[1];
    // A report from after this node took over the slot (`ownedMs`) cannot be older than one that an earlier owner
    // evaluated. A device's own timestamp may be ahead by `skewMsMax`.
    entry.isNewest ||= (deviceMs === undefined ? arrivedMs : deviceMs - skewMsMax) > slot.ownedMs;
  }

  /**
   * Caches the position that was recovered from the latest values, unless the state already has a newer one. The state
   * must have gone through `restore`.
   */
  adopt(slot: OwnedSlot, { key, reading }: KeyState, recovered: MessagePosition | undefined): void {
    const entry = this.find(slot, key) ?? this.#add(slot, key);
    // A report that an earlier owner evaluated arrived before this node took over the slot. Its arrival time is capped
    // at that moment, in case the clock of the node that received it was ahead.
    entry.reading =
      recovered === undefined || isOlderPosition(recovered, reading) ? reading : limitArrival(recovered, slot.ownedMs);
    entry.isNewest = true;
  }

  /** Has no effect on a key without a cached position. */
  setContextHash(slot: OwnedSlot, key: string, hash: number | undefined): void {
    const entry = this.find(slot, key);
    if (entry !== undefined) entry.contextHash = hash;
  }

  forget(key: string): void {
    this.#entries.delete(this.#prefix + key);
  }

  find({ ownership }: OwnedSlot, key: string): CachedPosition | undefined {
    const entry = this.#entries.get(this.#prefix + key);
    return entry?.ownership === ownership ? entry : undefined;
  }

  #add({ ownership }: OwnedSlot, key: string): CachedPosition {
    const entry = { ownership, reading: undefined, isNewest: false, contextHash: undefined };
    this.#entries.set(copyText(this.#prefix + key), entry);
    return entry;
  }
}
