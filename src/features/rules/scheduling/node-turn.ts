import type { Clock } from '../../../base/clock.js';
import { endTurnWith, SliceQueue } from '../../../base/time/slices.js';
import { LoadQueue } from './load-queue.js';

/** The steps that the rules of the operator may take together in one turn of the event loop, before their work pauses. */
export const turnSteps = 200_000;

/** What the rules of the operator share on one node. */
export class NodeTurn {
  static readonly #byClock = new WeakMap<Clock, NodeTurn>();
  /** Work that has paused. Only one has unfinished results in memory. */
  readonly slices: SliceQueue;
  /** Reads keys and latest values after a start or a change. Also for the rules of tenants. */
  readonly loads: LoadQueue;
  /** The same for the records of timers and outputs that are due, which do not wait for `loads`. */
  readonly due: LoadQueue;
  /** Of the events that wait in all queues. */
  waitingBytes = 0;
  readonly #clock: Clock;
  /** In the order in which they get steps. */
  readonly #queues = new Set<() => void>();
  #isPlanned = false;
  #hasSkipped = false;
  #used = 0;

  private constructor(clock: Clock) {
    this.#clock = clock;
    this.slices = new SliceQueue(clock);
    this.loads = new LoadQueue(clock, 512 * 1024);
    this.due = new LoadQueue(clock, 256 * 1024);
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

  /** Runs a queue once in a later turn, after the queues that have waited longer. Idempotent until then. */
  plan(runQueue: () => void): void {
    this.#queues.add(runQueue);
    this.#planQueues();
  }

  #planQueues(): void {
    if (this.#isPlanned || this.#queues.size === 0) return;
    this.#isPlanned = true;
    endTurnWith(this.#clock, () => this.#runQueues());
  }

  /** New events may use up every turn, so the first queue is skipped only once. */
  #runQueues(): void {
    this.#hasSkipped = this.stepsLeft === 0 && !this.#hasSkipped;
    try {
      for (const runQueue of this.#hasSkipped ? [] : [...this.#queues]) {
        this.#queues.delete(runQueue);
        runQueue();
        if (this.stepsLeft === 0) break;
      }
    } finally {
      this.#isPlanned = false;
      this.#planQueues();
    }
  }

  readonly #renew = (): void => {
    this.#used = 0;
  };
}
