import type { CancelTimer, Clock } from '../../base/clock.js';
import { atGrid } from '../../base/time/grid.js';
import type { SenderPace } from './api.js';
import { beatMs } from './beat.js';

// The _limit_ is the node option `lingerMax`. All values below date from commit 93e85d81c. Decision 147 measures them together, and compares no other values.

/** A sender is in no hurry after a silence of this many limits. So lingering never adds more than a quarter to its period. */
export const quietLimits = 4;
/** Many devices wake up and send a few messages in a row. A sender with more of them is uploading a backlog. */
const burstMax = 16;
/** The fixed cost of a batch no longer matters at this size, and a larger one would only make its turn longer. */
const eventsMax = 256;
/** The interval is the shortest one at which the batches take at most this share of the event loop. */
const busyShare = 0.01;
/** The weights of the latest sample in the moving averages `#costMs` and `#gapMs`. */
const costSampleWeight = 1 / 4;
const gapSampleWeight = 1 / 8;
/** A batch that has waited for a failover is an outlier, which would decide about many later ones. So a sample of the cost is capped at this share of the limit. */
const costSampleShareMax = 2 * busyShare;
/** At the start and after a silence, senders are assumed to come this many limits apart. So nothing lingers until several have come in quick succession. */
const sparseGapLimits = 2;

/**
 * Holds the reports of senders that are in no hurry, like `linger.ms` of Kafka. A batch costs the same calls and syncs whether it has one report or
 * a hundred, so a large fleet of slow devices is cheap only if batches are rare.
 *
 * Nothing tells whether a sender is waiting for its acknowledgement, so its recent past decides. One that has just connected, sent a message or got
 * a command may be, and its reports go through `Beat`. They take the lingering reports for the same sinks along, which keeps the order of each sink,
 * but they do not shorten the interval, here or on other nodes. See docs/decisions/0147-reports-linger-when-nobody-waits.md.
 */
export class Linger implements SenderPace {
  readonly #clock: Clock;
  readonly #limitMs: number;
  /** When each sender was last active. Two generations let silent senders be forgotten without a walk. */
  #active = new Map<string, number>();
  #earlier = new Map<string, number>();
  #generationMs = -Infinity;
  /** The number of events that each sender has in the open batch. */
  readonly #held = new Map<string, number>();
  #heldCount = 0;
  readonly #runs = new Set<() => void>();
  readonly #liveRuns = new Set<() => void>();
  #cancelFlush: CancelTimer | undefined;
  #cancelLive: CancelTimer | undefined;
  #arrivalMs = -Infinity;
  #interruptedMs = -Infinity;
  #pausedUntilMs = -Infinity;
  /** A moving average of the time between two senders that are in no hurry. */
  #gapMs: number;
  /** A moving average of the busy time from a flush to its first outcome. Until that is measured, batches count as expensive. */
  #costMs: number;
  #busyAtFlushMs: number | undefined;

  constructor(clock: Clock, limitMs: number) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#gapMs = sparseGapLimits * limitMs;
    this.#costMs = limitMs * busyShare;
  }

  /** Enough reports come for a batch to have more than one. Otherwise waiting would save nothing. */
  get isOn(): boolean {
    const intervalMs = this.#intervalMs;
    const nowMs = this.#clock.now();
    if (nowMs < this.#pausedUntilMs || nowMs - this.#arrivalMs >= quietLimits * this.#limitMs) return false;
    return intervalMs > beatMs && this.#gapMs < intervalMs;
  }

  /** What the bus gets as `later` for a lingering event. Live subscribers wait for one beat at most, and only if that saves writes. */
  get live(): Linger['later'] | undefined {
    return this.#gapMs < beatMs ? this.#soon : undefined;
  }

  mayLinger(sender: string): boolean {
    const wasQuiet = this.#noteActive(sender);
    const count = this.#held.get(sender);
    if (count === undefined && !(wasQuiet && this.#noteArrival())) return false;
    if (count === burstMax) {
      this.#interrupt();
      return false;
    }
    if (this.#heldCount >= eventsMax) this.flush();
    this.#held.set(sender, (count ?? 0) + 1);
    this.#heldCount += 1;
    this.#plan();
    return true;
  }

  hurry(sender: string): void {
    this.#noteActive(sender);
    if (this.holds(sender)) this.#interrupt();
  }

  holds(sender: string): boolean {
    return this.#heldCount > 0 && this.#held.has(sender);
  }

  /** Runs a function with the next batch, once. */
  readonly later = (run: () => void): void => {
    this.#runs.add(run);
    this.#plan();
  };

  /** Call it when a lingering event has its outcome. */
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
    this.#held.clear();
    this.#heldCount = 0;
    this.flushLive();
    runAll(this.#runs);
  };

  /** Sends what waits for live subscribers. They must get an event before its sinks do, or the output of a rule could overtake its cause. */
  readonly flushLive = (): void => {
    if (this.#cancelLive === undefined) return;
    this.#cancelLive();
    this.#cancelLive = undefined;
    runAll(this.#liveRuns);
  };

  readonly #soon = (run: () => void): void => {
    this.#liveRuns.add(run);
    this.#cancelLive ??= atGrid(this.#clock, beatMs, this.flushLive);
  };

  /** The limit divided by a power of two, so that nodes with different costs still wake up together. */
  get #intervalMs(): number {
    let intervalMs = this.#limitMs;
    while (intervalMs > 2 * beatMs && (intervalMs / 2) * busyShare >= this.#costMs) intervalMs /= 2;
    return intervalMs;
  }

  /**
   * Sends the batch early, because one of its senders turns out to be in a hurry. If all devices do that, as by sending an event after each report, the
   * batches get smaller than those of `Beat`. So two interruptions within one beat turn lingering off for a while.
   */
  #interrupt(): void {
    const nowMs = this.#clock.now();
    if (nowMs - this.#interruptedMs < beatMs) this.#pausedUntilMs = nowMs + quietLimits * this.#limitMs;
    this.#interruptedMs = nowMs;
    this.flush();
  }

  #plan(): void {
    this.#cancelFlush ??= atGrid(this.#clock, this.#intervalMs, this.flush);
  }

  /** Returns whether the sender had been quiet. */
  #noteActive(sender: string): boolean {
    const nowMs = this.#clock.now();
    const quietMs = quietLimits * this.#limitMs;
    if (nowMs - this.#generationMs > quietMs) {
      [this.#earlier, this.#active, this.#generationMs] = [this.#active, new Map(), nowMs];
    }
    const lastMs = this.#active.get(sender) ?? this.#earlier.get(sender) ?? -Infinity;
    this.#active.set(sender, nowMs);
    return nowMs - lastMs >= quietMs;
  }

  /** Returns whether waiting for others is worth it. */
  #noteArrival(): boolean {
    const nowMs = this.#clock.now();
    const gapMs = nowMs - this.#arrivalMs;
    const sparseMs = sparseGapLimits * this.#limitMs;
    this.#gapMs =
      gapMs > quietLimits * this.#limitMs ? sparseMs : this.#gapMs + (gapMs - this.#gapMs) * gapSampleWeight;
    this.#arrivalMs = nowMs;
    return this.isOn;
  }
}

function runAll(runs: Set<() => void>): void {
  const due = [...runs];
  runs.clear();
  for (const run of due) run();
}
