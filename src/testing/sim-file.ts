import type { Random } from '../base/random.js';

/** How much of what was not synced a power failure leaves. */
export type SurvivalMode = 'nothing' | 'everything' | 'beginning' | 'some';

/**
 * The content of one file: as programs see it, and as the disk has it. A write goes to the first; a sync brings it to the second; a power failure
 * leaves the second, and of the rest any sectors in any order.
 */
export class SimFile {
  readonly #seen = new Content();
  /** What the disk has of the sectors that were changed, by number. It has all others as programs see them. */
  readonly #safe = new Map<number, Uint8Array>();
  #safeLength = 0;
  /** Sectors that the next sync brings to the disk, by number. */
  #dirty = new Set<number>();
  readonly #unreadable = new Set<number>();

  get size(): number {
    return this.#seen.length;
  }

  read(into: Uint8Array, at: number): number {
    return this.#seen.read(into, at);
  }

  write(bytes: Uint8Array, at: number): void {
    if (bytes.length === 0) return;
    const end = at + bytes.length;
    for (let sector = Math.floor(at / sectorBytes); sector * sectorBytes < end; sector += 1) {
      this.#keepSafe(sector);
      this.#dirty.add(sector);
    }
    this.#seen.set(bytes, at);
  }

  /** What a sync that begins now has to bring to the disk. */
  takeDirty(): ReadonlySet<number> {
    const dirty = this.#dirty;
    this.#dirty = new Set();
    return dirty;
  }

  /** The sync was successful. */
  makeSafe(sectors: ReadonlySet<number>): void {
    for (const sector of sectors) this.#copySector(sector);
  }

  /** The sync was interrupted: everything is as if it had not begun. */
  putBack(sectors: ReadonlySet<number>): void {
    for (const sector of sectors) this.#dirty.add(sector);
  }

  /** The power fails. */
  loseUnsynced(mode: SurvivalMode, random: Random): void {
    const dirty = [...this.#dirty].toSorted((a, b) => a - b);
    const keptMax = {
      nothing: 0,
      everything: dirty.length,
      some: dirty.length,
      beginning: random.below(dirty.length + 1),
    };
    for (const sector of dirty.slice(0, keptMax[mode])) {
      if (mode !== 'some' || random.below(2) === 0) this.#copySector(sector);
    }
    this.#dirty.clear();
    for (const [sector, bytes] of this.#safe) this.#seen.set(bytes, sector * sectorBytes);
    this.#safe.clear();
    this.#seen.length = this.#safeLength;
  }

  /** Changes one bit, on the disk too. */
  flipBit(bit: number): void {
    const at = bit >> 3;
    if (at >= this.size) return;
    const flip = (byte = 0): number => byte ^ (1 << (bit & 7));
    const sector = Math.floor(at / sectorBytes);
    const safe = this.#keepSafe(sector).slice();
    if (at < this.#safeLength) safe[at % sectorBytes] = flip(safe[at % sectorBytes]);
    this.#safe.set(sector, safe);
    const seen = new Uint8Array(1);
    this.#seen.read(seen, at);
    this.#seen.set(seen.map(flip), at);
  }

  /** Makes a block unreadable for good. */
  breakBlock(at: number): void {
    this.#unreadable.add(Math.floor(at / blockBytes));
  }

  canRead(at: number, lengthBytes: number): boolean {
    if (this.#unreadable.size === 0 || at >= this.size) return true;
    for (
      let block = Math.floor(at / blockBytes);
      block * blockBytes < Math.min(at + lengthBytes, this.size);
      block += 1
    ) {
      if (this.#unreadable.has(block)) return false;
    }
    return true;
  }

  /** Called before a sector changes. Returns what the disk has of it. */
  #keepSafe(sector: number): Uint8Array {
    let bytes = this.#safe.get(sector);
    if (bytes !== undefined) return bytes;
    const start = sector * sectorBytes;
    bytes = start < this.size ? new Uint8Array(sectorBytes) : emptySector;
    this.#seen.read(bytes, start);
    this.#safe.set(sector, bytes);
    return bytes;
  }

  #copySector(sector: number): void {
    this.#safe.delete(sector);
    this.#safeLength = Math.max(this.#safeLength, Math.min((sector + 1) * sectorBytes, this.size));
  }
}

/** Bytes that grow. They are kept in pages, so that growing copies nothing. Behind `length` are zeros. */
class Content {
  length = 0;
  readonly #pages: (Uint8Array | undefined)[] = [];

  read(into: Uint8Array, at: number): number {
    const count = Math.max(0, Math.min(into.length, this.length - at));
    for (let done = 0; done < count;) {
      const start = (at + done) % pageBytes;
      const part = this.#pageOf(at + done).subarray(start, start + count - done);
      into.set(part, done);
      done += part.length;
    }
    return count;
  }

  set(bytes: Uint8Array, at: number): void {
    for (let done = 0; done < bytes.length;) {
      const start = (at + done) % pageBytes;
      const count = Math.min(bytes.length - done, pageBytes - start);
      this.#pageOf(at + done).set(count === bytes.length ? bytes : bytes.subarray(done, done + count), start);
      done += count;
    }
    this.length = Math.max(this.length, at + bytes.length);
  }

  #pageOf(at: number): Uint8Array {
    return (this.#pages[Math.floor(at / pageBytes)] ??= new Uint8Array(pageBytes));
  }
}

const pageBytes = 16_384;

/** What a disk writes at once or not at all. */
const sectorBytes = 512;

/** Shared by all files, and never changed. */
const emptySector = new Uint8Array(sectorBytes);

/** What a disk reads at once or not at all. */
const blockBytes = 4096;
