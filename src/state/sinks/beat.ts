/**
 * Group commit for device reports: under load, `Beat` holds reports until the next tick of a short interval (a *beat*),
 * and then releases them together. The decisions that are cited by number are in docs/decisions.
 */

import { after, type Clock, setSharedTimer } from '../../base/clock.js';

/**
 * The base batching interval: the longest that a report waits for others while the node has spare CPU time. At 1,000
 * simulated reports per second, it cuts the fsyncs per report from 2 to 0.5.
 */
export const beatMs = 20;
/**
 * The longest interval of a busy node (decision 128). The interval grows by doubling, so that nodes with different
 * intervals still flush at the same moments.
 */
export const beatMsMax: number = 16 * beatMs;
/** A batch of this size is flushed at the end of the event loop turn, without waiting for the beat (decision 72). */
const eventsMax = 128;
/**
 * Events without an outcome yet (_open_ events) are counted by the period in which they began, and only those of the
 * current and the previous period turn batching on. Otherwise an event that waits for a stuck sink would keep batching
 * on, and delay every lone report (decision 72).
 */
const periodMs = 100;
/** Weight of the latest batch in the moving average of busy time. */
const busySampleWeight = 1 / 4;
/**
 * Cap on one sample of busy time. A batch that waited for a failover is an outlier, and would otherwise slow down many
 * later batches.
 */
const busySampleMsMax = 2 * beatMsMax;

/** Counts the events without an outcome that began in one period, or were held for one batch. */
class OpenEvents {
  readonly sinceMs: number;
  count = 0;
  /** Called once, when the next of these events gets its outcome. */
  onFirstEnd: (() => void) | undefined;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  readonly end = (): void => {
    this.count -= 1;
    this.onFirstEnd?.();
    this.onFirstEnd = undefined;
  };
}

/**
 * Batches the reports of many devices under load, by holding them until the next tick of a short interval (the _beat_).
 * `SinkPublisher` uses it before it sends reports to their sinks, the streams, rules and bridges that must store them.
 * A report itself is cheap. The writes, fsyncs and event loop turns around it are expensive, and a batch needs them
 * only once.
 *
 * A report has its *outcome* when all its sinks have accepted it or failed. The beat turns on when a report arrives
 * while a recent one from an earlier event loop turn has no outcome yet. A sender that waits for its acknowledgements,
 * even for those of a whole batch, is therefore delayed only while others send too.
 *
 * The interval grows to the time for which this process is busy while a batch is stored. A node that is short of CPU
 * time then makes fewer batches, which saves CPU time. Idle time does not count, because a batch can wait for the
 * outputs of a rule, and thus for the next beat.
 */
export class Beat {
  readonly #clock: Clock;
  readonly #pendingCallbacks = new Set<() => void>();
  /** True while a beat is scheduled, so that new events are held for it. */
  #isOn = false;
  /**
   * Moving average of the busy time from a flush to the first outcome of its batch. Later outcomes are ignored, because
   * their events may have a stuck sink.
   */
  #busyMs = 0;
  /** The open events of the current period. */
  #open = new OpenEvents(-Infinity);
  /** The open events of the previous period. */
  #previous = this.#open;
  /** Number of events that began in the current event loop turn. */
  #countInTurn = 0;
  /** Number of events held since the last flush. */
  #heldCount = 0;
  /** Number of event loop turns with events since the last beat. */
  #turnCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /**
   * Registers a new event. If `isOn` is true afterwards, pass the event's work to `later`. Returns a function that MUST
   * be called when the event has its outcome.
   */
  begin(): () => void {
    if (this.#countInTurn === 0) this.#beginTurn();
    this.#open.count += 1;
    this.#countInTurn += 1;
    if (this.#isOn) this.#heldCount += 1;
    return this.#open.end;
  }

  /** Runs a function at the next beat, once. */
  readonly later = (run: () => void): void => {
    this.#pendingCallbacks.add(run);
  };

  /** Called for the first event of an event loop turn. Turns batching on if a recent event still has no outcome. */
  #beginTurn(): void {
    const now = this.#clock.now();
    this.#clock.afterTurn(this.#endTurn);
    if (!this.#isOn && now - this.#open.sinceMs >= periodMs) this.#beginPeriod(now);
    const previousCount = now - this.#previous.sinceMs < 2 * periodMs ? this.#previous.count : 0;
    if (!this.#isOn && this.#open.count + previousCount > 0) this.#scheduleBeat();
    if (this.#isOn) this.#turnCount += 1;
  }

  #beginPeriod(now: number): void {
    this.#previous = this.#open;
    this.#open = new OpenEvents(now);
  }

  readonly #endTurn = (): void => {
    this.#countInTurn = 0;
    if (this.#heldCount >= eventsMax) this.#flush();
  };

  /**
   * Schedules the next beat at a multiple of the interval on the wall clock, so that the batches of all nodes reach a
   * leader together and share its fsync.
   */
  #scheduleBeat(): void {
    const clock = this.#clock;
    let intervalMs = beatMs;
    while (2 * intervalMs <= Math.min(this.#busyMs, beatMsMax)) intervalMs *= 2;
    this.#isOn = true;
    // The timer serves all reports, so it must not carry the trace or the deadline of the first one.
    setSharedTimer(clock, after(clock.now(), intervalMs - (clock.wallMs() % intervalMs)), () => {
      this.#isOn = false;
      // If all events of this beat came in one turn, they would have shared a batch without waiting, so the beat ends.
      if (this.#turnCount > 1) this.#scheduleBeat();
      this.#turnCount = 0;
      this.#flush();
    });
  }

  #flush(): void {
    const callbacks = [...this.#pendingCallbacks];
    this.#pendingCallbacks.clear();
    if (this.#heldCount > 0) this.#measureBatch();
    this.#heldCount = 0;
    for (const run of callbacks) run();
  }

  /**
   * Samples the busy time until the batch's first outcome. Later events get a new period, so that theirs do not count.
   */
  #measureBatch(): void {
    const clock = this.#clock;
    const beforeMs = clock.busyMs?.() ?? 0;
    this.#open.onFirstEnd = () => {
      const sampleMs = Math.min((clock.busyMs?.() ?? 0) - beforeMs, busySampleMsMax);
      this.#busyMs += (sampleMs - this.#busyMs) * busySampleWeight;
    };
    this.#beginPeriod(clock.now());
  }
}
