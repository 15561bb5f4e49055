import { ClusterError } from '../../../base/errors.ts';
import type { Budget } from '../../../expression/budget.ts';
import { SharedTables } from './shared-tables.ts';
import { Suspension } from './suspension.ts';

/**
 * The parts of `ruleBytesMax`, each with its fraction and its name in error messages. They have separate limits, so
 * that a flood of events cannot take the memory that alarms need.
 */
const parts = {
  keys: [1 / 2, 'keys, windows and latest values'],
  events: [1 / 8, 'events that wait'],
  outputs: [1 / 8, 'outputs that wait for their actions'],
  steps: [1 / 8, 'steps that wait'],
  ids: [1 / 16, 'ids of acknowledged events'],
  repeats: [1 / 16, 'keys of every'],
} as const;

/** Approximate memory that a waiting action with a small event retains. */
const actionBytes = 2000;

/** A category of memory that the rules of a tenant use. */
export type MemoryPart = keyof typeof parts;

/** Tracks the memory usage of one `MemoryPart`. */
export class MemoryAccount {
  readonly part: MemoryPart;
  bytes: number = 0;
  /** Number of items that were refused or evicted because the account was full. */
  overCount: number = 0;
  readonly #quota: TenantQuota;
  /** The cached refusal error for the current limit. Capturing a stack trace would be most of the cost of a refusal. */
  #refusal: { readonly bytesMax: number; readonly error: ClusterError } | undefined;

  constructor(quota: TenantQuota, part: MemoryPart) {
    this.#quota = quota;
    this.part = part;
  }

  get bytesMax(): number {
    return Math.floor(this.#quota.findBytesMax() * parts[this.part][0]);
  }

  get fill(): number {
    return this.bytes / this.bytesMax;
  }

  hasCapacity(bytes: number): boolean {
    return this.bytes + bytes <= this.bytesMax;
  }

  /** Counts a refusal, and returns its error, which all refusals share. */
  refuse(): ClusterError {
    this.overCount += 1;
    const { bytesMax } = this;
    if (this.#refusal?.bytesMax !== bytesMax) {
      const text = `the rules of the tenant have used their ${bytesMax} bytes for ${parts[this.part][1]}; see its ruleMax`;
      this.#refusal = { bytesMax, error: new ClusterError('overloaded', text) };
    }
    return this.#refusal.error;
  }
}

/**
 * The memory quota of all rules of one tenant on one node, which keeps that tenant from exhausting the heap that it
 * shares with others. The tenant's `ruleMax` is divided into accounts, and the code that holds memory adds its bytes to
 * the matching one. Their CPU quota is `budget`. See docs/decisions/0071-share-of-rules.md.
 */
export class TenantQuota {
  static readonly #byBudget = new WeakMap<Budget, TenantQuota>();
  readonly budget: Budget;
  readonly suspension: Suspension = new Suspension();
  readonly keys: MemoryAccount = new MemoryAccount(this, 'keys');
  readonly events: MemoryAccount = new MemoryAccount(this, 'events');
  readonly outputs: MemoryAccount = new MemoryAccount(this, 'outputs');
  readonly steps: MemoryAccount = new MemoryAccount(this, 'steps');
  readonly ids: MemoryAccount = new MemoryAccount(this, 'ids');
  readonly repeats: MemoryAccount = new MemoryAccount(this, 'repeats');
  /** Per-key timestamps of the steps with `every`. */
  readonly repeatTables: SharedTables<number> = new SharedTables(this.repeats, 1);
  /** Event ids of stateless rules. They may use half of `ids`; the other half is for stateful rules. */
  readonly idTables: SharedTables<Promise<void> | undefined> = new SharedTables(this.ids, 0.5);
  /** Heap used by keys that stay decoded until their next write. */
  decodedBytes: number = 0;
  /** Returns the total limit in bytes. The node sets this function before a rule runs. */
  findBytesMax: () => number = () => Infinity;

  private constructor(budget: Budget) {
    this.budget = budget;
  }

  /** Returns the quota of the tenant that has this budget, and creates it on first use. */
  static of(budget: Budget): TenantQuota {
    const quota = this.#byBudget.get(budget) ?? new TenantQuota(budget);
    this.#byBudget.set(budget, quota);
    return quota;
  }

  get accounts(): readonly MemoryAccount[] {
    return [this.keys, this.events, this.outputs, this.steps, this.ids, this.repeats];
  }

  /**
   * True if a rule with `runningCount` running actions should not start another. Its own actions count twice, so that a
   * stuck rule leaves capacity to the others.
   */
  hasBusySteps(runningCount: number): boolean {
    return runningCount > 0 && this.steps.bytes + runningCount * actionBytes >= this.steps.bytesMax / 2;
  }
}
