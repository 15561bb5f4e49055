import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { GapBatch, Log } from './log.ts';

export interface LogScrubberDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Log;
  /** Names the log in warnings, such as `the stored state of this node`. */
  readonly subject: string;
  /** Rewrites the whole content from memory to new files, and deletes the old files. */
  readonly rewrite: () => Promise<void>;
  /** Whether a gap is corruption that was already found and handled at startup. */
  readonly isKnown?: (gap: GapBatch) => boolean;
  /** Restores the rest of the data directory after files of the log were deleted. */
  readonly restoreDirectory?: () => Promise<void>;
}

/**
 * Interval between scrubs. It also delays the first one, because a node that has just started has read the whole log.
 */
const scrubIntervalMs = 3_600_000;
/** Delay before the next attempt after a scan or repair has failed. */
const retryMs = 60_000;
/** Replaces longer delays while files are missing and not yet restored. */
const missingRetryMs = 5000;
/** Delay between steps. Together with `stepBytes`, it limits reading to 1 MiB per second. */
const stepMs = 250;
const stepBytes = 256 * 1024;

/**
 * Periodically rereads (scrubs) a log whose whole content is also in memory, such as that of the state store or of
 * Raft. Corruption is thus found while the log can still be rewritten from memory. Otherwise the log would be read only
 * at the next start. Missing files trigger an immediate repair.
 */
export class LogScrubber {
  readonly #deps: LogScrubberDeps;
  /** The range of sequences that the current scrub has yet to read. */
  #remaining: { first: number; readonly next: number } | undefined;
  /** True from finding corruption until a repair has succeeded. */
  #isCorrupt = false;
  /** How often missing files were detected, and how many of those detections have been repaired. */
  readonly #missing = { found: 0, repaired: 0 };
  #isStepping = false;
  /** `undefined` only after `stop`. It stays set while a step runs, so it also shows whether the scrubber is active. */
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: LogScrubberDeps) {
    this.#deps = deps;
    this.#stepLater(scrubIntervalMs);
    deps.log.listenMissing?.(() => {
      this.#missing.found += 1;
      if (this.#isStepping || this.#cancelTimer === undefined) return;
      this.#cancelTimer();
      this.#stepLater(0);
    });
  }

  /** Stops scheduling steps. A running step ends when the log is closed. */
  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #stepLater(waitMs: number): void {
    const { clock } = this.#deps;
    this.#cancelTimer = (clock.background ?? clock).setTimer(after(clock.now(), waitMs), () => void this.#stepNow());
  }

  async #stepNow(): Promise<void> {
    this.#isStepping = true;
    const nextMs = await this.#step();
    this.#isStepping = false;
    const isUrgent = this.#missing.repaired < this.#missing.found;
    if (this.#cancelTimer !== undefined) this.#stepLater(isUrgent ? Math.min(nextMs, missingRetryMs) : nextMs);
  }

  /** Reads one step, and repairs the log if needed. Resolves with the delay until the next step. Never rejects. */
  async #step(): Promise<number> {
    const { log, subject, logger } = this.#deps;
    try {
      const remaining = (this.#remaining ??= { first: log.first, next: log.end });
      const { found, repaired } = this.#missing;
      if (repaired < found) await this.#deps.restoreDirectory?.();
      this.#isCorrupt ||= repaired < found || (await this.#scanForCorruption(remaining));
      if (this.#isCorrupt) {
        await this.#deps.rewrite();
        this.#missing.repaired = found;
        logger.warn(`${subject} was damaged, and is written again from memory: check the disk`);
      } else if (remaining.first < remaining.next) return stepMs;
      this.#isCorrupt = false;
      this.#remaining = undefined;
      return scrubIntervalMs;
    } catch (cause) {
      // After `stop`, an error is expected, because the log was closed during the step.
      const level = this.#cancelTimer === undefined ? 'debug' : 'error';
      logger[level](`${subject} could not be checked or repaired: check the disk`, { cause });
      return retryMs;
    }
  }

  async #scanForCorruption(remaining: { first: number; readonly next: number }): Promise<boolean> {
    const { log, isKnown } = this.#deps;
    if (remaining.first >= remaining.next) return false;
    const reader = log.read(remaining.first);
    try {
      const batches = await reader.next(stepBytes);
      remaining.first = reader.position;
      return batches.some((batch) => batch.kind === 'gap' && batch.reason === 'damaged' && isKnown?.(batch) !== true);
    } catch (error) {
      // An unreadable block counts as corruption.
      if (error instanceof ClusterError && error.code === 'disk-failed') return true;
      throw error;
    } finally {
      reader.close();
    }
  }
}
