import { decodedFactor } from '../state/state-capacity.ts';
import type { TenantQuota } from './tenant-quota.ts';

/** Overhead of a key besides its record: its entries in placement, in the timers and in `KeyMemory`. */
const keyBytes = 300;

/** When the decoded keys exceed both limits, a rule writes them immediately. */
const decodedBytesMax = { tenant: 4 * 1024 * 1024, rule: 20_000 };

/** New keys are refused at this fill ratio, so that the windows of existing keys can still grow. */
const newKeysFillMax = 0.75;

interface SlotMemory {
  readonly keys: Map<string, number>;
  decodedBytes: number;
}

/**
 * Charges the state of one rule to the memory quota of its tenant. The state consists of keys, such as one per device.
 * Each is stored as an encoded record, and takes extra heap while it is decoded, from an event until the next write.
 * Keys are accounted by slot, a group of keys that moves between nodes as a whole, so that `unload` can release them
 * together.
 */
export class KeyMemory {
  readonly #quota: TenantQuota;
  readonly #slots = new Map<object, SlotMemory>();
  #decodedBytes = 0;

  constructor(quota: TenantQuota) {
    this.#quota = quota;
  }

  /** True if the decoded keys use so much heap that the next write should not be delayed. */
  get isHeavy(): boolean {
    return this.#decodedBytes > decodedBytesMax.rule && this.#quota.decodedBytes > decodedBytesMax.tenant;
  }

  has(slot: object, key: string): boolean {
    return this.#memoryOf(slot).keys.has(key);
  }

  /**
   * Throws `overloaded` unless there is capacity for an event of a key. `evictOne` evicts a key, and returns false if
   * it cannot. Evictions are counted in `overCount`.
   */
  checkCapacity(isNew: boolean, evictOne: () => boolean): void {
    const { keys } = this.#quota;
    while (keys.fill >= (isNew ? newKeysFillMax : 1)) {
      if (!evictOne()) throw keys.refuse();
      keys.overCount += 1;
    }
  }

  /** Sets the record size of a key. `undefined` means that the key was deleted. */
  set(slot: object, key: string, recordBytes: number | undefined): void {
    const { keys } = this.#memoryOf(slot);
    const bytes = recordBytes === undefined ? 0 : keyBytes + 2 * key.length + recordBytes;
    this.#quota.keys.bytes += bytes - (keys.get(key) ?? 0);
    if (bytes === 0) keys.delete(key);
    else keys.set(key, bytes);
  }

  /** Charges for a decoded key, which stays decoded until the next write. */
  onDecoded(slot: object, key: string): void {
    this.chargeDecoded(slot, Math.max(0, (this.#memoryOf(slot).keys.get(key) ?? 0) - keyBytes) * decodedFactor);
  }

  /** Charges `bytes` of heap that decoded keys may retain until the next write. */
  chargeDecoded(slot: object, bytes: number): void {
    this.#memoryOf(slot).decodedBytes += bytes;
    this.#decodedBytes += bytes;
    this.#quota.decodedBytes += bytes;
  }

  onWritten(slot: object): void {
    const bytes = this.#slots.get(slot)?.decodedBytes ?? 0;
    if (bytes > 0) this.chargeDecoded(slot, -bytes);
  }

  unload(slot: object): void {
    this.onWritten(slot);
    for (const bytes of this.#memoryOf(slot).keys.values()) this.#quota.keys.bytes -= bytes;
    this.#slots.delete(slot);
  }

  #memoryOf(slot: object): SlotMemory {
    const existing = this.#slots.get(slot);
    if (existing !== undefined) return existing;
    const memory = { keys: new Map<string, number>(), decodedBytes: 0 };
    this.#slots.set(slot, memory);
    return memory;
  }
}
