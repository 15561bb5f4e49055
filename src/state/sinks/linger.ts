import type { CancelTimer, Clock } from '../../base/clock.ts';
import { atGrid } from '../../base/time/grid.ts';
import type { SenderPace } from './api.ts';
import { beatMs } from './beat.ts';

// A report *lingers* when it is held back for a larger batch; see `Linger`. The node option `lingerMax` is the longest
// allowed delay. A report has its *outcome* when it is stored or has failed. The constants were tuned together
// (docs/decisions, 0147).

/**
 * A sender counts as *quiet* after it has been silent for this many times `lingerMax`. Only the reports of quiet
 * senders start to linger, so the delay is never more than a quarter of the time between two reports.
 */
export const quietPeriodFactor = 4;
/**
 * Maximum number of lingering reports of one sender. Many devices wake up and send a few reports in a row, but a sender
 * with more is uploading stored data, and should not be slowed down.
 */
const burstMax = 16;
/**
 * Maximum size of a batch. At this size its fixed cost no longer matters, and a larger one would only block the event
 * loop for longer.
 */
const batchReportsMax = 256;
/**
 * Target share of the event loop's time that flushing batches may take. The flush interval is the shortest one that
 * stays within it: if a batch costs 1 ms, the interval is at least 100 ms.
 */
const busyShare = 0.01;
/** The weights of the latest sample in the moving averages `#costMs` and `#gapMs`. */
const costSampleWeight = 1 / 4;
const gapSampleWeight = 1 / 8;
/**
 * Cap on one sample of the cost of a batch, as a share of `lingerMax`. A batch that waited for a failover is an
 * outlier, and would otherwise dominate the average.
 */
const costSampleShareMax = 2 * busyShare;
/**
 * The value of `#gapMs` at the start and after a silence, as a multiple of `lingerMax`. It is so high that nothing
 * lingers until several quiet senders have reported in quick succession.
 */
const sparseGapFactor = 2;

/**
 * Delays the reports of senders that are not latency-sensitive, to build larger batches, like `linger.ms` of Kafka. A
 * sender is a client connection, and the batches go to the *sinks*: the streams, rules and bridges that must store a
 * report before it is acknowledged. A batch costs the same calls and fsyncs whether it has one report or a hundred, so
 * a large fleet of slow devices is cheap only if batches are rare.
 *
 * A node cannot know whether a sender is waiting for its acknowledgement, so it guesses from recent activity. A sender
 * that has just connected, sent a report or received a command may be waiting. Its reports are *urgent*, and go through
 * `Beat` instead, which batches over the much shorter interval `beatMs`.
 *
 * An urgent report takes along the lingering reports for the same sinks, so that each sink gets its reports in order.
 * The remaining ones still wait for the regular flush. See docs/decisions/0147-reports-linger-when-nobody-waits.md.
 */
export class Linger implements SenderPace {
  readonly #clock: Clock;
  readonly #lingerMaxMs: number;
  /**
   * When each sender was last active. After each quiet period, this map replaces `#previousLastActiveMs` and a new one
   * begins, so that silent senders are forgotten without a scan.
   */
  #lastActiveMs = new Map<string, number>();
  #previousLastActiveMs = new Map<string, number>();
  /** When the current `#lastActiveMs` map was created. */
  #generationMs = -Infinity;
  /** The number of reports that each sender has in the open batch. */
  readonly #heldCountBySender = new Map<string, number>();
  #heldCount = 0;
  /** Callbacks that send the open batch to the sinks. */
  readonly #sinkCallbacks = new Set<() => void>();
  /**
   * Callbacks that send lingering reports to *live* subscribers: the ordinary subscribers of the bus, which are not
   * sinks.
   */
  readonly #liveCallbacks = new Set<() => void>();
  #cancelFlush: CancelTimer | undefined;
  #cancelLive: CancelTimer | undefined;
  /** When a quiet sender last sent a report. */
  #lastArrivalMs = -Infinity;
  /** When a sender last forced an early flush. */
  #lastEarlyFlushMs = -Infinity;
  /** Lingering is off until this time, after repeated early flushes. */
  #pausedUntilMs = -Infinity;
  /** Moving average of the time between two reports of quiet senders. */
  #gapMs: number;
  /**
   * The cost of one batch: a moving average of the event loop's busy time from a flush to the first outcome. The
   * initial value is high enough to select the longest interval.
   */
  #costMs: number;
  /** The clock's busy time at the last flush. `undefined` if no sample of the cost is in progress. */
  #busyAtFlushMs: number | undefined;

  constructor(clock: Clock, lingerMaxMs: number) {
    this.#clock = clock;
    this.#lingerMaxMs = lingerMaxMs;
    this.#gapMs = sparseGapFactor * lingerMaxMs;
    this.#costMs = lingerMaxMs * busyShare;
  }

  /** True if reports arrive often enough for a batch to have more than one. Otherwise waiting would save nothing. */
  get isOn(): boolean {
    const intervalMs = this.#intervalMs;
    const nowMs = this.#clock.now();
    if (nowMs < this.#pausedUntilMs || nowMs - this.#lastArrivalMs >= quietPeriodFactor * this.#lingerMaxMs) {
      return false;
    }
    return intervalMs > beatMs && this.#gapMs < intervalMs;
  }

  /**
   * The function with which the bus defers the delivery of a lingering report to live subscribers, by at most `beatMs`.
   * It is `undefined` if reports are too rare for that to save writes.
   */
  get live(): Linger['withNextBatch'] | undefined {
    return this.#gapMs < beatMs ? this.#scheduleLive : undefined;
  }

  /** Returns whether the sender's next report may linger, and if so, counts it as part of the open batch. */
  mayLinger(sender: string): boolean {
    const wasQuiet = this.#noteActive(sender);
    const count = this.#heldCountBySender.get(sender);
    // A sender joins the batch only after a quiet period, and only if lingering is worthwhile.
    if (count === undefined && !(wasQuiet && this.#noteArrival())) return false;
    if (count === burstMax) {
      this.#flushEarly();
      return false;
    }
    if (this.#heldCount >= batchReportsMax) this.flush();
    this.#heldCountBySender.set(sender, (count ?? 0) + 1);
    this.#heldCount += 1;
    this.#scheduleFlush();
    return true;
  }

  /** Records that the sender connected, disconnected or got a command, and so may be waiting. Flushes its reports. */
  hurry(sender: string): void {
    this.#noteActive(sender);
    if (this.holds(sender)) this.#flushEarly();
  }

  /** Whether a report of the sender is lingering. */
  holds(sender: string): boolean {
    return this.#heldCount > 0 && this.#heldCountBySender.has(sender);
  }

  /** Runs a function with the next batch, once. */
  readonly withNextBatch = (run: () => void): void => {
    this.#sinkCallbacks.add(run);
    this.#scheduleFlush();
  };

  /** Call it when a lingering report has its outcome. The first call after a flush samples the cost of that batch. */
  readonly recordOutcome = (): void => {
    if (this.#busyAtFlushMs === undefined) return;
    const busyMs = Math.min(
      (this.#clock.busyMs?.() ?? 0) - this.#busyAtFlushMs,
      this.#lingerMaxMs * costSampleShareMax,
    );
    this.#costMs += (busyMs - this.#costMs) * costSampleWeight;
    this.#busyAtFlushMs = undefined;
  };

  /** Sends the open batch now. */
  readonly flush = (): void => {
    this.#cancelFlush?.();
    this.#cancelFlush = undefined;
    this.#busyAtFlushMs = this.#heldCount > 0 ? this.#clock.busyMs?.() : undefined;
    this.#heldCountBySender.clear();
    this.#heldCount = 0;
    this.flushLive();
    runAll(this.#sinkCallbacks);
  };

  /**
   * Sends the reports that are held for live subscribers. They must get a report before its sinks do. Otherwise they
   * could see the output of a rule before the report that caused it.
   */
  readonly flushLive = (): void => {
    if (this.#cancelLive === undefined) return;
    this.#cancelLive();
    this.#cancelLive = undefined;
    runAll(this.#liveCallbacks);
  };

  readonly #scheduleLive = (run: () => void): void => {
    this.#liveCallbacks.add(run);
    // `atGrid` fires at the next multiple of the interval on the wall clock, which is the same moment on all nodes.
    this.#cancelLive ??= atGrid(this.#clock, beatMs, this.flushLive);
  };

  /**
   * The flush interval: `lingerMax` divided by a power of two, so that the flushes of nodes with different intervals
   * still coincide.
   */
  get #intervalMs(): number {
    let intervalMs = this.#lingerMaxMs;
    while (intervalMs > 2 * beatMs && (intervalMs / 2) * busyShare >= this.#costMs) intervalMs /= 2;
    return intervalMs;
  }

  /**
   * Flushes the batch early, because one of its senders turns out to be latency-sensitive. If all devices caused that,
   * the batches would get even smaller than those of `Beat`. So two early flushes within `beatMs` turn lingering off
   * for a while.
   */
  #flushEarly(): void {
    const nowMs = this.#clock.now();
    if (nowMs - this.#lastEarlyFlushMs < beatMs) this.#pausedUntilMs = nowMs + quietPeriodFactor * this.#lingerMaxMs;
    this.#lastEarlyFlushMs = nowMs;
    this.flush();
  }

  #scheduleFlush(): void {
    this.#cancelFlush ??= atGrid(this.#clock, this.#intervalMs, this.flush);
  }

  /** Records the activity of a sender. Returns whether it had been quiet before. */
  #noteActive(sender: string): boolean {
    const nowMs = this.#clock.now();
    const quietMs = quietPeriodFactor * this.#lingerMaxMs;
    if (nowMs - this.#generationMs > quietMs) {
      [this.#previousLastActiveMs, this.#lastActiveMs, this.#generationMs] = [this.#lastActiveMs, new Map(), nowMs];
    }
    const lastMs = this.#lastActiveMs.get(sender) ?? this.#previousLastActiveMs.get(sender) ?? -Infinity;
    this.#lastActiveMs.set(sender, nowMs);
    return nowMs - lastMs >= quietMs;
  }

  /** Records the arrival of a quiet sender. Returns whether lingering is worthwhile. */
  #noteArrival(): boolean {
    const nowMs = this.#clock.now();
    const gapMs = nowMs - this.#lastArrivalMs;
    const sparseMs = sparseGapFactor * this.#lingerMaxMs;
    this.#gapMs =
      gapMs > quietPeriodFactor * this.#lingerMaxMs ? sparseMs : this.#gapMs + (gapMs - this.#gapMs) * gapSampleWeight;
    this.#lastArrivalMs = nowMs;
    return this.isOn;
  }
}

function runAll(callbacks: Set<() => void>): void {
  const due = [...callbacks];
  callbacks.clear();
  for (const run of due) run();
}
