import type { Clock } from '../../../core/clock.js';
import { endTurnWith, SliceQueue } from '../../../core/time/slices.js';
import { LoadLine } from './load-line.js';

/** The steps that the rules of the operator may take together in one turn of the event loop, before their work pauses. */
export const turnSteps = 200_000;

/** What the rules of the operator share on one node. */
export class NodeTurn {
  static readonly #byClock = new WeakMap<Clock, NodeTurn>();
  /** Work that has paused. Only one has unfinished results in memory. */
  readonly slices: SliceQueue;
  /** Reads keys and latest values after a start or a change. Also for the rules of tenants. */
  readonly loads: LoadLine;
  /** The same for the records of timers and outputs that are due, which do not wait for `loads`. */
  readonly due: LoadLine;
  /** Of the events that wait in all lines. */
  waitingBytes = 0;
  readonly #clock: Clock;
  /** In the order in which they get steps. */
  readonly #lines = new Set<() => void>();
  #isPlanned = false;
  #hasSkipped = false;
  #used = 0;

  private constructor(clock: Clock) {
    this.#clock = clock;
    this.slices = new SliceQueue(clock);
    this.loads = new LoadLine(clock, 512 * 1024);
    this.due = new LoadLine(clock, 256 * 1024);
  }

  static of(clock: Clock): NodeTurn {
    const turn = this.#byClock.get(clock) ?? new NodeTurn(clock);
    this.#byClock.set(clock, turn);
    return turn;
  }

  get stepsLeft(): number {
    return Math.max(0, turnSteps - this.#used);
  }

  /** Work that cannot pause, and whose refusal or delay has a price, goes on until this is true. */
  get isOverdue(): boolean {
    return this.#used >= 2 * turnSteps;
  }

  spend(steps: number): void {
    if (this.#used === 0) endTurnWith(this.#clock, this.#renew);
    this.#used += steps;
  }

  /** Runs a line once in a later turn, after the lines that have waited longer. Idempotent until then. */
  plan(runLine: () => void): void {
    this.#lines.add(runLine);
    this.#planLines();
  }

  #planLines(): void {
    if (this.#isPlanned || this.#lines.size === 0) return;
    this.#isPlanned = true;
    endTurnWith(this.#clock, () => this.#runLines());
  }

  /** New events may use up every turn, so the first line is skipped only once. */
  #runLines(): void {
    this.#hasSkipped = this.stepsLeft === 0 && !this.#hasSkipped;
    try {
      for (const runLine of this.#hasSkipped ? [] : [...this.#lines]) {
        this.#lines.delete(runLine);
        runLine();
        if (this.stepsLeft === 0) break;
      }
    } finally {
      this.#isPlanned = false;
      this.#planLines();
    }
  }

  readonly #renew = (): void => {
    this.#used = 0;
  };
}
