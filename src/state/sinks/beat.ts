import { after, type Clock, setSharedTimer } from '../../base/clock.ts';

/**
 * The default interval between beats, which applies while the node has spare CPU time. At 1,000 simulated reports per
 * second, it cuts the fsyncs per report from 2 to 0.5.
 */
export const beatMs = 20;
/**
 * The shortest interval, which a low `lingerMax` selects. Storing a batch on three nodes takes about as long, so with a
 * shorter one, a report would wait for the previous batch instead.
 */
export const beatMsMin: number = beatMs / 4;
/** An interval below `beatMs` is used only if a batch keeps the process busy for at most this share of it. */
const shortBeatBusyShareMax = 1 / 2;
/**
 * The longest interval, which a busy node reaches (docs/decisions, 0128). The interval grows by doubling, so that the
 * beats of nodes with different intervals still coincide.
 */
export const beatMsMax: number = 16 * beatMs;
/** A batch with this many reports is flushed at the end of the event loop turn, without waiting for the next beat. */
const batchReportsMax = 128;
/**
 * Pending reports are counted by the period in which they arrived, and only those of the current and the previous
 * period turn batching on. Otherwise a single report that waits for a stuck sink would keep batching on, and delay all
 * others even on an idle node (docs/decisions, 0072).
 */
const periodMs = 100;
/** Weight of the latest batch in the moving average of busy time. */
const busySampleWeight = 1 / 4;
/**
 * Cap on one sample of busy time. A batch that waited for a failover is an outlier, and would otherwise slow down many
 * later batches.
 */
const busySampleMsMax = 2 * beatMsMax;

/** Returns the interval between beats that a `lingerMax` selects on a node with spare CPU time. */
export function lingerToBeatMs(lingerMaxMs: number): number {
  return [beatMs, beatMs / 2].find((intervalMs) => intervalMs <= lingerMaxMs) ?? beatMsMin;
}

/** Counts the pending reports that arrived in one period. A period also ends when a batch is flushed. */
class PendingReports {
  readonly sinceMs: number;
  count = 0;
  /** Called once, when the next of these reports gets its outcome. */
  onNextOutcome: (() => void) | undefined;

  constructor(sinceMs: number) {
    this.sinceMs = sinceMs;
  }

  readonly end = (): void => {
    this.count -= 1;
    this.onNextOutcome?.();
    this.onNextOutcome = undefined;
  };
}

/**
 * Group commit for device reports. Each report must be sent to its *sinks*, the streams, rules and bridges that store
 * it. A report itself is cheap, but the writes, fsyncs and event loop turns around it are expensive, and a batch needs
 * them only once. So under load, `SinkPublisher` holds reports until the next tick of a short timer, a *beat*, and
 * sends them together.
 *
 * A report is *pending* until it has its *outcome*, which is when all its sinks have accepted it or failed. Batching
 * turns on when a report arrives while a recent one from an earlier event loop turn is still pending. A lone sender
 * that waits for its acknowledgements before it sends more is therefore never delayed.
 *
 * The interval between beats follows the time for which this process is busy while a batch is stored. A node that is
 * short of CPU time thus makes fewer batches, which saves CPU time. Elapsed time would be the wrong measure: a batch
 * may wait for the outputs of a rule, which are themselves held until the next beat. Each longer interval would then
 * make batches look slower, and lengthen the interval again. A `lingerMax` below `beatMs` shortens the interval, as far
 * as that busy time allows (docs/decisions, 0184).
 */
export class Beat {
  readonly #clock: Clock;
  /** The interval is halved until it is at most this long, if the process has the CPU time for that. */
  readonly #targetMs: number;
  readonly #pendingCallbacks = new Set<() => void>();
  /** True while batching is on: a beat is scheduled, and new reports are held for it. */
  #isOn = false;
  /** The interval of the latest scheduled beat. */
  #intervalMs = beatMs;
  /**
   * Moving average of the busy time from a flush to the first outcome of its batch. Later outcomes are ignored, because
   * those reports may be waiting for a stuck sink.
   */
  #busyMs = 0;
  #currentPeriod = new PendingReports(-Infinity);
  #previousPeriod = this.#currentPeriod;
  /** Number of reports that arrived in the current event loop turn. */
  #countInTurn = 0;
  /** Number of reports held since the last flush. */
  #heldCount = 0;
  /** Number of event loop turns in which reports arrived since the last beat. */
  #turnCount = 0;

  constructor(clock: Clock, lingerMaxMs: number) {
    this.#clock = clock;
    this.#targetMs = lingerToBeatMs(lingerMaxMs);
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /**
   * Whether the leader of a stream may delay this node's batches for those of other nodes (`BeatJoin`). With a short
   * beat, that wait could be longer than the beat itself.
   */
  get allowsJoin(): boolean {
    return this.#isOn && this.#intervalMs >= beatMs;
  }

  /**
   * Registers a new report. If `isOn` is true afterwards, the caller passes the function that sends the report to
   * `atNextBeat`. Returns a function that MUST be called when the report has its outcome.
   */
  begin(): () => void {
    if (this.#countInTurn === 0) this.#beginTurn();
    this.#currentPeriod.count += 1;
    this.#countInTurn += 1;
    if (this.#isOn) this.#heldCount += 1;
    return this.#currentPeriod.end;
  }

  /** Runs a function at the next beat, once. */
  readonly atNextBeat = (run: () => void): void => {
    this.#pendingCallbacks.add(run);
  };

  /** Called for the first report of an event loop turn. Turns batching on if a recent report is still pending. */
  #beginTurn(): void {
    const now = this.#clock.now();
    this.#clock.afterTurn(this.#endTurn);
    if (!this.#isOn && now - this.#currentPeriod.sinceMs >= periodMs) this.#beginPeriod(now);
    const previousCount = now - this.#previousPeriod.sinceMs < 2 * periodMs ? this.#previousPeriod.count : 0;
    if (!this.#isOn && this.#currentPeriod.count + previousCount > 0) this.#scheduleBeat();
    if (this.#isOn) this.#turnCount += 1;
  }

  #beginPeriod(now: number): void {
    this.#previousPeriod = this.#currentPeriod;
    this.#currentPeriod = new PendingReports(now);
  }

  readonly #endTurn = (): void => {
    this.#countInTurn = 0;
    if (this.#heldCount >= batchReportsMax) this.#flush();
  };

  /**
   * Schedules the next beat at a multiple of the interval on the wall clock, so that the batches of all nodes reach the
   * leader of a stream together and share its fsync.
   */
  #scheduleBeat(): void {
    const clock = this.#clock;
    const intervalMs = this.#chooseIntervalMs();
    this.#intervalMs = intervalMs;
    this.#isOn = true;
    // The timer serves all reports, so it must not carry the trace or the deadline of the first one.
    setSharedTimer(clock, after(clock.now(), intervalMs - (clock.wallMs() % intervalMs)), () => {
      this.#isOn = false;
      // Batching stays on only if reports arrived in several turns. Those of a single turn share a batch anyway, so
      // holding them gained nothing.
      if (this.#turnCount > 1) this.#scheduleBeat();
      this.#turnCount = 0;
      this.#flush();
    });
  }

  #chooseIntervalMs(): number {
    let intervalMs = beatMs;
    while (2 * intervalMs <= Math.min(this.#busyMs, beatMsMax)) intervalMs *= 2;
    while (intervalMs > this.#targetMs && (intervalMs / 2) * shortBeatBusyShareMax >= this.#busyMs) intervalMs /= 2;
    return intervalMs;
  }

  #flush(): void {
    const callbacks = [...this.#pendingCallbacks];
    this.#pendingCallbacks.clear();
    if (this.#heldCount > 0) this.#measureBatch();
    this.#heldCount = 0;
    for (const run of callbacks) run();
  }

  /**
   * Samples the busy time from now until the first outcome in the batch that is being flushed. It begins a new period,
   * so that the outcome of a report that arrives later cannot end the sample.
   */
  #measureBatch(): void {
    const clock = this.#clock;
    const beforeMs = clock.busyMs?.() ?? 0;
    this.#currentPeriod.onNextOutcome = () => {
      const sampleMs = Math.min((clock.busyMs?.() ?? 0) - beforeMs, busySampleMsMax);
      this.#busyMs += (sampleMs - this.#busyMs) * busySampleWeight;
    };
    this.#beginPeriod(clock.now());
  }
}
