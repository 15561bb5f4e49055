import type { MonotonicMs } from '../../../base/clock.ts';
import { addHash } from '../../../base/hash.ts';
import type { MemberStatus } from '../api.ts';
import type { MemberCatalogue, MemberGeneration } from './catalogue.ts';

/**
 * Log2 of the number of leaves of the digest. A leaf is a group of members whose hashes are compared as one. With
 * 10,000 members it covers about forty, which are all sent if one of them differs. All leaf hashes fit into one
 * datagram.
 */
export const leafBitsMax = 8;

/**
 * All members that this node knows, including itself and tombstones (members that failed or left). They are stored in
 * typed arrays indexed by *slot*, the number that `MemberCatalogue` assigns to a name. Each has a generation, which
 * describes its current run (epoch), and an incarnation, its update counter within that run. The table only stores:
 * `MemberStates` decides which updates to apply.
 *
 * The table also maintains a digest of the live members (alive or suspect), with which two nodes find where their
 * tables differ. Each leaf is the XOR of hash(name, epoch, incarnation) over a range of name hashes. The digest ignores
 * whether a member is suspect. Suspicions end by themselves, and would otherwise make every node request differences
 * while one spreads.
 *
 * Invariant: every change to a live slot is enclosed by `#updateDigest(slot, -1)` and `#updateDigest(slot, 1)`, so the
 * digest and the counts always match the arrays.
 */
export class MemberTable {
  readonly #catalogue: MemberCatalogue;
  readonly #leaves = new Uint32Array(1 << leafBitsMax);
  /** Creation time of each tombstone by slot, oldest first. Has exactly the slots that are `failed` or `left`. */
  readonly #goneAt = new Map<number, MonotonicMs>();
  /** By slot: index into `statusNames`. 0 means that the slot is not in this table. */
  #status = new Uint8Array(16);
  #incarnation = new Uint32Array(16);
  /** By slot: the incarnation that the member itself last announced. */
  #announcedIncarnation = new Uint32Array(16);
  /** By slot: the catalogue's number for the member's generation. The table holds one reference to it. */
  #generation = new Uint32Array(16);
  #hash = 0;
  #liveCount = 0;
  #suspectCount = 0;

  constructor(catalogue: MemberCatalogue) {
    this.#catalogue = catalogue;
  }

  /** Number of members that are alive or suspect, including this node. */
  get liveCount(): number {
    return this.#liveCount;
  }

  get suspectCount(): number {
    return this.#suspectCount;
  }

  /** Number of tombstones: members that failed or left and are still remembered. */
  get goneCount(): number {
    return this.#goneAt.size;
  }

  /** XOR of the hashes of all live members. Equal tables have equal hashes. */
  get hash(): number {
    return this.#hash;
  }

  /** One more than the largest slot in use. */
  get capacity(): number {
    return Math.min(this.#status.length, this.#catalogue.capacity);
  }

  /** The slot of a known member, or -1. */
  findSlot(name: string): number {
    const slot = this.#catalogue.findSlot(name);
    return slot >= 0 && (this.#status[slot] ?? 0) !== 0 ? slot : -1;
  }

  findStatus(slot: number): MemberStatus | undefined {
    return statusNames[this.#status[slot] ?? 0];
  }

  isLive(slot: number): boolean {
    const code = this.#status[slot] ?? 0;
    return code === aliveCode || code === suspectCode;
  }

  isAlive(slot: number): boolean {
    return this.#status[slot] === aliveCode;
  }

  incarnationOf(slot: number): number {
    return this.#incarnation[slot] ?? 0;
  }

  /**
   * The incarnation at which the member itself announced what `generationOf` returns. A suspicion may have raised
   * `incarnationOf` above it.
   */
  announcedIncarnationOf(slot: number): number {
    return this.#announcedIncarnation[slot] ?? 0;
  }

  generationOf(slot: number): MemberGeneration {
    return this.#catalogue.generationOf(this.#generation[slot] ?? 0);
  }

  nameOf(slot: number): string {
    return this.#catalogue.nameOf(slot);
  }

  /** 32-bit hash of a member's name. */
  nameHashOf(slot: number): number {
    return this.#catalogue.hashOf(slot);
  }

  /** The leaf that a slot belongs to when there are `1 << bits` leaves. */
  leafOf(slot: number, bits: number): number {
    return bits === 0 ? 0 : this.#catalogue.hashOf(slot) >>> (32 - bits);
  }

  /** When a member was marked as failed or left. `undefined` while it is live. */
  findGoneAt(slot: number): MonotonicMs | undefined {
    return this.#goneAt.get(slot);
  }

  /** Slots of all tombstones, oldest first. */
  goneSlots(): IterableIterator<number> {
    return this.#goneAt.keys();
  }

  /** Stores a new member, a new generation of one, or a newer announcement, and marks it as alive. Returns its slot. */
  put(generation: MemberGeneration, incarnation: number): number {
    const existingSlot = this.findSlot(generation.name);
    const slot = existingSlot >= 0 ? existingSlot : this.#catalogue.retainSlot(generation.name);
    this.#ensureCapacity(slot);
    if (existingSlot >= 0) this.#updateDigest(slot, -1);
    const number = this.#catalogue.retainGeneration(slot, generation);
    if (existingSlot >= 0) this.#catalogue.releaseGeneration(this.#generation[slot] ?? 0);
    this.#generation[slot] = number;
    this.#incarnation[slot] = incarnation;
    this.#announcedIncarnation[slot] = incarnation;
    this.#status[slot] = aliveCode;
    this.#goneAt.delete(slot);
    this.#updateDigest(slot, 1);
    return slot;
  }

  /**
   * Changes the status and incarnation of a known member. `now` becomes the time of the tombstone, if one is created.
   */
  setStatus(slot: number, status: MemberStatus, incarnation: number, now: MonotonicMs): void {
    this.#updateDigest(slot, -1);
    this.#status[slot] = statusNames.indexOf(status);
    this.#incarnation[slot] = incarnation;
    this.#updateDigest(slot, 1);
    if (this.isLive(slot)) this.#goneAt.delete(slot);
    else if (!this.#goneAt.has(slot)) this.#goneAt.set(slot, now);
  }

  /** Removes a tombstone. */
  forget(slot: number): void {
    this.#updateDigest(slot, -1);
    this.#goneAt.delete(slot);
    this.#catalogue.releaseGeneration(this.#generation[slot] ?? 0);
    this.#status[slot] = 0;
    this.#generation[slot] = 0;
    this.#catalogue.releaseSlot(slot);
  }

  /** Hash of leaf `index` when the digest is folded to `1 << bits` leaves. */
  leafHash(index: number, bits: number): number {
    const width = 1 << (leafBitsMax - bits);
    let hash = 0;
    for (let leaf = index * width; leaf < (index + 1) * width; leaf += 1) hash ^= this.#leaves[leaf] ?? 0;
    return hash >>> 0;
  }

  /** Copies another table over the same catalogue, for simulations that begin with a settled cluster. */
  copyFrom(other: MemberTable): void {
    this.#status = other.#status.slice();
    this.#incarnation = other.#incarnation.slice();
    this.#announcedIncarnation = other.#announcedIncarnation.slice();
    this.#generation = other.#generation.slice();
    this.#leaves.set(other.#leaves);
    this.#hash = other.#hash;
    this.#liveCount = other.#liveCount;
    this.#suspectCount = other.#suspectCount;
    for (const [slot, at] of other.#goneAt) this.#goneAt.set(slot, at);
    for (let slot = 0; slot < this.#status.length; slot += 1) {
      if ((this.#status[slot] ?? 0) !== 0) this.#catalogue.retainBoth(slot, this.#generation[slot] ?? 0);
    }
  }

  /** Adds a live member to the digest and the counts (`step` 1) or removes it (-1). XOR is its own inverse. */
  #updateDigest(slot: number, step: 1 | -1): void {
    if (!this.isLive(slot)) return;
    const hash = addHash(
      addHash(this.#catalogue.hashOf(slot), this.generationOf(slot).epoch),
      this.incarnationOf(slot),
    );
    const leaf = this.leafOf(slot, leafBitsMax);
    this.#leaves[leaf] = (this.#leaves[leaf] ?? 0) ^ hash;
    this.#hash = (this.#hash ^ hash) >>> 0;
    this.#liveCount += step;
    if (!this.isAlive(slot)) this.#suspectCount += step;
  }

  #ensureCapacity(slot: number): void {
    if (slot < this.#status.length) return;
    const size = Math.max(slot + 1, this.#status.length * 2);
    this.#status = grow(this.#status, new Uint8Array(size));
    this.#incarnation = grow(this.#incarnation, new Uint32Array(size));
    this.#announcedIncarnation = grow(this.#announcedIncarnation, new Uint32Array(size));
    this.#generation = grow(this.#generation, new Uint32Array(size));
  }
}

const statusNames: readonly (MemberStatus | undefined)[] = [undefined, 'alive', 'suspect', 'failed', 'left'];
const aliveCode = 1;
const suspectCode = 2;

function grow<T extends Uint8Array | Uint32Array>(from: T, into: T): T {
  into.set(from);
  return into;
}
