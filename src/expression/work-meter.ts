import { ClusterError } from '../base/errors.ts';
import type { Sliced } from '../base/time/slices.ts';

/** Counts the work of a CEL expression in abstract steps, whose costs are in `work-costs.ts`. */
export interface StepCounter {
  /**
   * The number of steps at which a function that estimates a cost may stop counting, because the cost is then too high
   * anyway. It is always finite: a value that refers to the same object many times counts it each time, so an
   * unbounded count could itself block the event loop.
   */
  readonly capacity: number;
  /** Charges for work that cannot pause, before the work is done. Throws if it must not be done now. */
  pay(steps: number): void;
}

/** An evaluation that ran out of steps, and can be run again in slices. */
export interface UnfinishedEvaluation {
  /** Identifies the expression. It is the key of the result in `FinishedResults`. */
  readonly expression: object;
  /** Evaluates the expression again in slices. The resulting function returns the value or throws the error. */
  readonly finish: () => Sliced<() => unknown>;
}

/** Results of `UnfinishedEvaluation.finish`, by expression. */
export type FinishedResults = ReadonlyMap<object, () => unknown>;

/** The default of `expressionStepsMax`. It keeps a turn of the event loop below 100 ms. */
const defaultStepsMax = 2_000_000;

/** Thrown to interrupt an evaluation. It is created once, because capturing a stack is slow. */
export const halt = new ClusterError('too-large', 'the expression goes on in slices');

/**
 * Keeps the expressions of one rule from blocking the event loop, by counting their steps. It is for rules that belong
 * to no tenant. An evaluation that is too long can be finished in slices, that is, with pauses for other work.
 *
 * A *span* is the work to which one limit applies. There are three kinds:
 * - `one` (the default): a single evaluation, which may use `stepsMax`.
 * - `shared`, from `openShared` to `close`: all evaluations together may use `stepsMax`.
 * - `repeatable`, from `openRepeatable` to `close`: work that the rule scheduler can start again, such as handling one
 *   message. All evaluations share the given steps. The one that runs out throws `halt`. The scheduler finishes that
 *   evaluation in slices, and then repeats the work, which finds the result in `finishedResults`.
 *
 * A span is synchronous, so spans never overlap, and all code that runs the rule can use the same meter.
 */
export class WorkMeter implements StepCounter {
  /** Maximum number of steps without a pause. */
  readonly stepsMax: number;
  /** Steps used in the current span. */
  usedSteps = 0;
  /** The first evaluation that ran out of steps since `openRepeatable`. */
  unfinished: UnfinishedEvaluation | undefined = undefined;
  /** Results from earlier attempts at the repeatable work. Their expressions are not evaluated again. */
  finishedResults: FinishedResults | undefined = undefined;
  /** Steps allowed in the current span. */
  #limit: number;
  #spanKind: 'one' | 'shared' | 'repeatable' = 'one';

  constructor(stepsMax: number = defaultStepsMax) {
    this.stepsMax = stepsMax;
    this.#limit = this.stepsMax;
  }

  get capacity(): number {
    return this.#limit - this.usedSteps;
  }

  /** True once the limit is exceeded. CEL can catch an error, so every later step throws again. */
  get isOver(): boolean {
    return this.usedSteps > this.#limit;
  }

  pay(steps: number): void {
    if ((this.usedSteps += steps) > this.#limit) throw halt;
  }

  /** Begins a `shared` span, for work that can neither pause nor be repeated. */
  openShared(): void {
    this.#reset('shared', this.stepsMax);
  }

  /**
   * Begins work that can be interrupted and repeated. If an evaluation runs out of steps, the caller finishes
   * `unfinished` in slices, and passes its result as the second argument of the next attempt.
   */
  openRepeatable(steps: number, finishedResults: FinishedResults | undefined): void {
    this.#reset('repeatable', Math.min(steps, this.stepsMax));
    this.finishedResults = finishedResults;
  }

  /** Ends the span, and returns the steps used since `openShared`. Idempotent. */
  close(): number {
    const steps = this.#spanKind === 'one' ? 0 : Math.min(this.usedSteps, this.#limit);
    this.#reset('one', this.stepsMax);
    return steps;
  }

  /** Begins an evaluation. */
  begin(): void {
    if (this.#spanKind === 'one') this.#reset('one', this.stepsMax);
  }

  /**
   * Returns the error for an evaluation that ran out of steps. In repeatable work, it records `unfinished` and returns
   * `halt`.
   */
  toError(text: string, unfinished: UnfinishedEvaluation): ClusterError {
    if (this.#spanKind !== 'repeatable') return toTooLarge(text, `more than ${this.stepsMax} steps without a pause`);
    this.unfinished ??= unfinished;
    return halt;
  }

  #reset(span: 'one' | 'shared' | 'repeatable', limit: number): void {
    this.#spanKind = span;
    this.#limit = limit;
    this.usedSteps = 0;
    this.unfinished = undefined;
    this.finishedResults = undefined;
  }
}

/** Creates the error for an expression that exceeds a limit. `needs` describes the amount. */
export function toTooLarge(text: string, needs: string, limit: string = 'expressionStepsMax'): ClusterError {
  const advice = `use smaller values or fewer loops, or raise ${limit}`;
  return new ClusterError('too-large', `${text.slice(0, 80)}: the expression needs ${needs}; ${advice}`);
}
