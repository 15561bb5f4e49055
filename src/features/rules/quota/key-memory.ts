import { decodedFactor } from '../state/state-capacity.js';
import type { TenantQuota } from './tenant-quota.js';

/** What a key takes beside its record: its entries in placement, in the timers and here. */
const keyBytes = 300;

/** Above both, a rule writes its decoded keys at once. */
const decodedBytesMax = { tenant: 4 * 1024 * 1024, rule: 20_000 };

/** New keys leave capacity, so that the windows of known keys can grow. */
const newKeysFillMax = 0.75;

interface SlotMemory {
  readonly keys: Map<string, number>;
  decodedBytes: number;
}

/** Counts the keys of one rule in the memory of its tenant. */
export class KeyMemory {
  readonly #quota: TenantQuota;
  readonly #slots = new Map<object, SlotMemory>();
  #decodedBytes = 0;

  constructor(quota: TenantQuota) {
    this.#quota = quota;
  }

  /** True if the next write should not wait. */
  get isHeavy(): boolean {
    return this.#decodedBytes > decodedBytesMax.rule && this.#quota.decodedBytes > decodedBytesMax.tenant;
  }

  has(slot: object, key: string): boolean {
    return this.#of(slot).keys.has(key);
  }

  /** Throws `overloaded` unless there is capacity for an event of a key. `forgetOne` makes space, if it can. */
  checkCapacity(isNew: boolean, forgetOne: () => boolean): void {
    const { keys } = this.#quota;
    while (keys.fill >= (isNew ? newKeysFillMax : 1)) {
      if (!forgetOne()) throw keys.refuse();
      keys.overCount += 1;
    }
  }

  /** Sets the size of the record of a key; `undefined` if it has gone. */
  set(slot: object, key: string, recordBytes: number | undefined): void {
    const { keys } = this.#of(slot);
    const bytes = recordBytes === undefined ? 0 : keyBytes + 2 * key.length + recordBytes;
    this.#quota.keys.bytes += bytes - (keys.get(key) ?? 0);
    if (bytes === 0) keys.delete(key);
    else keys.set(key, bytes);
  }

  /** A key stays decoded until the next write. */
  onDecoded(slot: object, key: string): void {
    this.hold(slot, Math.max(0, (this.#of(slot).keys.get(key) ?? 0) - keyBytes) * decodedFactor);
  }

  /** Decoded keys may hold this heap until the next write. */
  hold(slot: object, bytes: number): void {
    this.#of(slot).decodedBytes += bytes;
    this.#decodedBytes += bytes;
    this.#quota.decodedBytes += bytes;
  }

  onWritten(slot: object): void {
    const bytes = this.#slots.get(slot)?.decodedBytes ?? 0;
    if (bytes > 0) this.hold(slot, -bytes);
  }

  unload(slot: object): void {
    this.onWritten(slot);
    for (const bytes of this.#of(slot).keys.values()) this.#quota.keys.bytes -= bytes;
    this.#slots.delete(slot);
  }

  #of(slot: object): SlotMemory {
    const known = this.#slots.get(slot);
    if (known !== undefined) return known;
    const memory = { keys: new Map<string, number>(), decodedBytes: 0 };
    this.#slots.set(slot, memory);
    return memory;
  }
}
