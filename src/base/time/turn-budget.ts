import { after, type Clock } from '../clock.ts';
import { BoundedQueue } from '../collections/bounded-queue.ts';
import { endTurnWith } from './slices.ts';

interface QueuedTask {
  readonly cost: number;
  readonly begin: () => void;
}

interface TurnBudgetOptions {
  /** Called after each renewal of the budget, for a caller that has its own queue. */
  readonly onRenew?: () => void;
  /**
   * Settings for background work. The budget is then renewed by a timer, `pauseMs` after work had to wait, instead of
   * at the end of the turn. Long turns delay that timer, so to keep up, the new budget is `costPerMs` times the actual
   * wait, clamped between `costPerTurn` and `costMax`.
   */
  readonly background?: { readonly pauseMs: number; readonly costPerMs: number; readonly costMax: number };
}

const resolved = Promise.resolve();

/**
 * Keeps a burst of short tasks from blocking the event loop, by limiting their total cost per turn (one iteration of
 * the event loop). Tasks beyond the limit run in later turns, in order. The owner chooses the unit of cost, such as
 * bytes or deliveries. The queue is unbounded, so its callers must limit it.
 */
export class TurnBudget {
  readonly #clock: Clock;
  readonly #costPerTurn: number;
  readonly #options: TurnBudgetOptions;
  readonly #waiting = new BoundedQueue<QueuedTask>(Infinity);
  #waitingCost = 0;
  #remainingBudget: number;
  #isRenewalScheduled = false;

  constructor(clock: Clock, costPerTurn: number, options: TurnBudgetOptions = {}) {
    this.#clock = clock;
    this.#costPerTurn = costPerTurn;
    this.#options = options;
    this.#remainingBudget = costPerTurn;
  }

  get waitingCost(): number {
    return this.#waitingCost;
  }

  /** The budget remaining in this turn. Negative if it is overdrawn, but the next turn does not inherit the debt. */
  get left(): number {
    return this.#remainingBudget;
  }

  /** Returns true if work may run now, and counts its cost. Otherwise call `runLater`. */
  take(cost: number): boolean {
    if (this.#waiting.size > 0 || this.#remainingBudget <= 0) return false;
    this.spend(cost);
    return true;
  }

  /** Charges for work that is already done, or cannot wait. A negative cost is a refund. */
  spend(cost: number): void {
    this.#remainingBudget -= cost;
    if (this.#options.background === undefined) this.#scheduleRenewal();
  }

  /** Queues work that `take` has refused behind all earlier work, and returns a promise of its result. */
  runLater<Result>(cost: number, work: () => Result | Promise<Result>): Promise<Result> {
    // An async function starts synchronously, and turns a throw into a rejection.
    const run = async (): Promise<Result> => work();
    return new Promise((resolve) => this.#enqueue(cost, () => resolve(run())));
  }

  /** Resolves when work of this cost may run, in this turn or a later one. */
  awaitTurn(cost: number): Promise<void> {
    return this.take(cost) ? resolved : new Promise((resolve) => this.#enqueue(cost, resolve));
  }

  #enqueue(cost: number, begin: () => void): void {
    this.#waitingCost += cost;
    this.#waiting.push({ cost, begin });
    this.#scheduleRenewal();
  }

  #scheduleRenewal(): void {
    if (this.#isRenewalScheduled) return;
    this.#isRenewalScheduled = true;
    const { background } = this.#options;
    if (background === undefined) endTurnWith(this.#clock, this.#onTurnEnd);
    else this.#renewAfterPause(background);
  }

  #renewAfterPause({ pauseMs, costPerMs, costMax }: NonNullable<TurnBudgetOptions['background']>): void {
    const since = this.#clock.now();
    this.#clock.setTimer(after(since, pauseMs), () => {
      const accruedBudget = (this.#clock.now() - since) * costPerMs;
      this.#renew(Math.min(Math.max(accruedBudget, this.#costPerTurn), costMax));
    });
  }

  readonly #onTurnEnd = (): void => this.#renew(this.#costPerTurn);

  #renew(budget: number): void {
    this.#isRenewalScheduled = false;
    this.#remainingBudget = budget;
    while (this.#remainingBudget > 0) {
      const next = this.#waiting.shift();
      if (next === undefined) break;
      this.#waitingCost -= next.cost;
      this.spend(next.cost);
      next.begin();
    }
    if (this.#waiting.size > 0) this.#scheduleRenewal();
    this.#options.onRenew?.();
  }
}
