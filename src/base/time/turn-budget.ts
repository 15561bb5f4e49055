import type { Clock } from '../clock.js';
import { BoundedQueue } from '../collections/bounded-queue.js';
import { endTurnWith } from './slices.js';

interface Waiting {
  readonly cost: number;
  readonly begin: () => void;
}

/** Spreads many short works that arrive together over several turns of the event loop, in their order. Its users limit what waits. */
export class TurnBudget {
  readonly #clock: Clock;
  readonly #costPerTurn: number;
  readonly #waiting = new BoundedQueue<Waiting>(Infinity);
  #waitingCost = 0;
  #spent = 0;

  constructor(clock: Clock, costPerTurn: number) {
    this.#clock = clock;
    this.#costPerTurn = costPerTurn;
  }

  get waitingCost(): number {
    return this.#waitingCost;
  }

  /** Returns true if work may run now, and counts its cost, which MUST be positive. Otherwise call `runLater`. */
  take(cost: number): boolean {
    if (this.#waiting.size > 0 || this.#spent >= this.#costPerTurn) return false;
    this.#spend(cost);
    return true;
  }

  /** Runs work that `take` has refused, after all earlier work. Settles like it. */
  runLater<Result>(cost: number, work: () => Result | Promise<Result>): Promise<Result> {
    this.#waitingCost += cost;
    // An async function begins at once, and turns an error into a rejection.
    const run = async (): Promise<Result> => work();
    return new Promise((resolve) => void this.#waiting.push({ cost, begin: () => resolve(run()) }));
  }

  #spend(cost: number): void {
    if (this.#spent === 0) endTurnWith(this.#clock, this.#renew);
    this.#spent += cost;
  }

  readonly #renew = (): void => {
    this.#spent = 0;
    while (this.#spent < this.#costPerTurn) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#waitingCost -= next.cost;
      this.#spend(next.cost);
      next.begin();
    }
  };
}
