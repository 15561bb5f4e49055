import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { DiskSpace, Files } from './files.ts';
import type { StorageMetrics } from './storage-metrics.ts';

/**
 * How full the disk is, and the consequences.
 *
 * - `low`: a line is logged.
 * - `short`: an error is logged, histories postpone compaction, and no stream is handed to this node.
 * - `full`: logs reject records, except high-priority ones and deletions of state. Reads and deletes still work.
 */
export type DiskLevel = 'free' | 'low' | 'short' | 'full';

/**
 * Bytes that can still be written before the disk reaches the levels `short` and `full`. A value is negative once its
 * level is passed.
 */
export interface DiskHeadroom {
  readonly untilShortBytes: number;
  readonly untilFullBytes: number;
}

/** How fast the disk syncs. */
export interface DiskSpeed {
  /** Counts slow syncs, but only while most recent syncs were slow, so that a single outlier does not count. */
  readonly slowSyncs: number;
  /** Mean duration of the recent syncs. */
  readonly syncMs: number;
  /** True if the last sync was slow but most recent ones were not, so that only more syncs can tell which is typical. */
  readonly isUncertain: boolean;
}

/**
 * Tracks the free space and the sync latency of the disk, so that logs react to a full disk in a defined way before a
 * write fails.
 */
export class DiskWatch {
  #slowSyncs = 0;
  #isSpeedUncertain = false;
  /** Bytes that logs have written since `noteWrite` last triggered a poll. */
  #bytesSincePoll = 0;
  readonly #lastSyncsMs: number[] = [];
  readonly #files: Files;
  readonly #logger: Logger;
  readonly #metrics: StorageMetrics;
  readonly #diskDescription: string;
  #level: DiskLevel = 'free';
  #space: DiskSpace = { freeBytes: 0, totalBytes: 0 };

  /** `nodeName` goes into the disk-full error, which often reaches its caller through another node. */
  constructor(files: Files, logger: Logger, metrics: StorageMetrics, nodeName?: string) {
    this.#diskDescription = nodeName === undefined ? 'the disk' : `the disk of node ${nodeName}`;
    this.#files = files;
    this.#logger = logger;
    this.#metrics = metrics;
  }

  get level(): DiskLevel {
    return this.#level;
  }

  get isFull(): boolean {
    return this.#level === 'full';
  }

  get space(): DiskSpace {
    return this.#space;
  }

  get speed(): DiskSpeed {
    let totalMs = 0;
    for (const ms of this.#lastSyncsMs) totalMs += ms;
    return { slowSyncs: this.#slowSyncs, syncMs: totalMs / syncWindowSize, isUncertain: this.#isSpeedUncertain };
  }

  fullError(): ClusterError {
    const { freeBytes, totalBytes } = this.#space;
    return new ClusterError(
      'disk-full',
      `only ${freeBytes} of ${totalBytes} bytes of ${this.#diskDescription} are free`,
    );
  }

  /**
   * Counts written bytes, and polls early once half of the headroom is used. Otherwise fast writers could use up the
   * reserve between two periodic polls, and not even a change that frees space could be stored.
   */
  noteWrite(bytes: number): void {
    this.#bytesSincePoll += bytes;
    if (this.#bytesSincePoll < mebibyte / 4 || this.#bytesSincePoll < headroomOf(this.#space).untilFullBytes / 2) {
      return;
    }
    this.#bytesSincePoll = 0;
    this.poll().catch((cause: unknown) => this.#logger.debug('the space of the disk is not known', { cause }));
  }

  noteSync(durationMs: number): void {
    const recentSyncsMs = this.#lastSyncsMs;
    if (recentSyncsMs.push(durationMs) > syncWindowSize) recentSyncsMs.shift();
    const isConfirmed = isSlow(durationMs) && 2 * recentSyncsMs.filter(isSlow).length > syncWindowSize;
    if (isConfirmed) this.#slowSyncs += 1;
    this.#isSpeedUncertain = isSlow(durationMs) && !isConfirmed;
  }

  /** Polls the free space and updates the level. If that fails, the level is unchanged. */
  async poll(): Promise<void> {
    this.#space = await this.#files.space();
    this.#metrics.freeBytes.set(this.#space.freeBytes);
    const level = levelOf(this.#space);
    if (level === this.#level) return;
    const logLevel = level === 'full' || level === 'short' ? 'error' : 'info';
    this.#logger[logLevel]('disk space', { level, was: this.#level, ...this.#space });
    this.#level = level;
  }

  /** Polls the free space, and returns the current headroom. */
  async readHeadroom(): Promise<DiskHeadroom> {
    await this.poll();
    return headroomOf(this.#space);
  }
}

/**
 * Returns the space left for files that users store in the cluster. Such files must be refused before the disk is
 * `short`. The margin equals the distance from `short` to `full`, so files are refused below
 * 8 % or 1.75 GiB of free space.
 */
export function spaceForFiles({ untilShortBytes, untilFullBytes }: DiskHeadroom): number {
  return untilShortBytes - (untilFullBytes - untilShortBytes);
}

/**
 * Computes the headroom. Each threshold is a percentage capped at a fixed size, because 2 % of a 4 TB disk is no
 * shortage.
 */
export function headroomOf({ freeBytes, totalBytes }: DiskSpace): DiskHeadroom {
  return {
    untilShortBytes: freeBytes - Math.min(totalBytes * 0.05, 1024 * mebibyte),
    untilFullBytes: freeBytes - Math.min(totalBytes * 0.02, 256 * mebibyte),
  };
}

function isSlow(syncMs: number): boolean {
  return syncMs >= slowSyncMs;
}

function levelOf(space: DiskSpace): DiskLevel {
  const { untilShortBytes, untilFullBytes } = headroomOf(space);
  if (untilFullBytes < 0) return 'full';
  if (untilShortBytes < 0) return 'short';
  return space.freeBytes < Math.min(space.totalBytes * 0.1, 4096 * mebibyte) ? 'low' : 'free';
}

/** Duration from which a sync is slow: several times that of a healthy spinning disk. */
const slowSyncMs = 100;
const syncWindowSize = 16;
const mebibyte = 0x10_0000;
