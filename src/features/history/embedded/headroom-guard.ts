import { ClusterError } from '../../../base/errors.js';
import { Pending } from '../../../base/pending.js';
import { createSerializer } from '../../../base/time/serializer.js';
import { sleep } from '../../../base/time/waiting.js';
import type { LeaderParts } from './leader-parts.js';
import { describeShortage, findTightest, type Reserve, type Tightest } from './machine/disk-headroom.js';

/** The disk space of one job. */
export interface HeadroomClaim {
  /** Comes before each write. Rejects with `disk-full` if others have taken the space since the job began. */
  readonly take: (bytes: number) => Promise<void>;
  readonly takenBytes: number;
  release(): void;
}

/** A job looks at the disks again when it has written an eighth of their space, or this much. */
const betweenLooksBytes = 8 * 1024 * 1024;
/** Files are deleted a moment after a trim, and later still on the replicas. */
const deletionWaitsMs = [50, 250, 700];

/**
 * Keeps the work of a leader out of the space that recording needs. A stream cannot delete its newest records, so the pages of a work that
 * fails halfway stay for long. That is why each one asks before it begins.
 */
export class HeadroomGuard {
  readonly #parts: Pick<LeaderParts, 'clock' | 'readHeadrooms'>;
  readonly #trim: () => Promise<boolean>;
  readonly #inTurn = createSerializer();
  /** What running jobs will still write, and their ends. */
  readonly #claims = new Set<{ leftBytes: number; readonly ended: Pending }>();
  /** What a job could have taken at the last look. */
  spareBytes = 0;

  /** `trim` deletes all replaced pages now, and says whether there may have been some. */
  constructor(parts: Pick<LeaderParts, 'clock' | 'readHeadrooms'>, trim: () => Promise<boolean>) {
    this.#parts = parts;
    this.#trim = trim;
  }

  /** Waits for other jobs if their space is needed. Rejects with `disk-full` if that is not enough. */
  claim(bytes: number): Promise<HeadroomClaim> {
    return this.#inTurn(async () => {
      const claimedBytes = [...this.#claims].reduce((sum, { leftBytes }) => sum + leftBytes, 0);
      const { spareBytes } = await this.#look('short');
      if (spareBytes >= claimedBytes + bytes) return this.#open(bytes, spareBytes);
      await Promise.all(Array.from(this.#claims, ({ ended }) => ended.promise));
      return this.#open(bytes, await this.#require(bytes, 'short'));
    });
  }

  /** A flush and the end of an outdated day free more than they write, so they may take all that recording could. They are measured only if `bytesMax` does not fit. */
  async checkFreeing(bytesMax: number, measure: () => Promise<number>): Promise<void> {
    if ((await this.#look('full')).spareBytes < bytesMax) await this.#require(await measure(), 'full');
  }

  #open(bytes: number, spareBytes: number): HeadroomClaim {
    const own = { leftBytes: bytes, ended: new Pending() };
    this.#claims.add(own);
    let uncheckedBytes = Math.min(betweenLooksBytes, spareBytes / 8);
    const claim = {
      takenBytes: 0,
      take: async (more: number): Promise<void> => {
        claim.takenBytes += more;
        own.leftBytes = Math.max(0, own.leftBytes - more);
        uncheckedBytes -= more;
        if (uncheckedBytes >= 0) return;
        uncheckedBytes = Math.min(betweenLooksBytes, ((await this.#require(more, 'short')) - more) / 8);
      },
      release: (): void => {
        this.#claims.delete(own);
        own.ended.resolve();
      },
    };
    return claim;
  }

  /** Resolves with the spare bytes. */
  async #require(bytes: number, reserve: Reserve): Promise<number> {
    let tightest = await this.#look(reserve);
    const waitsMs = tightest.spareBytes < bytes && (await this.#trim()) ? deletionWaitsMs : [];
    for (const waitMs of waitsMs) {
      if (tightest.spareBytes >= bytes) break;
      await sleep(this.#parts.clock, waitMs);
      tightest = await this.#look(reserve);
    }
    if (tightest.spareBytes >= bytes) return tightest.spareBytes;
    throw new ClusterError('disk-full', describeShortage(tightest, bytes), { details: { neededBytes: bytes } });
  }

  async #look(reserve: Reserve): Promise<Tightest> {
    const headrooms = await this.#parts.readHeadrooms();
    this.spareBytes = findTightest(headrooms, 'short').spareBytes;
    return findTightest(headrooms, reserve);
  }
}
