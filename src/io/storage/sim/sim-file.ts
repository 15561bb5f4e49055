import type { Random } from '../../../core/random.js';

/** How much of what was not synced a power failure leaves. */
export type SurvivalMode = 'nothing' | 'everything' | 'beginning' | 'some';

/**
 * The content of one file: as programs see it, and as the disk has it. A write goes to the first; a sync brings it to the second; a power failure
 * leaves the second, and of the rest any sectors in any order.
 */
export class SimFile {
  readonly #seen = new Content();
  readonly #safe = new Content();
  /** Sectors that differ between the two, by number. */
  #dirty = new Set<number>();
  readonly #unreadable = new Set<number>();

  get size(): number {
    return this.#seen.length;
  }

  read(into: Uint8Array, at: number): number {
    const part = this.#seen.part(at, at + into.length);
    into.set(part);
    return part.length;
  }

  write(bytes: Uint8Array, at: number): void {
    if (bytes.length === 0) return;
    const end = at + bytes.length;
    this.#seen.set(bytes, at);
    for (let sector = Math.floor(at / sectorBytes); sector * sectorBytes < end; sector += 1) this.#dirty.add(sector);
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
    this.#seen.replace(this.#safe);
  }

  /** Changes one bit, on the disk too. */
  flipBit(bit: number): void {
    this.#seen.flipBit(bit);
    this.#safe.flipBit(bit);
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

  #copySector(sector: number): void {
    const start = sector * sectorBytes;
    this.#safe.set(this.#seen.part(start, start + sectorBytes), start);
  }
}

/** Bytes that grow. */
class Content {
  length = 0;
  #bytes: Uint8Array = new Uint8Array(1024);

  part(start: number, end: number): Uint8Array {
    return this.#bytes.subarray(Math.min(start, this.length), Math.min(end, this.length));
  }

  set(bytes: Uint8Array, at: number): void {
    const end = at + bytes.length;
    if (end > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(end, this.#bytes.length * 2));
      grown.set(this.part(0, this.length));
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, at);
    this.length = Math.max(this.length, end);
  }

  replace(other: Content): void {
    this.#bytes = other.#bytes.slice();
    this.length = other.length;
  }

  flipBit(bit: number): void {
    const at = bit >> 3;
    if (at < this.length) this.#bytes[at] = (this.#bytes[at] ?? 0) ^ (1 << (bit & 7));
  }
}

/** What a disk writes at once or not at all. */
const sectorBytes = 512;

/** What a disk reads at once or not at all. */
const blockBytes = 4096;
