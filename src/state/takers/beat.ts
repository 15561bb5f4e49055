import { after, type Clock } from '../../core/clock.js';

/** The longest wait of a report for others. */
export const beatMs = 20;
/** A batch of this size is not worth more waiting. */
const eventsMax = 128;

/**
 * Lets the reports of many devices travel together. A report costs little; the writes, syncs and turns of the event loop around it cost much, and
 * a batch needs them once. The beat begins when a report comes while one of an earlier turn is open. So a sender that waits for its answers, also
 * for those of a whole batch, never waits for the beat.
 */
export class Beat {
  readonly #clock: Clock;
  readonly #runs = new Set<() => void>();
  #isOn = false;
  #openCount = 0;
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

  /** An event begins. Returns true if its work should be given to `later`. `end` MUST follow. */
  begin(): boolean {
    const isFirstOfTurn = this.#countInTurn === 0;
    if (isFirstOfTurn) this.#clock.afterTurn(this.#endTurn);
    if (isFirstOfTurn && this.#openCount > 0 && !this.#isOn) this.#plan();
    this.#openCount += 1;
    this.#countInTurn += 1;
    if (!this.#isOn) return false;
    this.#heldCount += 1;
    if (isFirstOfTurn) this.#turnCount += 1;
    return true;
  }

  readonly end = (): void => {
    this.#openCount -= 1;
  };

  /** Runs a function at the next beat, once. */
  readonly later = (run: () => void): void => {
    this.#runs.add(run);
  };

  readonly #endTurn = (): void => {
    this.#countInTurn = 0;
    if (this.#heldCount >= eventsMax) this.#runAll();
  };

  /** By the wall clock, so that the batches of all nodes reach a home together and share its sync. */
  #plan(): void {
    const clock = this.#clock;
    this.#isOn = true;
    clock.setTimer(after(clock.now(), beatMs - (clock.wallMs() % beatMs)), () => {
      this.#isOn = false;
      if (this.#turnCount > 1) this.#plan();
      this.#turnCount = 0;
      this.#runAll();
    });
  }

  #runAll(): void {
    const runs = [...this.#runs];
    this.#runs.clear();
    this.#heldCount = 0;
    for (const run of runs) run();
  }
}
