import { hashText } from '../../base/hash.ts';

/**
 * Offline time after which the device directory forgets a device that was never registered. This also applies to the
 * record of a removed device.
 */
export const forgetMs: number = 7 * 86_400_000;

/** Size of the bitmap of one period. */
const bitmapBytes = 1_048_576;
/** Number of maps over which registered devices are spread. Resizing one large map would block the event loop. */
const shardCount = 256;

/** The devices that were seen in one period of `forgetMs`. */
interface Period {
  /** Bitmap of the devices seen, indexed by a hash of owner and device. */
  seenBitmap: Uint8Array | undefined;
  bytes: number;
  readonly owners: Map<string, { bytes: number; count: number }>;
}

/** The count of an owner's registered devices. All of them refer to this one object. */
interface RegisteredCount {
  readonly owner: string;
  readonly deviceBytes: number;
  count: number;
}

/**
 * Estimates the heap that device records still take after the login that caused them has disconnected. `Usage` adds
 * these bytes to the charges of that login or its tenant (the *owner*), so that nobody can fill the heap by connecting
 * under ever new device names.
 *
 * The records themselves are in the device directory, and this class mirrors how long they are kept there. A registered
 * device counts until it is removed. Any other device is forgotten `forgetMs` after it was last seen. To avoid storing
 * a time per device, time is divided into periods of `forgetMs`, and a device counts while it was seen in the current
 * or the previous period.
 */
export class LeftoverDevices {
  #recent = createPeriod();
  #earlier = createPeriod();
  /** When `#recent` becomes `#earlier`. The first `sweep` sets it. */
  #rotateAtMs: number | undefined;
  readonly #registered = new Map<string, RegisteredCount>();
  /**
   * The owner of each registered device, sharded and keyed by name hash. Two devices with the same hash count as one.
   */
  readonly #ownerByDeviceShards: Map<number, RegisteredCount>[] = [];
  #registeredBytes = 0;

  /** Total bytes of all owners. */
  get bytes(): number {
    return this.#registeredBytes + this.#recent.bytes + this.#earlier.bytes;
  }

  bytesOf(owner: string): number {
    const { count = 0, deviceBytes = 0 } = this.#registered.get(owner) ?? {};
    const seen = (this.#recent.owners.get(owner)?.bytes ?? 0) + (this.#earlier.owners.get(owner)?.bytes ?? 0);
    return count * deviceBytes + seen;
  }

  /** Yields every owner that has a charge, possibly more than once. */
  *owners(): Generator<string> {
    for (const owners of [this.#registered, this.#recent.owners, this.#earlier.owners]) yield* owners.keys();
  }

  /**
   * Charges a device to its owner for the current period. Repeats are detected by hash, so a collision leaves a device
   * uncounted.
   */
  markSeen(owner: string, device: string, bytes: number): void {
    const hash = hashText(device, hashText(owner));
    const [at, bit] = [(hash >>> 3) % bitmapBytes, 1 << (hash & 7)];
    const marks = (this.#recent.seenBitmap ??= new Uint8Array(bitmapBytes));
    if (((marks[at] ?? 0) & bit) !== 0) return;
    marks[at] = (marks[at] ?? 0) | bit;
    adjustPeriod(this.#recent, owner, bytes, 1);
    // A device that was also seen in the earlier period moves to the recent one, so that it counts once.
    if (((this.#earlier.seenBitmap?.[at] ?? 0) & bit) !== 0) adjustPeriod(this.#earlier, owner, bytes, -1);
  }

  /** Charges a registered device to its owner. `device` is the cluster-wide name. */
  register(owner: string, device: string, deviceBytes: number): void {
    const [shard, key] = this.#locate(device);
    if (shard.has(key)) return;
    const ownerCount = this.#registered.get(owner) ?? { owner, deviceBytes, count: 0 };
    this.#registered.set(owner, ownerCount);
    shard.set(key, ownerCount);
    ownerCount.count += 1;
    this.#registeredBytes += ownerCount.deviceBytes;
  }

  /**
   * Handles the removal of a device, by any login on any node. Its empty record remains, so it then counts like an
   * unregistered device.
   */
  unregister(device: string): void {
    const [shard, key] = this.#locate(device);
    const ownerCount = shard.get(key);
    if (ownerCount === undefined) return;
    shard.delete(key);
    ownerCount.count -= 1;
    if (ownerCount.count === 0) this.#registered.delete(ownerCount.owner);
    this.#registeredBytes -= ownerCount.deviceBytes;
    this.markSeen(ownerCount.owner, device, ownerCount.deviceBytes);
  }

  /**
   * Starts a new period when the current one has ended. It also forgets the owners that have a single device: in a
   * fleet where each device has its own login, there would be one entry per device. Their bytes stay in the total.
   */
  sweep(nowMs: number): void {
    for (this.#rotateAtMs ??= nowMs + forgetMs; nowMs >= this.#rotateAtMs; this.#rotateAtMs += forgetMs) {
      [this.#earlier, this.#recent] = [this.#recent, createPeriod()];
    }
    const { owners } = this.#recent;
    for (const [owner, { count }] of owners) if (count === 1) owners.delete(owner);
  }

  /**
   * Returns the map that holds a device, and its key in that map. The key is a small integer, which needs no heap
   * allocation.
   */
  #locate(device: string): readonly [shard: Map<number, RegisteredCount>, key: number] {
    return [(this.#ownerByDeviceShards[hashText(device, 1) % shardCount] ??= new Map()), hashText(device) >>> 2];
  }
}

function createPeriod(): Period {
  return { seenBitmap: undefined, bytes: 0, owners: new Map() };
}

function adjustPeriod(period: Period, owner: string, bytes: number, sign: 1 | -1): void {
  period.bytes = Math.max(0, period.bytes + sign * bytes);
  const totals = period.owners.get(owner) ?? { bytes: 0, count: 0 };
  totals.bytes += sign * bytes;
  totals.count += sign;
  if (totals.count > 0) period.owners.set(owner, totals);
  else period.owners.delete(owner);
}
