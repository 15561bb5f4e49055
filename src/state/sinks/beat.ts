import { after, type Clock, setSharedTimer } from '../../base/clock.js';

/**
 * The longest wait of a report for others, while the node has CPU time to spare. At 1,000 simulated reports a second, it cut the fsyncs for each from 2
 * to 0.5 (commit 028d04de3).
 */
export const beatMs = 20;
/** The longest beat of a busy node (decision 128). A beat grows by doubling, so that nodes with different beats still send at the same moments. */
export const beatMsMax: number = 16 * beatMs;
/** A batch of this size leaves at the end of its turn, without waiting for the beat (decision 72). */
const eventsMax = 128;
/**
 * An event is _open_ until it has its outcome. After one or two of these periods it starts no beat any more, or one stuck sink would delay every lone
 * report (decision 72).
 */
const periodMs = 100;
/** The weight of the latest batch in the moving average of busy time. It dates from commit 55f34a79e, which records no measurement for it. */
const busySampleWeight = 1 / 4;
/** A batch that has waited for a failover is an outlier, which would slow down many later ones. So a sample is capped (same commit). */
const busySampleMsMax = 2 * beatMsMax;

/** The open events that began in one period, or were held for one batch. */
class OpenEvents {
  readonly sinceMs: number;
  count = 0;
  /** Called when the next of them ends. */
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
 * Lets the reports of many devices travel together. A report costs little; the writes, syncs and turns of the event loop around it cost much, and
 * a batch needs them once. The beat begins when a report comes while a recent one of an earlier turn is open. So a sender that waits for its
 * answers, also for those of a whole batch, waits for the beat only while others send too.
 *
 * The beat grows to the time for which this process is busy while a batch is stored. A node that is short of CPU time then makes fewer batches,
 * which gives that time back. Idle time does not count, because a batch can wait for the outputs of a rule, and so for the next beat.
 */
export class Beat {
  readonly #clock: Clock;
  readonly #runs = new Set<() => void>();
  #isOn = false;
  /** A moving average of the busy time from a beat to the first outcome of its batch. The first, because other events may have a sink that is stuck. */
  #busyMs = 0;
  #open = new OpenEvents(-Infinity);
  #earlier = this.#open;
  #countInTurn = 0;
  /** Events, and turns with events, since the last beat. */
  #heldCount = 0;
  #turnCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** An event begins. If the beat is on after that, its work should be given to `later`. Returns what MUST be called at its end. */
  begin(): () => void {
    if (this.#countInTurn === 0) this.#beginTurn();
    this.#open.count += 1;
    this.#countInTurn += 1;
    if (this.#isOn) this.#heldCount += 1;
    return this.#open.end;
  }

  /** Runs a function at the next beat, once. */
  readonly later = (run: () => void): void => {
    this.#runs.add(run);
  };

  #beginTurn(): void {
    const now = this.#clock.now();
    this.#clock.afterTurn(this.#endTurn);
    if (!this.#isOn && now - this.#open.sinceMs >= periodMs) this.#beginPeriod(now);
    const earlierCount = now - this.#earlier.sinceMs < 2 * periodMs ? this.#earlier.count : 0;
    if (!this.#isOn && this.#open.count + earlierCount > 0) this.#plan();
    if (this.#isOn) this.#turnCount += 1;
  }

  #beginPeriod(now: number): void {
    this.#earlier = this.#open;
    this.#open = new OpenEvents(now);
  }

  readonly #endTurn = (): void => {
    this.#countInTurn = 0;
    if (this.#heldCount >= eventsMax) this.#runAll();
  };

  /** Plans the next beat at a multiple of its interval on the wall clock, so that the batches of all nodes reach a leader together and share its sync. */
  #plan(): void {
    const clock = this.#clock;
    let intervalMs = beatMs;
    while (2 * intervalMs <= Math.min(this.#busyMs, beatMsMax)) intervalMs *= 2;
    this.#isOn = true;
    // The timer serves all reports, so it must not carry the trace or the deadline of the first one.
    setSharedTimer(clock, after(clock.now(), intervalMs - (clock.wallMs() % intervalMs)), () => {
      this.#isOn = false;
      // If all events of this beat came in one turn, they would have shared a batch without waiting, so the beat ends.
      if (this.#turnCount > 1) this.#plan();
      this.#turnCount = 0;
      this.#runAll();
    });
  }

  #runAll(): void {
    const runs = [...this.#runs];
    this.#runs.clear();
    if (this.#heldCount > 0) this.#timeBatch();
    this.#heldCount = 0;
    for (const run of runs) run();
  }

  #timeBatch(): void {
    const clock = this.#clock;
    const beforeMs = clock.busyMs?.() ?? 0;
    this.#open.onFirstEnd = () => {
      const sampleMs = Math.min((clock.busyMs?.() ?? 0) - beforeMs, busySampleMsMax);
      this.#busyMs += (sampleMs - this.#busyMs) * busySampleWeight;
    };
    this.#beginPeriod(clock.now());
  }
}
