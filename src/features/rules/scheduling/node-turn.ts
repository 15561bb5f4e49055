import type { Clock } from '../../../base/clock.ts';
import { perClock } from '../../../base/time/per-clock.ts';
import { endTurnWith, SliceQueue } from '../../../base/time/slices.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';

/** Expression steps that all rules of the operator may use in one turn of the event loop before their work pauses. */
export const turnSteps = 200_000;
/** Steps by which work that cannot pause may exceed the budget of a turn. */
const overdraftSteps = turnSteps;
/** Bytes of records that one turn decodes after a start or a change of rules. */
const loadBytesPerTurn = 512 * 1024;
/**
 * Bytes of records that one turn decodes for timers and outputs. The limit applies separately to newly due work and to
 * work left over from earlier turns.
 */
const dueBytesPerTurn = 256 * 1024;
/** Fixed cost of reading a key or a value, in equivalent bytes of record. */
export const keyCostBytes = 512;

/**
 * Decodes about `bytesMax` of records, and returns the bytes read. A result below `bytesMax` means that it is done. It
 * MUST NOT throw.
 */
type ReadRecords = (bytesMax: number) => number;

/**
 * Keeps rules from blocking the event loop, with budgets that all rules of a node share in one turn of that loop. A
 * limit per rule would be multiplied by the number of rules.
 *
 * The first budget is in *steps*, of which an expression needs about one per operator. It applies to the rules of the
 * cluster's operator, whereas each tenant has a budget of its own.
 * 1. While a turn has steps left, work runs synchronously.
 * 2. After that, work that can pause moves to `slices`, and event queues wait for a later turn (`scheduleQueue`). Work
 *    that cannot pause continues on an *overdraft*.
 * 3. Once the overdraft is used up too, expensive stateful rules also delay their timers, and refuse events whose
 *    sender will retry.
 *
 * The other budgets limit the bytes of records that all rules decode. A record is the stored state of one key, such as
 * a device. There are three: for loading keys, for timers and outputs that have just become due, and for those left
 * over from earlier turns. A due alarm thus waits neither for a rule that is loading, nor for a thousand windows that
 * closed earlier.
 */
export class NodeTurn {
  static readonly of: (clock: Clock) => NodeTurn = perClock((clock) => new NodeTurn(clock));
  /** The queue of paused work. Only one item at a time holds intermediate results in memory. */
  readonly slices: SliceQueue;
  /** Total size of the events in all queues of the operator's rules. */
  waitingBytes = 0;
  readonly #clock: Clock;
  readonly #steps: TurnBudget;
  readonly #loadBytes: TurnBudget;
  readonly #dueBytes: TurnBudget;
  readonly #leftOverBytes: TurnBudget;
  readonly #scheduledReads = new Set<ReadRecords>();
  /** The queues that wait for steps, in the order in which they will run. */
  readonly #queues = new Set<() => void>();
  #isScheduled = false;
  /** True if the queues skipped their last turn. */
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

  /**
   * True once the overdraft is used up too. Until then, work continues that cannot pause and that is costly to refuse
   * or delay.
   */
  get isOverdue(): boolean {
    return this.#steps.left <= -overdraftSteps;
  }

  spend(steps: number): void {
    this.#steps.spend(steps);
  }

  /** Calls `read` in later turns until it is done, to load keys and latest values. Idempotent until then. */
  scheduleLoad(read: ReadRecords): void {
    this.#readLater(this.#loadBytes, read);
  }

  /**
   * Like `scheduleLoad`, for timers and outputs, but the first call is synchronous. That call may be for 0 bytes,
   * because some of their work needs no record.
   */
  readDue(read: ReadRecords): void {
    const bytesMax = this.#scheduledReads.has(read) ? 0 : Math.max(0, this.#dueBytes.left);
    const bytes = read(bytesMax);
    if (bytes > 0) this.#dueBytes.spend(bytes);
    if (bytes >= bytesMax) this.#readLater(this.#leftOverBytes, read);
  }

  /** Runs a queue once in a later turn, after the queues that have waited longer. Idempotent until then. */
  scheduleQueue(runQueue: () => void): void {
    this.#queues.add(runQueue);
    this.#scheduleQueues();
  }

  #scheduleQueues(): void {
    if (this.#isScheduled || this.#queues.size === 0) return;
    this.#isScheduled = true;
    endTurnWith(this.#clock, () => this.#runQueues());
  }

  /**
   * The queues skip a turn that has no steps left. They never skip two in a row, because new events could otherwise use
   * up every turn and starve them.
   */
  #runQueues(): void {
    this.#hasSkipped = this.stepsLeft === 0 && !this.#hasSkipped;
    try {
      for (const runQueue of this.#hasSkipped ? [] : [...this.#queues]) {
        this.#queues.delete(runQueue);
        runQueue();
        if (this.stepsLeft === 0) break;
      }
    } finally {
      this.#isScheduled = false;
      this.#scheduleQueues();
    }
  }

  /**
   * Schedules a read, whose cost is known only afterwards. A read that uses up the budget is requeued behind those of
   * other rules.
   */
  #readLater(budget: TurnBudget, read: ReadRecords): void {
    if (this.#scheduledReads.has(read)) return;
    this.#scheduledReads.add(read);
    void budget.runLater(0, () => {
      budget.spend(read(budget.left));
      this.#scheduledReads.delete(read);
      if (budget.left <= 0) this.#readLater(budget, read);
    });
  }
}
