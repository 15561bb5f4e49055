import type { Clock } from '../../../base/clock.ts';
import { readField } from '../../../base/errors.ts';
import type { DiskHeadroom } from '../../../io/storage/disk-watch.ts';

/** A disk operation that takes this long counts as hanging. */
const hangMs = 6000;

/**
 * Detects that the disk of a stream's leader is full or hanging, so that the leader can hand the stream over to a
 * follower whose disk works.
 */
export class DiskMonitor {
  readonly #clock: Clock;
  /** Start times of the disk operations in progress, oldest first. */
  readonly #operations = new Set<{ readonly sinceMs: number }>();
  #wasFull = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if the disk hangs, or if it was full since the last `reset`. */
  get isBlocked(): boolean {
    return this.#wasFull || this.isHanging;
  }

  get isHanging(): boolean {
    const [oldest] = this.#operations;
    return oldest !== undefined && this.#clock.now() - oldest.sinceMs >= hangMs;
  }

  reset(): void {
    this.#wasFull = false;
  }

  /** Records the error of a write. */
  recordError(error: unknown): void {
    this.#wasFull ||= readField(error, 'code') === 'disk-full';
  }

  /** Awaits a disk operation, and tracks its duration and its error. */
  async watch<T>(work: Promise<T>): Promise<T> {
    const operation = { sinceMs: this.#clock.now() };
    this.#operations.add(operation);
    try {
      return await work;
    } catch (error) {
      this.recordError(error);
      throw error;
    } finally {
      this.#operations.delete(operation);
    }
  }
}

/** True if the disk of this node refuses new values now. */
export async function isDiskFull(readHeadroom: (() => Promise<DiskHeadroom>) | undefined): Promise<boolean> {
  // `untilFullBytes` is the space left before the disk counts as full, and is negative beyond that.
  return ((await readHeadroom?.())?.untilFullBytes ?? 0) < 0;
}

/** True if a disk is full or has failed. */
export function isDiskError(error: unknown): boolean {
  return readField(error, 'code') === 'disk-full' || readField(error, 'code') === 'disk-failed';
}
