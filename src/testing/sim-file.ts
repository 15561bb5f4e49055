import type { Random } from '../base/random.ts';

/** Which unsynced sectors survive a power failure: none, all, a prefix, or a random subset. */
export type SurvivalMode = 'nothing' | 'everything' | 'beginning' | 'some';

/**
 * The content of one simulated file, in two versions: the one that processes see (the page cache) and the durable one.
 * A write changes the first, and a sync copies it to the second. A power failure leaves the durable version, plus an
 * arbitrary subset of the unsynced sectors.
 */
export class SimFile {
  readonly #visible = new Content();
  /**
   * The durable content of the sectors that have been modified, by sector number. For all other sectors it equals
   * `#visible`.
   */
  readonly #durableSectors = new Map<number, Uint8Array>();
  /** The durable length of the file. */
  #durableLength = 0;
  /** Numbers of the sectors that the next sync persists. */
  #dirty = new Set<number>();
  /** Numbers of the blocks whose reads fail. */
  readonly #unreadable = new Set<number>();

  get size(): number {
    return this.#visible.length;
  }

  read(into: Uint8Array, at: number): number {
    return this.#visible.read(into, at);
  }

  write(bytes: Uint8Array, at: number): void {
    if (bytes.length === 0) return;
    const end = at + bytes.length;
    for (let sector = Math.floor(at / sectorBytes); sector * sectorBytes < end; sector += 1) {
      this.#saveDurable(sector);
      this.#dirty.add(sector);
    }
    this.#visible.set(bytes, at);
  }

  /** Begins a sync: returns the dirty sectors, and marks them as clean. */
  takeDirty(): ReadonlySet<number> {
    const dirty = this.#dirty;
    this.#dirty = new Set();
    return dirty;
  }

  /** Completes a sync by making its sectors durable. */
  makeSafe(sectors: ReadonlySet<number>): void {
    for (const sector of sectors) this.#persistSector(sector);
  }

  /** Undoes `takeDirty` for a sync that was interrupted. */
  putBack(sectors: ReadonlySet<number>): void {
    for (const sector of sectors) this.#dirty.add(sector);
  }

  /** Simulates a power failure. `mode` selects the dirty sectors that survive. */
  loseUnsynced(mode: SurvivalMode, random: Random): void {
    const dirty = [...this.#dirty].toSorted((a, b) => a - b);
    const survivorsMax = {
      nothing: 0,
      everything: dirty.length,
      some: dirty.length,
      beginning: random.below(dirty.length + 1),
    };
    for (const sector of dirty.slice(0, survivorsMax[mode])) {
      if (mode !== 'some' || random.below(2) === 0) this.#persistSector(sector);
    }
    this.#dirty.clear();
    for (const [sector, bytes] of this.#durableSectors) this.#visible.set(bytes, sector * sectorBytes);
    this.#durableSectors.clear();
    this.#visible.length = this.#durableLength;
  }

  /** Flips one bit, in both the visible and the durable content. */
  flipBit(bit: number): void {
    const at = bit >> 3;
    if (at >= this.size) return;
    const flip = (byte = 0): number => byte ^ (1 << (bit & 7));
    const sector = Math.floor(at / sectorBytes);
    const durable = this.#saveDurable(sector).slice();
    if (at < this.#durableLength) durable[at % sectorBytes] = flip(durable[at % sectorBytes]);
    this.#durableSectors.set(sector, durable);
    const visible = new Uint8Array(1);
    this.#visible.read(visible, at);
    this.#visible.set(visible.map(flip), at);
  }

  /** Makes a block permanently unreadable. */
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

  /** Saves and returns the durable content of a sector. Must be called before the sector changes. */
  #saveDurable(sector: number): Uint8Array {
    let bytes = this.#durableSectors.get(sector);
    if (bytes !== undefined) return bytes;
    const start = sector * sectorBytes;
    bytes = start < this.size ? new Uint8Array(sectorBytes) : emptySector;
    this.#visible.read(bytes, start);
    this.#durableSectors.set(sector, bytes);
    return bytes;
  }

  #persistSector(sector: number): void {
    this.#durableSectors.delete(sector);
    this.#durableLength = Math.max(this.#durableLength, Math.min((sector + 1) * sectorBytes, this.size));
  }
}

/** A growable byte array. It is stored in pages, so that growing copies nothing. All bytes beyond `length` are zero. */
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

/** The unit that a disk writes atomically. */
const sectorBytes = 512;

/** Shared by all files, and never changed. */
const emptySector = new Uint8Array(sectorBytes);

/** The unit in which reads fail. */
const blockBytes = 4096;
