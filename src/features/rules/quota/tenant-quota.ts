import { ClusterError } from '../../../base/errors.js';
import type { Budget } from '../../../expression/budget.js';
import { SharedTables } from './shared-tables.js';
import { Suspension } from './suspension.js';

/** The parts of `ruleBytesMax`, with their names for people. Each has its own capacity, so a flood of events cannot take that of an alarm. */
const parts = {
  keys: [1 / 2, 'keys, windows and latest values'],
  events: [1 / 8, 'events that wait'],
  outputs: [1 / 8, 'outputs that wait for their actions'],
  steps: [1 / 8, 'steps that wait'],
  ids: [1 / 16, 'ids of acknowledged events'],
  repeats: [1 / 16, 'keys of every'],
} as const;

/** About what an action with a small event holds while it waits. */
const actionBytes = 2000;

/** What the rules of a tenant use memory for. */
export type MemoryPart = keyof typeof parts;

/** The bytes of one part. */
export class MemoryAccount {
  readonly part: MemoryPart;
  bytes: number = 0;
  /** What was refused or forgotten for lack of capacity. */
  overCount: number = 0;
  readonly #quota: TenantQuota;
  /** Made once for each limit, because its stack would be most of the work of a refusal. */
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

/** The memory of all rules of one tenant on one node, beside their steps. See docs/decisions/0071-share-of-rules.md. */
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
  /** The times of steps with `every`. */
  readonly repeatTables: SharedTables<number> = new SharedTables(this.repeats, 1);
  /** The ids of rules without state. The other half of that part is for the rules with state. */
  readonly idTables: SharedTables<Promise<void> | undefined> = new SharedTables(this.ids, 0.5);
  /** The heap of keys that are decoded until their next write. */
  decodedBytes: number = 0;
  /** The node sets it before a rule runs. */
  findBytesMax: () => number = () => Infinity;

  private constructor(budget: Budget) {
    this.budget = budget;
  }

  /** The quota of the tenant that has this budget. */
  static of(budget: Budget): TenantQuota {
    const quota = this.#byBudget.get(budget) ?? new TenantQuota(budget);
    this.#byBudget.set(budget, quota);
    return quota;
  }

  get accounts(): readonly MemoryAccount[] {
    return [this.keys, this.events, this.outputs, this.steps, this.ids, this.repeats];
  }

  /** True if a rule with this number of running actions should begin no further one. Those actions count twice, so that a stuck rule leaves capacity to others. */
  hasBusySteps(runningCount: number): boolean {
    return runningCount > 0 && this.steps.bytes + runningCount * actionBytes >= this.steps.bytesMax / 2;
  }
}
