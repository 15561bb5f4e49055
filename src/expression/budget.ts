import { Optional } from '@marcbachmann/cel-js';
import { createBusyRefusal } from '../base/busy-refusal.ts';
import type { Clock } from '../base/clock.ts';
import { isBytes, isMap, isPlainObject, isSet } from '../base/data.ts';
import { ClusterError } from '../base/errors.ts';
import type { WallClock } from './api.ts';

/**
 * `afterTurn` runs a callback after the current event loop turn. A clock without it belongs to a caller that limits its
 * own running time.
 */
type BudgetClock = WallClock & Partial<Pick<Clock, 'afterTurn'>>;

/**
 * Maximum steps of one evaluation. A step is the unit in which the CPU time of a tenant's rule expressions is measured:
 * the work for one operator, or for `charactersPerStep` characters or bytes.
 */
const evaluationStepsMax = 100_000;

/** Burst size of the quota that all rules of a tenant share on a node. It refills at `quotaStepsPerSecond`. */
const quotaStepsMax = 250_000;
const quotaStepsPerSecond = 1_000_000;

/**
 * Characters or bytes that cost one step. One evaluation can therefore read and create at most 800 kB of strings and
 * bytes.
 */
export const charactersPerStep = 8;

/** Cost of creating an error, which captures a stack trace. */
export const errorSteps = 300;

const depthMax = 64;

/**
 * Steps that must remain in the quota before a rule starts something that could also wait. `event` is accepting a new
 * event. `work` is what a rule does later because of its events, such as running timers and sending outputs. The
 * threshold for events is higher, so that a flood of events cannot starve that work.
 */
const quotaNeededToStart = { event: 0.75 * quotaStepsMax, work: 0.5 * quotaStepsMax };

/** Retry interval for work that is waiting for the quota. */
export const quotaRetryMs = 100;

/**
 * After `checkCapacity` has rejected an event, it rejects all events for this long. The sender retries the rejected
 * event, and without this period its later events would be accepted first as soon as the quota starts to refill.
 */
const rejectionPeriodMs = 50;

/**
 * Keeps the rule expressions of one tenant from monopolising the CPU of a node. A tenant is a customer who shares the
 * cluster, and work is measured in abstract steps, which the instrumented evaluator charges with `spend` and
 * `spendForSize`.
 *
 * There is a limit per evaluation, and a token bucket (the quota) across evaluations. The first limit alone would not
 * be enough, because a tenant chooses how many rules and expressions an event passes through. Evaluations never
 * overlap, so one object counts them all.
 */
export class Budget {
  static readonly #byClock = new WeakMap<WallClock, Map<string, Budget>>();
  readonly tenant: string;
  readonly #clock: BudgetClock;
  readonly #rejectedAtMs = { event: -Infinity, work: -Infinity };
  /** Steps in the bucket at the last `begin`. `#stepsSinceBegin` is deducted at the next one. */
  #quota = quotaStepsMax;
  #filledAtMs = 0;
  /** Steps spent since the last `begin`. */
  #stepsSinceBegin = 0;
  /** Steps refilled since the first call of `isLowFor` in this event loop turn. Undefined before that call. */
  #refilledInTurn: number | undefined;
  #abortError: ClusterError | undefined;
  /** Cached error of `checkCapacity`, because capturing its stack would be most of the cost of a rejection. */
  #busyError: ClusterError | undefined;

  private constructor(clock: BudgetClock, tenant: string) {
    this.tenant = tenant;
    this.#clock = clock;
  }

  /**
   * Returns the budget of a tenant on the node that has this clock. A new version of a rule keeps using the same
   * budget.
   */
  static of(clock: BudgetClock, tenant: string): Budget {
    const budgets = this.#byClock.get(clock) ?? new Map<string, Budget>();
    const budget = budgets.get(tenant) ?? new Budget(clock, tenant);
    this.#byClock.set(clock, budgets.set(tenant, budget));
    return budget;
  }

  /**
   * The error that aborted the current evaluation. The expression language can catch errors, so every later step throws
   * it again.
   */
  get refusal(): ClusterError | undefined {
    return this.#abortError;
  }

  /** Starts an evaluation: deducts the previous one from the quota, and refills the quota for the elapsed time. */
  begin(): void {
    const nowMs = this.#clock.wallMs();
    const refill = (Math.max(0, nowMs - this.#filledAtMs) * quotaStepsPerSecond) / 1000;
    const remaining = this.#quota - this.#stepsSinceBegin;
    this.#quota = Math.min(quotaStepsMax, remaining + refill);
    if (this.#refilledInTurn !== undefined) this.#refilledInTurn += this.#quota - remaining;
    this.#filledAtMs = nowMs;
    this.#stepsSinceBegin = 0;
    this.#abortError = undefined;
  }

  /** Refills the quota completely, for a caller that uses a simulated clock and limits its own running time. */
  refill(): void {
    this.#quota = quotaStepsMax;
    this.#stepsSinceBegin = 0;
    this.#refilledInTurn = undefined;
  }

  /**
   * True if deferrable work should not start now, because it might fail halfway. Must not be called during an
   * evaluation.
   */
  isLowFor(workKind: keyof typeof quotaNeededToStart): boolean {
    this.begin();
    if (this.#refilledInTurn === undefined && this.#clock.afterTurn !== undefined) {
      this.#refilledInTurn = 0;
      this.#clock.afterTurn(this.#endTurn);
    }
    // Callers keep working until this returns true. On a slow machine, steps are refilled as fast as they are spent, so
    // such a loop would block the event loop forever. Steps that were refilled in this turn are therefore ignored.
    return this.#quota - (this.#refilledInTurn ?? 0) < quotaNeededToStart[workKind];
  }

  readonly #endTurn = (): void => {
    this.#refilledInTurn = undefined;
  };

  /** Throws `overloaded` if the quota is low, so that the sender of an event retries. */
  checkCapacity(workKind: keyof typeof quotaNeededToStart): void {
    const nowMs = this.#clock.wallMs();
    // Within `rejectionPeriodMs` of a rejection, reject again without a check. The wall clock may jump back, hence the
    // absolute value.
    if (Math.abs(nowMs - this.#rejectedAtMs[workKind]) >= rejectionPeriodMs) {
      if (!this.isLowFor(workKind)) return;
      this.#rejectedAtMs[workKind] = nowMs;
    }
    this.#busyError ??= createBusyRefusal();
    throw this.#busyError;
  }

  /**
   * Charges steps before the work is done. Throws `too-large` above the limit of an evaluation, and `overloaded` above
   * the quota.
   */
  spend(steps: number): void {
    const used = this.#stepsSinceBegin + steps;
    if (used > evaluationStepsMax) this.#abortEvaluation('too-large', tooManyStepsMessage);
    if (used > this.#quota) this.#abortEvaluation('overloaded', quotaExhaustedMessage);
    if (this.#abortError !== undefined) throw this.#abortError;
    this.#stepsSinceBegin = used;
  }

  /**
   * Charges the quota for work outside an evaluation. Throws `overloaded`, or `too-large` if the steps exceed the burst
   * size.
   */
  spendOutsideEvaluation(steps: number): void {
    this.begin();
    if (steps > quotaStepsMax) {
      throw new ClusterError('too-large', `this needs ${steps} steps, and a tenant has ${quotaStepsMax} at once`);
    }
    if (steps > this.#quota) throw new ClusterError('overloaded', quotaExhaustedMessage);
    this.#stepsSinceBegin = steps;
  }

  /**
   * Charges for the size of a value. A part that occurs twice counts twice, as it does when the value is compared or
   * sent.
   */
  spendForSize(value: unknown, depth = 0): void {
    if (typeof value === 'string' || isBytes(value)) return this.spend(value.length / charactersPerStep);
    if (typeof value !== 'object' || value === null) return undefined;
    if (depth > depthMax) this.#abortEvaluation('too-large', `a value is nested deeper than ${depthMax}`);
    // Any other object costs extra, because it may come from another realm (`node:vm`), and the checks that recognise a
    // `Map` or `Set` from there are slow.
    if (!Array.isArray(value) && !isPlainObject(value) && !(value instanceof Optional)) this.spend(60);
    const parts = toParts(value);
    // For anything but an array, `toParts` has already done the work of listing the keys and values. That is added
    // directly, so that it counts even if `spend` below throws.
    if (parts !== value) this.#stepsSinceBegin += parts.length * 2;
    this.spend(4 + parts.length);
    for (const part of parts) this.spendForSize(part, depth + 1);
    return undefined;
  }

  #abortEvaluation(code: 'too-large' | 'overloaded', why: string): void {
    this.#abortError ??= new ClusterError(code, why);
  }
}

const tooManyStepsMessage = `the expression needs more than ${evaluationStepsMax} steps, which is the limit for a tenant; use smaller values or fewer loops`;
const quotaExhaustedMessage = `the rules of the tenant need more than ${quotaStepsMax} steps at once, or ${quotaStepsPerSecond} in a second`;

/** Lists what a container holds: the items of a list, or the keys and values of an object or map. */
function toParts(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value;
  if (!isPlainObject(value)) return instanceToParts(value);
  const parts: unknown[] = [];
  for (const name of Object.keys(value)) parts.push(name, Reflect.get(value, name));
  return parts;
}

function instanceToParts(value: object): readonly unknown[] {
  if (value instanceof Optional) return value.hasValue() ? [value.value()] : [];
  // Only a date, a duration or an unsigned integer has a primitive value, and these have no parts. This test is much
  // faster than those below.
  if (value.valueOf() !== value) return [];
  if (isMap(value)) return [...value.keys(), ...value.values()];
  return isSet(value) ? [...value] : Object.values(value);
}
