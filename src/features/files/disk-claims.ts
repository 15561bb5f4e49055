import type { Clock } from '../../base/clock.js';
import { type DiskHeadroom, spaceForFiles } from '../../io/storage/disk-watch.js';
import type { SpaceRequest } from './wires.js';

/** A claim ends by itself after this time, because its writer may have died. */
const claimMs = 60_000;

/** The space for files on the disk of this node. It counts the bytes that are on their way, so that many writers cannot take the same space. */
export class DiskClaims {
  readonly #clock: Clock;
  readonly #readHeadroom: (() => Promise<DiskHeadroom>) | undefined;
  readonly #claims = new Map<string, { readonly bytes: number; readonly untilMs: number }>();

  constructor(clock: Clock, readHeadroom: (() => Promise<DiskHeadroom>) | undefined) {
    this.#clock = clock;
    this.#readHeadroom = readHeadroom;
  }

  /** Resolves with the bytes that the disk lacks for a wish, or with 0. */
  async claim({ id, bytes }: SpaceRequest): Promise<number> {
    const nowMs = this.#clock.now();
    // Before the look at the disk, which may not yet show the bytes of a claim that ends meanwhile.
    let neededBytes = bytes;
    for (const [key, other] of this.#claims) {
      if (other.untilMs <= nowMs) this.#claims.delete(key);
      else if (key !== id) neededBytes += other.bytes;
    }
    if (id !== undefined) this.#claims.set(id, { bytes, untilMs: nowMs + claimMs });
    const space = await this.#readHeadroom?.();
    // A full disk refuses each write itself, and only that moves its streams to nodes with space.
    if (space === undefined || space.untilFullBytes < 0) return 0;
    return Math.max(0, neededBytes - spaceForFiles(space));
  }

  async release(id: string): Promise<void> {
    this.#claims.delete(id);
  }
}
