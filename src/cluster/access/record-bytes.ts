import type { MemoryReading } from './memory-guard.js';
import { lastShare } from '../../base/heap-table.js';

/** The record of a device that is about to grow. */
export interface RecordGrowth {
  readonly tenant: string | undefined;
  /** Its size after the change. */
  readonly bytes: number;
  /** The sender cannot be refused any more, so the change would be dropped. */
  readonly isAcknowledged: boolean;
}

/** The shares of the memory at which growth ends. All but `others` are for the largest tenants. */
const sharesMax = { asked: 0.65, acknowledged: 0.8, small: 0.85, others: 0.9 } as const;
/** Usual records fit into this, so a login with large ones does not stop the other logins of its tenant. */
const smallBytes = 2048;

/** Shares of the memory or the store. Below `some`, records cause no shortage. Below `main`, they are not its main cause. */
const ownedShares = { some: 0.025, main: 0.075 } as const;

/** Something that records fill. */
export interface RecordCapacity {
  readonly bytes: number;
  readonly bytesMax: number;
}

type ByTenant = Map<string | undefined, number>;

/** The bytes of the device records that a node owns. They lie outside of the heap. A record names no login, so they count by tenant. */
export class RecordBytes {
  readonly #slots = new Map<number, ByTenant>();
  readonly #tenants: ByTenant = new Map();
  #share = 0;
  #largestBytes = 0;

  /** True if some records may not grow. */
  get isShort(): boolean {
    return this.#share >= sharesMax.asked;
  }

  /** Negative bytes give them back. */
  add(slot: number, tenant: string | undefined, bytes: number): void {
    const ofSlot: ByTenant = this.#slots.get(slot) ?? new Map<string | undefined, number>();
    this.#slots.set(slot, ofSlot);
    add(ofSlot, tenant, bytes);
    add(this.#tenants, tenant, bytes);
  }

  /** Gives back all bytes of a slot. */
  release(slot: number): void {
    for (const [tenant, bytes] of this.#slots.get(slot) ?? []) add(this.#tenants, tenant, -bytes);
    this.#slots.delete(slot);
  }

  /** All answers go by these readings until the next ones. A full state store would stop all that the node stores there. */
  measure(memory: MemoryReading, store?: RecordCapacity): void {
    let allBytes = 0;
    this.#largestBytes = 0;
    for (const bytes of this.#tenants.values()) {
      allBytes += bytes;
      this.#largestBytes = Math.max(this.#largestBytes, bytes);
    }
    // Reading the resident size opens a file, and `shareOf` ignores it while the records are few.
    const residentBytes = allBytes / memory.limitBytes < ownedShares.some ? 0 : memory.residentBytes;
    // Capacity must stay for the records of a node that fails, and the state store holds each a second time.
    const inMemory = { bytes: residentBytes + 2 * allBytes, bytesMax: memory.limitBytes };
    this.#share = Math.max(shareOf(inMemory, allBytes), store === undefined ? 0 : shareOf(store, allBytes));
  }

  hasCapacity({ tenant, bytes, isAcknowledged }: RecordGrowth): boolean {
    if ((this.#tenants.get(tenant) ?? 0) < this.#largestBytes / 2) return this.#share < sharesMax.others;
    if (bytes <= smallBytes) return this.#share < sharesMax.small;
    return this.#share < (isAcknowledged ? sharesMax.acknowledged : sharesMax.asked);
  }
}

function shareOf({ bytes, bytesMax }: RecordCapacity, ownedBytes: number): number {
  const [share, owned] = [bytes / bytesMax, ownedBytes / bytesMax];
  if (owned < ownedShares.some) return 0;
  return owned < ownedShares.main && share < lastShare ? Math.min(share, sharesMax.asked) : share;
}

function add(sums: ByTenant, tenant: string | undefined, bytes: number): void {
  const sum = (sums.get(tenant) ?? 0) + bytes;
  if (sum === 0) sums.delete(tenant);
  else sums.set(tenant, sum);
}
