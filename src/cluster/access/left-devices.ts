import { hashText } from '../../base/hash.js';

/** The directory forgets a device without an entry after this time offline, and so the record of a removed one. */
export const forgetMs: number = 7 * 86_400_000;

const marksBytes = 1_048_576;
/** A large map grows in one long turn. */
const shardCount = 256;

/** The devices that were seen in one period of `forgetMs`. */
interface Period {
  /** One bit for the hash of each device with its owner. */
  marks: Uint8Array | undefined;
  bytes: number;
  readonly owners: Map<string, { bytes: number; count: number }>;
}

/** All registered devices of an owner share one. */
interface Registered {
  readonly owner: string;
  readonly deviceBytes: number;
  count: number;
}

/**
 * The heap that the records of devices take after their owners have gone. It follows the rules of the directory: a registered device counts until
 * it is removed, and any other one until the end of the period after the one in which it was last seen.
 */
export class LeftDevices {
  #recent = createPeriod();
  #earlier = createPeriod();
  #turnAtMs: number | undefined;
  readonly #registered = new Map<string, Registered>();
  /** By the hash of the name. Of two devices with one hash, one counts. */
  readonly #registrants: Map<number, Registered>[] = [];
  #registeredBytes = 0;

  /** Of all owners. */
  get bytes(): number {
    return this.#registeredBytes + this.#recent.bytes + this.#earlier.bytes;
  }

  bytesOf(owner: string): number {
    const { count = 0, deviceBytes = 0 } = this.#registered.get(owner) ?? {};
    const seen = (this.#recent.owners.get(owner)?.bytes ?? 0) + (this.#earlier.owners.get(owner)?.bytes ?? 0);
    return count * deviceBytes + seen;
  }

  /** An owner can come more than once. */
  *owners(): Generator<string> {
    for (const owners of [this.#registered, this.#recent.owners, this.#earlier.owners]) yield* owners.keys();
  }

  /** Counts a device once for its owner, as far as its hash can tell. */
  see(owner: string, device: string, bytes: number): void {
    const hash = hashText(device, hashText(owner));
    const [at, bit] = [(hash >>> 3) % marksBytes, 1 << (hash & 7)];
    const marks = (this.#recent.marks ??= new Uint8Array(marksBytes));
    if (((marks[at] ?? 0) & bit) !== 0) return;
    marks[at] = (marks[at] ?? 0) | bit;
    add(this.#recent, owner, bytes, 1);
    if (((this.#earlier.marks?.[at] ?? 0) & bit) !== 0) add(this.#earlier, owner, bytes, -1);
  }

  /** `device` is the name in the cluster. */
  register(owner: string, device: string, deviceBytes: number): void {
    const [shard, key] = this.#placeOf(device);
    if (shard.has(key)) return;
    const own = this.#registered.get(owner) ?? { owner, deviceBytes, count: 0 };
    this.#registered.set(owner, own);
    shard.set(key, own);
    own.count += 1;
    this.#registeredBytes += own.deviceBytes;
  }

  /** A device was removed, by any login and at any node. Its empty record stays. */
  unregister(device: string): void {
    const [shard, key] = this.#placeOf(device);
    const own = shard.get(key);
    if (own === undefined) return;
    shard.delete(key);
    own.count -= 1;
    if (own.count === 0) this.#registered.delete(own.owner);
    this.#registeredBytes -= own.deviceBytes;
    this.see(own.owner, device, own.deviceBytes);
  }

  /** Ends the periods that are over. Owners with a single device then count only in the sum, because each device of a fleet can be a login. */
  sweep(nowMs: number): void {
    for (this.#turnAtMs ??= nowMs + forgetMs; nowMs >= this.#turnAtMs; this.#turnAtMs += forgetMs) {
      [this.#earlier, this.#recent] = [this.#recent, createPeriod()];
    }
    const { owners } = this.#recent;
    for (const [owner, { count }] of owners) if (count === 1) owners.delete(owner);
  }

  /** The key is a small integer, which takes no memory of its own. */
  #placeOf(device: string): readonly [shard: Map<number, Registered>, key: number] {
    return [(this.#registrants[hashText(device, 1) % shardCount] ??= new Map()), hashText(device) >>> 2];
  }
}

function createPeriod(): Period {
  return { marks: undefined, bytes: 0, owners: new Map() };
}

function add(period: Period, owner: string, bytes: number, sign: 1 | -1): void {
  period.bytes = Math.max(0, period.bytes + sign * bytes);
  const own = period.owners.get(owner) ?? { bytes: 0, count: 0 };
  own.bytes += sign * bytes;
  own.count += sign;
  if (own.count > 0) period.owners.set(owner, own);
  else period.owners.delete(owner);
}
