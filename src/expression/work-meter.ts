import { ClusterError } from '../base/errors.js';
import type { Sliced } from '../base/time/slices.js';

/** What an expression of the operator pays its work to. `work-costs.ts` has the prices. */
export interface StepCounter {
  /** Nobody needs the exact cost of work above this number of steps. It is finite, because shared parts count each time. */
  readonly capacity: number;
  /** Pays for work that cannot pause, before it is done. Throws if it must not be done now. */
  pay(steps: number): void;
}

/** Evaluates an expression again, in slices. Its result gives the value of the expression, or throws its error. */
export interface Unfinished {
  readonly expression: object;
  /** `prepare` gets the value first. */
  readonly finish: (prepare?: (value: unknown) => Sliced<void>) => Sliced<() => unknown>;
}

/** The results of `Unfinished`, by their expressions. */
export type KnownResults = ReadonlyMap<object, () => unknown>;

/** Without `expressionStepsMax`, more work than this without a pause gives a warning. */
export const warnedSteps = 2_000_000;

/** Ends an evaluation. It is made once, because an error records its stack. */
export const halt = new ClusterError('too-large', 'the expression goes on in slices');

/**
 * Counts the work of the expressions of one rule of the operator. Between `open` and `close` its evaluations share their steps. Otherwise each
 * has `stepsMax`. Nothing waits in between, so all runners of the rule can use one meter.
 */
export class WorkMeter implements StepCounter {
  /** The most work without a pause. */
  readonly stepsMax: number;
  /** True if more work fails. Otherwise it goes on, after a call of `warn`. */
  readonly isHard: boolean;
  /** The runner of the rule sets it. */
  warn: (() => void) | undefined = undefined;
  used = 0;
  /** The first evaluation that has used up the steps of `open`. */
  unfinished: Unfinished | undefined = undefined;
  known: KnownResults | undefined = undefined;
  #limit: number;
  #span: 'one' | 'shared' | 'repeatable' = 'one';

  constructor(stepsMax?: number) {
    this.stepsMax = stepsMax ?? warnedSteps;
    this.isHard = stepsMax !== undefined;
    this.#limit = this.stepsMax;
  }

  get capacity(): number {
    return Math.min(this.#limit - this.used, this.stepsMax);
  }

  /** The language can catch an error, so each later step throws again. */
  get isOver(): boolean {
    return this.used > this.#limit;
  }

  pay(steps: number): void {
    if ((this.used += steps) <= this.#limit) return;
    if (this.isHard || this.#span === 'repeatable') throw halt;
    this.#limit = Infinity;
    this.warn?.();
  }

  /** Begins work that cannot pause. */
  open(): void {
    this.#reset('shared', this.stepsMax);
  }

  /** Begins work that the caller can repeat when `unfinished` is done. It then passes the result in `known`. */
  openRepeatable(steps: number, known: KnownResults | undefined): void {
    this.#reset('repeatable', Math.min(steps, this.stepsMax));
    this.known = known;
  }

  /** Returns the steps that were done since `open`. Idempotent. */
  close(): number {
    const steps = this.#span === 'one' ? 0 : Math.min(this.used, this.#limit);
    this.#reset('one', this.stepsMax);
    return steps;
  }

  /** Begins an evaluation. */
  begin(): void {
    if (this.#span === 'one') this.#reset('one', this.stepsMax);
  }

  /** The error of an evaluation that has used up the steps. */
  toError(text: string, unfinished: Unfinished): ClusterError {
    if (this.#span !== 'repeatable') return toTooLarge(text, `more than ${this.stepsMax} steps without a pause`);
    this.unfinished ??= unfinished;
    return halt;
  }

  #reset(span: 'one' | 'shared' | 'repeatable', limit: number): void {
    this.#span = span;
    this.#limit = limit;
    this.used = 0;
    this.unfinished = undefined;
    this.known = undefined;
  }
}

/** The error of an expression that `needs` too much. */
export function toTooLarge(text: string, needs: string, limit: string = 'expressionStepsMax'): ClusterError {
  const advice = `use smaller values or fewer loops, or raise ${limit}`;
  return new ClusterError('too-large', `${text.slice(0, 80)}: the expression needs ${needs}; ${advice}`);
}
