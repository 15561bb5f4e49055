import type { Clock } from '../../../base/clock.js';
import { perClock } from '../../../base/time/per-clock.js';
import { endTurnWith, SliceQueue } from '../../../base/time/slices.js';
import { TurnBudget } from '../../../base/time/turn-budget.js';

// Each value names the commit that chose it. None of those records a measurement for the value.
/** The steps that the rules of the operator may take together in one turn of the event loop, before their work pauses (bbabce87a). */
export const turnSteps = 200_000;
/** Work that cannot pause may overdraw a turn by this much (bbabce87a). */
const overdraftSteps = turnSteps;
/** The records that one turn decodes after a start or a change of rules (75b91e064). */
const loadBytesPerTurn = 512 * 1024;
/** The same for timers and outputs: once for those that have just become due, and once for those that are left over (667110f51). */
const dueBytesPerTurn = 256 * 1024;
/** Reading a key or a value takes as long as this many further bytes of its record (667110f51). */
export const keyCostBytes = 512;

/** Decodes records of about this size, and returns the bytes that it has read. Fewer than `bytesMax` mean that it is done. It MUST NOT throw. */
type ReadRecords = (bytesMax: number) => number;

/**
 * What all rules of a node may do together in one turn of the event loop. A limit for each rule would be multiplied by their number.
 *
 * - Steps of expressions, for the operator's rules; each tenant has its own budget. While a turn has steps left, work runs at once. Then work that
 *   can pause moves to `slices`, and queues wait in `plan`. Once the turn `isOverdue`, rules with long work also delay their timers, and refuse
 *   acknowledged events for their state.
 * - Bytes of records to decode, for all rules. They have three budgets, so that an alarm which is due waits neither for a rule that loads its keys,
 *   nor for a thousand windows that have ended before.
 */
export class NodeTurn {
  static readonly of: (clock: Clock) => NodeTurn = perClock((clock) => new NodeTurn(clock));
  /** Work that has paused. Only one has unfinished results in memory. */
  readonly slices: SliceQueue;
  /** Of the events that wait in all queues of the operator's rules. */
  waitingBytes = 0;
  readonly #clock: Clock;
  readonly #steps: TurnBudget;
  readonly #loadBytes: TurnBudget;
  readonly #dueBytes: TurnBudget;
  readonly #leftOverBytes: TurnBudget;
  readonly #plannedReads = new Set<ReadRecords>();
  /** In the order in which they get steps. */
  readonly #queues = new Set<() => void>();
  #isPlanned = false;
  #hasSkipped = false;

  private constructor(clock: Clock) {
    this.#clock = clock;
    this.slices = new SliceQueue(clock);
    this.#steps = new TurnBudget(clock, turnSteps);
    this.#loadBytes = new TurnBudget(clock, loadBytesPerTurn);
    this.#dueBytes = new TurnBudget(clock, dueBytesPerTurn);
    this.#leftOverBytes = new TurnBudget(clock, dueBytesPerTurn);
  }

  get stepsLeft(): number {
    return Math.max(0, this.#steps.left);
  }

  /** Work that cannot pause, and whose refusal or delay has a price, goes on until this is true. */
  get isOverdue(): boolean {
    return this.#steps.left <= -overdraftSteps;
  }

  spend(steps: number): void {
    this.#steps.spend(steps);
  }

  /** Reads keys and latest values in later turns, until `read` is done. Idempotent until then. */
  load(read: ReadRecords): void {
    this.#readLater(this.#loadBytes, read);
  }

  /** The same for timers and outputs, with a first call now. That call may be for 0 bytes, since not all of their work needs a record. */
  readDue(read: ReadRecords): void {
    const bytesMax = this.#plannedReads.has(read) ? 0 : Math.max(0, this.#dueBytes.left);
    const bytes = read(bytesMax);
    if (bytes > 0) this.#dueBytes.spend(bytes);
    if (bytes >= bytesMax) this.#readLater(this.#leftOverBytes, read);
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

  /** Queues skip a turn that has no steps left, but never two in a row, because new events may use up every turn. */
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

  /** The cost is known only afterwards. A read that uses up the turn goes behind those of the other rules. */
  #readLater(budget: TurnBudget, read: ReadRecords): void {
    if (this.#plannedReads.has(read)) return;
    this.#plannedReads.add(read);
    void budget.runLater(0, () => {
      budget.spend(read(budget.left));
      this.#plannedReads.delete(read);
      if (budget.left <= 0) this.#readLater(budget, read);
    });
  }
}
