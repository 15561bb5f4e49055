import type { CancelTimer, Clock } from '../../base/clock.js';
import { atGrid } from '../../base/time/grid.js';
import type { SenderPace } from './api.js';
import { beatMs } from './beat.js';

// Delays (*lingers*) the reports of senders that do not wait for their acknowledgements, to batch them; see `Linger`.
// In this file, the _limit_ is the longest allowed delay, which is the node option `lingerMax`. A report has its
// _outcome_ when it is stored or has failed. The constants were tuned together (docs/decisions, 0147).

/**
 * A sender may linger after it has been silent for this many times the limit. Lingering therefore never adds more than
 * a quarter to its reporting period.
 */
export const quietPeriodFactor = 4;
/**
 * Maximum number of lingering events of one sender. Many devices wake up and send a few messages in a row, but a sender
 * with more is uploading a backlog.
 */
const burstMax = 16;
/**
 * Maximum size of a batch. At this size its fixed cost no longer matters, and a larger one would only block the event
 * loop for longer.
 */
const eventsMax = 256;
/** Target share of event loop time for batches. The interval is the shortest one that stays within it. */
const busyShare = 0.01;
/** The weights of the latest sample in the moving averages `#costMs` and `#gapMs`. */
const costSampleWeight = 1 / 4;
const gapSampleWeight = 1 / 8;
/**
 * Cap on one sample of the cost, as a share of the limit. A batch that waited for a failover is an outlier, and would
 * otherwise dominate the average.
 */
const costSampleShareMax = 2 * busyShare;
/**
 * The assumed gap between senders at the start and after a silence, as a multiple of the limit. Nothing lingers until
 * several senders have arrived in quick succession.
 */
const sparseGapFactor = 2;

/**
 * Delays the reports of senders that are not latency-sensitive, to build larger batches, like `linger.ms` of Kafka. A
 * sender is a client connection, and the batches go to the *sinks*: the streams, rules and bridges that must store a
 * report before it is acknowledged. A batch costs the same calls and fsyncs whether it has one report or a hundred, so
 * a large fleet of slow devices is cheap only if batches are rare.
 *
 * A node cannot know whether a sender is waiting for its acknowledgement, so it guesses from recent activity. A sender
 * that has just connected, sent a message or received a command may be waiting. Its reports go through `Beat` instead,
 * which batches over a much shorter interval (one *beat*). Such a report also flushes the lingering reports for the
 * same sinks, which preserves the order for each sink. It does not shorten the interval, on this node or on others. See
 * docs/decisions/0147-reports-linger-when-nobody-waits.md.
 */
export class Linger implements SenderPace {
  readonly #clock: Clock;
  readonly #limitMs: number;
  /**
   * When each sender was last active. This map and `#previousLastActiveMs` are two generations, so that silent senders expire
   * without a scan.
   */
  #lastActiveMs = new Map<string, number>();
  #previousLastActiveMs = new Map<string, number>();
  /** When the current generation of `#lastActiveMs` began. */
  #generationMs = -Infinity;
  /** The number of events that each sender has in the open batch. */
  readonly #heldCountBySender = new Map<string, number>();
  #heldCount = 0;
  /** Callbacks that send the open batch to the sinks. */
  readonly #sinkCallbacks = new Set<() => void>();
  /** Callbacks that send lingering events to live subscribers. */
  readonly #liveCallbacks = new Set<() => void>();
  #cancelFlush: CancelTimer | undefined;
  #cancelLive: CancelTimer | undefined;
  /** When a previously quiet sender last sent an event. */
  #lastArrivalMs = -Infinity;
  /** When a sender last forced an early flush. */
  #interruptedMs = -Infinity;
  /** Lingering is off until this time, after repeated early flushes. */
  #pausedUntilMs = -Infinity;
  /** Moving average of the time between two arrivals of quiet senders. */
  #gapMs: number;
  /**
   * Moving average of the busy time from a flush to its first outcome. The initial value treats batches as expensive.
   */
  #costMs: number;
  /** The clock's busy time at the last flush. `undefined` if no sample of the cost is in progress. */
  #busyAtFlushMs: number | undefined;

  constructor(clock: Clock, limitMs: number) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#gapMs = sparseGapFactor * limitMs;
    this.#costMs = limitMs * busyShare;
  }

  /** True if reports arrive often enough for a batch to have more than one. Otherwise waiting would save nothing. */
  get isOn(): boolean {
    const intervalMs = this.#intervalMs;
    const nowMs = this.#clock.now();
    if (nowMs < this.#pausedUntilMs || nowMs - this.#lastArrivalMs >= quietPeriodFactor * this.#limitMs) return false;
    return intervalMs > beatMs && this.#gapMs < intervalMs;
  }

  /**
   * The scheduler with which the bus defers a lingering event for its live subscribers, which are those that are not
   * sinks. They wait for at most one beat. It is `undefined` if events are too sparse for that to save writes.
   */
  get live(): Linger['later'] | undefined {
    return this.#gapMs < beatMs ? this.#scheduleLive : undefined;
  }

  mayLinger(sender: string): boolean {
    const wasQuiet = this.#noteActive(sender);
    const count = this.#heldCountBySender.get(sender);
    // A sender joins the batch only after a quiet period, and only if lingering is worthwhile.
    if (count === undefined && !(wasQuiet && this.#noteArrival())) return false;
    if (count === burstMax) {
      this.#interrupt();
      return false;
    }
    if (this.#heldCount >= eventsMax) this.flush();
    this.#heldCountBySender.set(sender, (count ?? 0) + 1);
    this.#heldCount += 1;
    this.#scheduleFlush();
    return true;
  }

  hurry(sender: string): void {
    this.#noteActive(sender);
    if (this.holds(sender)) this.#interrupt();
  }

  holds(sender: string): boolean {
    return this.#heldCount > 0 && this.#heldCountBySender.has(sender);
  }

  /** Runs a function with the next batch, once. */
  readonly later = (run: () => void): void => {
    this.#sinkCallbacks.add(run);
    this.#scheduleFlush();
  };

  /** Call it when a lingering event has its outcome. The first call after a flush samples the cost of that batch. */
  readonly end = (): void => {
    if (this.#busyAtFlushMs === undefined) return;
    const busyMs = Math.min((this.#clock.busyMs?.() ?? 0) - this.#busyAtFlushMs, this.#limitMs * costSampleShareMax);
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
   * Sends the events that are held for live subscribers. These must get an event before its sinks do, or the output of
   * a rule could overtake its cause.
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
   * The flush interval: the limit divided by a power of two, so that nodes with different costs still flush at the same
   * moments.
   */
  get #intervalMs(): number {
    let intervalMs = this.#limitMs;
    while (intervalMs > 2 * beatMs && (intervalMs / 2) * busyShare >= this.#costMs) intervalMs /= 2;
    return intervalMs;
  }

  /**
   * Flushes the batch early, because one of its senders turns out to be latency-sensitive. If all devices do that, for
   * example by sending an event after each report, the batches get smaller than those of `Beat`. So two interruptions
   * within one beat turn lingering off for a while.
   */
  #interrupt(): void {
    const nowMs = this.#clock.now();
    if (nowMs - this.#interruptedMs < beatMs) this.#pausedUntilMs = nowMs + quietPeriodFactor * this.#limitMs;
    this.#interruptedMs = nowMs;
    this.flush();
  }

  #scheduleFlush(): void {
    this.#cancelFlush ??= atGrid(this.#clock, this.#intervalMs, this.flush);
  }

  /** Records the activity of a sender. Returns whether it had been quiet before. */
  #noteActive(sender: string): boolean {
    const nowMs = this.#clock.now();
    const quietMs = quietPeriodFactor * this.#limitMs;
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
    const sparseMs = sparseGapFactor * this.#limitMs;
    this.#gapMs =
      gapMs > quietPeriodFactor * this.#limitMs ? sparseMs : this.#gapMs + (gapMs - this.#gapMs) * gapSampleWeight;
    this.#lastArrivalMs = nowMs;
    return this.isOn;
  }
}

function runAll(callbacks: Set<() => void>): void {
  const due = [...callbacks];
  callbacks.clear();
  for (const run of due) run();
}
