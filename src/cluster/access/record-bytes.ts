import type { MemoryReading } from './memory-guard.ts';
import { lastResortShare } from '../../base/heap-table.ts';

/** A pending change that makes the record of a device larger. */
export interface RecordGrowth {
  readonly tenant: string | undefined;
  /** Size of the record after the change. */
  readonly bytes: number;
  /** True if the sender can no longer be refused, so a refusal would drop the change. */
  readonly isAcknowledged: boolean;
}

/**
 * Fill levels of the memory or store at which records may no longer grow. The largest tenants are stopped first, in
 * three stages: changes whose sender can still get an error, then changes that were already acknowledged and would be
 * lost, and then small records. All other tenants are stopped last.
 */
const fillLimits = { asked: 0.65, acknowledged: 0.8, small: 0.85, others: 0.9 } as const;
/**
 * Typical records fit into this size. They have a higher limit, so that a login with large records does not block the
 * other logins of its tenant.
 */
const smallBytes = 2048;

/**
 * Fractions of the memory or store that records must take to be blamed for a shortage: at all, and as its main cause.
 */
const recordShareThresholds = { some: 0.025, main: 0.075 } as const;

/** Usage and size of a resource that records fill: the memory or the state store. */
export interface RecordCapacity {
  readonly bytes: number;
  readonly bytesMax: number;
}

type ByTenant = Map<string | undefined, number>;

/**
 * Keeps device records from filling the memory of a node or its state store, where they are saved. A *record* is what
 * the device directory stores about one device, such as its labels and settings. The directory divides the devices into
 * *slots*, which move between nodes as a whole. It reports the record sizes of this node's slots here, and checks
 * through `Usage` before it lets a record grow.
 *
 * Records live outside the heap. A record names no login, so they are counted per tenant; `undefined` stands for the
 * devices without a tenant.
 */
export class RecordBytes {
  readonly #slots = new Map<number, ByTenant>();
  readonly #tenants: ByTenant = new Map();
  /** Fill level of the memory or the store, whichever is higher, at the last `measure`. */
  #fillLevel = 0;
  /** Bytes of the largest tenant at the last `measure`. */
  #largestBytes = 0;

  /** True if some records may not grow. */
  get isNearLimit(): boolean {
    return this.#fillLevel >= fillLimits.asked;
  }

  /** Adds bytes to a slot and tenant, or releases them if negative. */
  add(slot: number, tenant: string | undefined, bytes: number): void {
    const slotBytes: ByTenant = this.#slots.get(slot) ?? new Map<string | undefined, number>();
    this.#slots.set(slot, slotBytes);
    add(slotBytes, tenant, bytes);
    add(this.#tenants, tenant, bytes);
  }

  /** Releases all bytes of a slot. */
  release(slot: number): void {
    for (const [tenant, bytes] of this.#slots.get(slot) ?? []) add(this.#tenants, tenant, -bytes);
    this.#slots.delete(slot);
  }

  /**
   * Updates the fill level, on which all decisions are based until the next call. The state store is included, because
   * a full store would block everything that the node writes there.
   */
  measure(memory: MemoryReading, store?: RecordCapacity): void {
    let allBytes = 0;
    this.#largestBytes = 0;
    for (const bytes of this.#tenants.values()) {
      allBytes += bytes;
      this.#largestBytes = Math.max(this.#largestBytes, bytes);
    }
    // Reading the resident size opens a file, and `effectiveFillLevel` ignores it while the records are small.
    const residentBytes = allBytes / memory.limitBytes < recordShareThresholds.some ? 0 : memory.residentBytes;
    // Add the size of the records twice, as a reserve: once for the records that this node takes over if another one
    // fails, and once for their copies in the state store.
    const inMemory = { bytes: residentBytes + 2 * allBytes, bytesMax: memory.limitBytes };
    this.#fillLevel = Math.max(
      effectiveFillLevel(inMemory, allBytes),
      store === undefined ? 0 : effectiveFillLevel(store, allBytes),
    );
  }

  hasCapacity({ tenant, bytes, isAcknowledged }: RecordGrowth): boolean {
    // A tenant with less than half the bytes of the largest is limited last.
    if ((this.#tenants.get(tenant) ?? 0) < this.#largestBytes / 2) return this.#fillLevel < fillLimits.others;
    if (bytes <= smallBytes) return this.#fillLevel < fillLimits.small;
    return this.#fillLevel < (isAcknowledged ? fillLimits.acknowledged : fillLimits.asked);
  }
}

/**
 * Returns the fill level to compare with `fillLimits`. Records should not be stopped for a shortage that something else
 * has caused. So the result is 0 if they take almost nothing. If they are not the main cause, it is capped at the first
 * limit, so that only changes whose sender gets an error are refused.
 */
function effectiveFillLevel({ bytes, bytesMax }: RecordCapacity, recordBytes: number): number {
  const [fillLevel, recordShare] = [bytes / bytesMax, recordBytes / bytesMax];
  if (recordShare < recordShareThresholds.some) return 0;
  // `lastResortShare` is the last threshold before the process runs out of memory. From there on the cap does not
  // apply.
  return recordShare < recordShareThresholds.main && fillLevel < lastResortShare
    ? Math.min(fillLevel, fillLimits.asked)
    : fillLevel;
}

function add(sums: ByTenant, tenant: string | undefined, bytes: number): void {
  const sum = (sums.get(tenant) ?? 0) + bytes;
  if (sum === 0) sums.delete(tenant);
  else sums.set(tenant, sum);
}
