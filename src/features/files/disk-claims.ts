import type { Clock } from '../../base/clock.ts';
import { type DiskHeadroom, spaceForFiles } from '../../io/storage/disk-watch.ts';
import type { SpaceRequest } from './wires.ts';

/** Time after which a claim expires, because its writer may have died. */
const claimMs = 60_000;

/**
 * Tracks the space for uploaded files on this node's disk. Before a write, the writer makes a claim: a temporary
 * reservation of its bytes, so that concurrent writers cannot take the same space.
 */
export class DiskClaims {
  readonly #clock: Clock;
  readonly #readHeadroom: (() => Promise<DiskHeadroom>) | undefined;
  readonly #claims = new Map<string, { readonly bytes: number; readonly untilMs: number }>();

  constructor(clock: Clock, readHeadroom: (() => Promise<DiskHeadroom>) | undefined) {
    this.#clock = clock;
    this.#readHeadroom = readHeadroom;
  }

  /**
   * Checks whether the disk has room for a request, and reserves the space if the request has an `id`. Resolves with
   * the number of missing bytes, or 0.
   */
  async claim({ id, bytes }: SpaceRequest): Promise<number> {
    const nowMs = this.#clock.now();
    // Sum the other claims before reading the free space. In the opposite order, a writer could write its bytes and
    // release its claim between the two steps, and those bytes would be counted in neither.
    let neededBytes = bytes;
    for (const [key, other] of this.#claims) {
      if (other.untilMs <= nowMs) this.#claims.delete(key);
      else if (key !== id) neededBytes += other.bytes;
    }
    if (id !== undefined) this.#claims.set(id, { bytes, untilMs: nowMs + claimMs });
    const space = await this.#readHeadroom?.();
    // `untilFullBytes` is negative if the disk is already full. In that case, let the write go ahead and fail on the
    // disk. Only a failed write makes the cluster move streams to nodes with space, so refusing here would leave them
    // on the full disk.
    if (space === undefined || space.untilFullBytes < 0) return 0;
    // `spaceForFiles` is the free space minus a reserve that files may not use.
    return Math.max(0, neededBytes - spaceForFiles(space));
  }

  async release(id: string): Promise<void> {
    this.#claims.delete(id);
  }
}
