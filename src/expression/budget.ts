import { Optional } from '@marcbachmann/cel-js';
import { createBusyRefusal } from '../base/busy-refusal.js';
import type { Clock } from '../base/clock.js';
import { isBytes, isMap, isPlainObject, isSet } from '../base/data.js';
import { ClusterError } from '../base/errors.js';
import type { WallClock } from './api.js';

/** A clock without turns belongs to a caller that limits its own time. */
type BudgetClock = WallClock & Partial<Pick<Clock, 'afterTurn'>>;

/** The steps of one evaluation. A step is the work for one operator, or for `charactersPerStep` characters or bytes. */
const evaluationStepsMax = 100_000;

/** The steps that all rules of a tenant may take at once on a node, and in each second. */
const quotaStepsMax = 250_000;
const quotaStepsPerSecond = 1_000_000;

/** So one evaluation reads and makes at most 800 kB of texts and bytes. */
export const charactersPerStep = 8;

/** An error records its stack. */
export const errorSteps = 300;

const depthMax = 64;

/** Work that can wait begins only while the quota has this many steps. Events need more, so that they leave capacity for the work that they cause. */
const stepsToBegin = { event: 0.75 * quotaStepsMax, work: 0.5 * quotaStepsMax };

/** After this time, work that waits for the quota asks again. */
export const quotaRetryMs = 100;

/** The events behind a refused one are refused for this time too. Otherwise they would overtake it with the first steps that come back. */
const refusalMs = 50;

/**
 * Counts the work of the expressions of one tenant on one node. A limit for each evaluation would not be enough, because a tenant chooses
 * how many rules, steps and expressions an event meets. Evaluations do not overlap, so one object counts them all.
 */
export class Budget {
  static readonly #byClock = new WeakMap<WallClock, Map<string, Budget>>();
  readonly tenant: string;
  readonly #clock: BudgetClock;
  readonly #refusedAtMs = { event: -Infinity, work: -Infinity };
  #quota = quotaStepsMax;
  #filledAtMs = 0;
  #used = 0;
  /** The steps that have come back since `isLowFor` was first asked in this turn of the event loop. */
  #earnedInTurn: number | undefined;
  #refusal: ClusterError | undefined;
  /** Made once, because its stack would be most of the work of a refusal. */
  #busy: ClusterError | undefined;

  private constructor(clock: BudgetClock, tenant: string) {
    this.tenant = tenant;
    this.#clock = clock;
  }

  /** The budget of a tenant on the node that has this clock. A new version of a rule goes on with it. */
  static of(clock: BudgetClock, tenant: string): Budget {
    const budgets = this.#byClock.get(clock) ?? new Map<string, Budget>();
    const budget = budgets.get(tenant) ?? new Budget(clock, tenant);
    this.#byClock.set(clock, budgets.set(tenant, budget));
    return budget;
  }

  /** Why the evaluation has ended. The language can catch an error, so each later step throws it again. */
  get refusal(): ClusterError | undefined {
    return this.#refusal;
  }

  /** Begins an evaluation. */
  begin(): void {
    const nowMs = this.#clock.wallMs();
    const earned = (Math.max(0, nowMs - this.#filledAtMs) * quotaStepsPerSecond) / 1000;
    const left = this.#quota - this.#used;
    this.#quota = Math.min(quotaStepsMax, left + earned);
    if (this.#earnedInTurn !== undefined) this.#earnedInTurn += this.#quota - left;
    this.#filledAtMs = nowMs;
    this.#used = 0;
    this.#refusal = undefined;
  }

  /** Gives the whole quota back, for a caller whose clock is not the real one and that limits its own time. */
  refill(): void {
    this.#quota = quotaStepsMax;
    this.#used = 0;
    this.#earnedInTurn = undefined;
  }

  /** True if work that can wait should not begin now, because it might fail halfway. Not for use during an evaluation. */
  isLowFor(what: keyof typeof stepsToBegin): boolean {
    this.begin();
    if (this.#earnedInTurn === undefined && this.#clock.afterTurn !== undefined) {
      this.#earnedInTurn = 0;
      this.#clock.afterTurn(this.#endTurn);
    }
    // On a slow machine the steps come back as fast as they are used, and the turn would never end.
    return this.#quota - (this.#earnedInTurn ?? 0) < stepsToBegin[what];
  }

  readonly #endTurn = (): void => {
    this.#earnedInTurn = undefined;
  };

  /** Throws `overloaded` if the quota is low, so that the sender of an event retries. */
  checkCapacity(what: keyof typeof stepsToBegin): void {
    const nowMs = this.#clock.wallMs();
    if (Math.abs(nowMs - this.#refusedAtMs[what]) >= refusalMs) {
      if (!this.isLowFor(what)) return;
      this.#refusedAtMs[what] = nowMs;
    }
    this.#busy ??= createBusyRefusal();
    throw this.#busy;
  }

  /** Pays for work that is not done yet. Throws `too-large` above the limit of an evaluation, and `overloaded` above the quota. */
  spend(steps: number): void {
    const used = this.#used + steps;
    if (used > evaluationStepsMax) this.#refuse('too-large', tooManySteps);
    if (used > this.#quota) this.#refuse('overloaded', quotaIsUsed);
    if (this.#refusal !== undefined) throw this.#refusal;
    this.#used = used;
  }

  /** Pays from the quota for work outside of an evaluation. Throws `overloaded`, or `too-large` if the quota can never have so much. */
  take(steps: number): void {
    this.begin();
    if (steps > quotaStepsMax) {
      throw new ClusterError('too-large', `this needs ${steps} steps, and a tenant has ${quotaStepsMax} at once`);
    }
    if (steps > this.#quota) throw new ClusterError('overloaded', quotaIsUsed);
    this.#used = steps;
  }

  /** Pays for the size of a value. A part that it has twice counts twice, as it does when the value is compared or sent. */
  weigh(value: unknown, depth = 0): void {
    if (typeof value === 'string' || isBytes(value)) return this.spend(value.length / charactersPerStep);
    if (typeof value !== 'object' || value === null) return undefined;
    if (depth > depthMax) this.#refuse('too-large', `a value is nested deeper than ${depthMax}`);
    // It is slow to tell the class of an object that may come from another realm.
    if (!Array.isArray(value) && !isPlainObject(value) && !(value instanceof Optional)) this.spend(60);
    const parts = toParts(value);
    // To list the fields of a map is work that is done already, so it counts also if the next line throws.
    if (parts !== value) this.#used += parts.length * 2;
    this.spend(4 + parts.length);
    for (const part of parts) this.weigh(part, depth + 1);
    return undefined;
  }

  #refuse(code: 'too-large' | 'overloaded', why: string): void {
    this.#refusal ??= new ClusterError(code, why);
  }
}

const tooManySteps = `the expression needs more than ${evaluationStepsMax} steps, which is the limit for a tenant; use smaller values or fewer loops`;
const quotaIsUsed = `the rules of the tenant need more than ${quotaStepsMax} steps at once, or ${quotaStepsPerSecond} in a second`;

function toParts(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value;
  if (!isPlainObject(value)) return instanceToParts(value);
  const parts: unknown[] = [];
  for (const name of Object.keys(value)) parts.push(name, Reflect.get(value, name));
  return parts;
}

function instanceToParts(value: object): readonly unknown[] {
  if (value instanceof Optional) return value.hasValue() ? [value.value()] : [];
  // A date, a duration or an unsigned integer. This test is much faster than those below.
  if (value.valueOf() !== value) return [];
  if (isMap(value)) return [...value.keys(), ...value.values()];
  return isSet(value) ? [...value] : Object.values(value);
}
