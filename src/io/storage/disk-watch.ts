import { ClusterError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { DiskSpace, Files } from './files.js';
import type { StorageMetrics } from './storage-metrics.js';

/**
 * How full the disk is, and what follows.
 *
 * - `low`: a log line.
 * - `short`: logs that may drop their oldest records do, one file at each look.
 * - `full`: logs take no records, except those of high priority and deletions of state; reading and deleting go on.
 */
export type DiskLevel = 'free' | 'low' | 'short' | 'full';

/** The bytes that can still be written until the disk is `short`, and until it is `full`. Beyond a level its number is negative. */
export interface DiskHeadroom {
  readonly untilShortBytes: number;
  readonly untilFullBytes: number;
}

/** How fast the disk syncs. */
export interface DiskSpeed {
  /** Grows with each slow sync while most of the last syncs were slow. So one hiccup does not count. */
  readonly slowSyncs: number;
  /** The mean time of the last syncs. */
  readonly syncMs: number;
}

/** Watches the free space of the disk, so that a full one is a stated behaviour and not a surprise in the middle of a write, and its speed. */
export class DiskWatch {
  #slowSyncs = 0;
  /** What logs have written since `noteWrite` last looked at the disk. */
  #unseenBytes = 0;
  readonly #lastSyncsMs: number[] = [];
  readonly #files: Files;
  readonly #logger: Logger;
  readonly #metrics: StorageMetrics;
  readonly #disk: string;
  #level: DiskLevel = 'free';
  #space: DiskSpace = { freeBytes: 0, totalBytes: 0 };

  /** The error of a full disk names its node, because it often reaches a caller through another one. */
  constructor(files: Files, logger: Logger, metrics: StorageMetrics, nodeName?: string) {
    this.#disk = nodeName === undefined ? 'the disk' : `the disk of node ${nodeName}`;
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
    return { slowSyncs: this.#slowSyncs, syncMs: this.#lastSyncsMs.reduce((sum, ms) => sum + ms, 0) / syncsJudged };
  }

  fullError(): ClusterError {
    const { freeBytes, totalBytes } = this.#space;
    return new ClusterError('disk-full', `only ${freeBytes} of ${totalBytes} bytes of ${this.#disk} are free`);
  }

  /** Fast writers would use up the reserve between two periodic looks. Then not even a change that frees space could be stored. */
  noteWrite(bytes: number): void {
    this.#unseenBytes += bytes;
    if (this.#unseenBytes < mebibyte / 4 || this.#unseenBytes < spaceOf(this.#space).untilFullBytes / 2) return;
    this.#unseenBytes = 0;
    this.look().catch((cause: unknown) => this.#logger.debug('the space of the disk is not known', { cause }));
  }

  noteSync(durationMs: number): void {
    const last = this.#lastSyncsMs;
    if (last.push(durationMs) > syncsJudged) last.shift();
    if (isSlow(durationMs) && 2 * last.filter(isSlow).length > syncsJudged) this.#slowSyncs += 1;
  }

  /** Looks at the disk. Without an answer the level stays as it is. */
  async look(): Promise<void> {
    this.#space = await this.#files.space();
    this.#metrics.freeBytes.set(this.#space.freeBytes);
    const level = levelOf(this.#space);
    if (level === this.#level) return;
    const write = level === 'full' || level === 'short' ? 'error' : 'info';
    this.#logger[write]('disk space', { level, was: this.#level, ...this.#space });
    this.#level = level;
  }

  /** Looks at the disk now. */
  async readHeadroom(): Promise<DiskHeadroom> {
    await this.look();
    return spaceOf(this.#space);
  }
}

/** Other streams drop records on a `short` disk. Files end as far before that level as `full` is behind it: at 8 %, or 1.75 GiB. */
export function spaceForFiles({ untilShortBytes, untilFullBytes }: DiskHeadroom): number {
  return untilShortBytes - (untilFullBytes - untilShortBytes);
}

/** Shares suit small disks, and fixed amounts large ones: 2 % of 4 TB are no shortage. */
export function spaceOf({ freeBytes, totalBytes }: DiskSpace): DiskHeadroom {
  return {
    untilShortBytes: freeBytes - Math.min(totalBytes * 0.05, 1024 * mebibyte),
    untilFullBytes: freeBytes - Math.min(totalBytes * 0.02, 256 * mebibyte),
  };
}

function isSlow(syncMs: number): boolean {
  return syncMs >= slowSyncMs;
}

function levelOf(space: DiskSpace): DiskLevel {
  const { untilShortBytes, untilFullBytes } = spaceOf(space);
  if (untilFullBytes < 0) return 'full';
  if (untilShortBytes < 0) return 'short';
  return space.freeBytes < Math.min(space.totalBytes * 0.1, 4096 * mebibyte) ? 'low' : 'free';
}

/** Several times what a sound rotating disk takes. */
const slowSyncMs = 100;
const syncsJudged = 16;
const mebibyte = 0x10_0000;
