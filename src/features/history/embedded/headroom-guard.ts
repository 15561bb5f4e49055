import { ClusterError } from '../../../base/errors.ts';
import { Pending } from '../../../base/pending.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { LeaderParts } from './leader-parts.ts';
import { describeShortage, findFullestDisk, type FillLevel, type FullestDisk } from './machine/disk-headroom.ts';

/** Disk space reserved for one job. */
export interface HeadroomClaim {
  /** Call before each write. Rejects with `disk-full` if others have used the space since the job began. */
  readonly consume: (bytes: number) => Promise<void>;
  readonly takenBytes: number;
  release(): void;
}

/** A job checks the disks again after writing an eighth of their spare space, or at most this many bytes. */
const checkIntervalBytes = 8 * 1024 * 1024;
/**
 * Delays between the checks for free space after obsolete data was released. Its files are deleted shortly afterwards,
 * and later still on the replicas.
 */
const deletionWaitsMs = [50, 250, 700];

/**
 * Keeps the compaction of an embedded history from using the disk space that is needed to record new reports.
 * Compaction appends its output to streams, which can only delete their oldest records. The output of work that runs
 * out of space halfway would therefore occupy the disk for a long time, so all work checks for space before it starts.
 *
 * A disk has two fill levels:
 * - `short`: little is left for other streams. A compaction job must stay below it, and claims (reserves) its space
 *   in advance.
 * - `full`: recording stops. Work that frees more than it writes may go up to this level.
 */
export class HeadroomGuard {
  readonly #parts: Pick<LeaderParts, 'clock' | 'readFreeSpace'>;
  readonly #trim: () => Promise<boolean>;
  readonly #serialize = createSerializer();
  /** The open claims: the bytes that each job will still write, and a promise for its end. */
  readonly #claims = new Set<{ leftBytes: number; readonly ended: Pending }>();
  /** Bytes that a job could have claimed at the last check. */
  spareBytes = 0;

  /**
   * `trim` releases all data that compaction has made obsolete, without the normal delay. It resolves with true if
   * there may have been any.
   */
  constructor(parts: Pick<LeaderParts, 'clock' | 'readFreeSpace'>, trim: () => Promise<boolean>) {
    this.#parts = parts;
    this.#trim = trim;
  }

  /**
   * Reserves space for a job. Waits for other jobs to end if their space is needed, and rejects with `disk-full` if
   * that is not enough.
   */
  claim(bytes: number): Promise<HeadroomClaim> {
    return this.#serialize(async () => {
      const claimedBytes = [...this.#claims].reduce((sum, { leftBytes }) => sum + leftBytes, 0);
      const { spareBytes } = await this.#checkDisks('short');
      if (spareBytes >= claimedBytes + bytes) return this.#createClaim(bytes, spareBytes);
      await Promise.all(Array.from(this.#claims, ({ ended }) => ended.promise));
      return this.#createClaim(bytes, await this.#require(bytes, 'short'));
    });
  }

  /**
   * Checks the space for work that frees more than it writes: a flush, or the compaction of a day that has left the
   * retention. Such work may use all the space that recording could. `measure` is only called if the upper bound
   * `bytesMax` does not fit.
   */
  async checkForSpaceFreeingWork(bytesMax: number, measure: () => Promise<number>): Promise<void> {
    if ((await this.#checkDisks('full')).spareBytes < bytesMax) await this.#require(await measure(), 'full');
  }

  #createClaim(bytes: number, spareBytes: number): HeadroomClaim {
    const reservation = { leftBytes: bytes, ended: new Pending() };
    this.#claims.add(reservation);
    let bytesUntilCheck = Math.min(checkIntervalBytes, spareBytes / 8);
    const claim = {
      takenBytes: 0,
      consume: async (writeBytes: number): Promise<void> => {
        claim.takenBytes += writeBytes;
        reservation.leftBytes = Math.max(0, reservation.leftBytes - writeBytes);
        bytesUntilCheck -= writeBytes;
        if (bytesUntilCheck >= 0) return;
        bytesUntilCheck = Math.min(checkIntervalBytes, ((await this.#require(writeBytes, 'short')) - writeBytes) / 8);
      },
      release: (): void => {
        this.#claims.delete(reservation);
        reservation.ended.resolve();
      },
    };
    return claim;
  }

  /**
   * Resolves with the spare bytes if there are at least `bytes`, after a trim if necessary. Rejects with `disk-full`
   * otherwise.
   */
  async #require(bytes: number, fillLevel: FillLevel): Promise<number> {
    let fullest = await this.#checkDisks(fillLevel);
    const waitsMs = fullest.spareBytes < bytes && (await this.#trim()) ? deletionWaitsMs : [];
    for (const waitMs of waitsMs) {
      if (fullest.spareBytes >= bytes) break;
      await sleep(this.#parts.clock, waitMs);
      fullest = await this.#checkDisks(fillLevel);
    }
    if (fullest.spareBytes >= bytes) return fullest.spareBytes;
    throw new ClusterError('disk-full', describeShortage(fullest, bytes), { details: { neededBytes: bytes } });
  }

  /** Returns the disk with the least spare space below the given fill level, and updates `spareBytes`. */
  async #checkDisks(fillLevel: FillLevel): Promise<FullestDisk> {
    const headrooms = await this.#parts.readFreeSpace();
    this.spareBytes = findFullestDisk(headrooms, 'short').spareBytes;
    return findFullestDisk(headrooms, fillLevel);
  }
}
