/**
 * Keeps an expensive rule from blocking the event loop. Work is measured in *steps*, the cost unit of the expression
 * evaluator, which a `WorkMeter` counts. A *turn* is one iteration of the event loop. The scheduler is used for the
 * rules of the *operator*, that is, rules that belong to no tenant. A tenant's rule is limited by its quota instead.
 */
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { endTurnWith, type Sliced } from '../../../base/time/slices.ts';
import type { FinishedResults, UnfinishedEvaluation, WorkMeter } from '../../../expression/work-meter.ts';
import { NodeTurn, turnSteps } from './node-turn.ts';

/**
 * Steps that each event may use without drawing on the shared budget. A typical event therefore never waits, however
 * many arrive in one turn.
 */
const eventSteps = 5000;
/**
 * Steps that a repetition may use without drawing on the shared budget. It must get past the point where it paused,
 * even in an exhausted turn.
 */
const stepsPerRepetition = turnSteps / 4;

export interface RuleSchedulerDeps {
  readonly clock: Clock;
  readonly cancel: CancelToken;
  /** Called when the rule has no more paused work. */
  readonly resumed: () => void;
}

/**
 * Work that evaluates its expressions before it has any side effect, so that it can be repeated. `First` and `Second`
 * are the types of its two arguments, such as a message and the callback for its result.
 */
export interface Repeatable<First, Second, Result> {
  /** Fixed cost of the work besides its expressions. */
  readonly steps: number;
  readonly run: (first: First, second: Second) => Result | Promise<Result>;
}

/**
 * The result of an attempt that ran out of steps. `unfinished` is the expression that was aborted, or `undefined` if
 * the work has not started.
 */
class Paused {
  readonly unfinished: UnfinishedEvaluation | undefined;

  constructor(unfinished: UnfinishedEvaluation | undefined) {
    this.unfinished = unfinished;
  }
}

type Attempt<Result> = Result | Promise<Result> | Paused;

/**
 * Spreads the work of one of the operator's rules over turns of the event loop. Its expressions have no limit by
 * default, so one `filter` over a large value could otherwise stall the node. An event first uses its own `eventSteps`,
 * and then the steps that all rules share in `NodeTurn`.
 *
 * The evaluator cannot be suspended, so a pause is implemented by aborting and repeating the work:
 *
 * 1. Attempt: the work runs with the remaining steps. Nearly all work completes here, without a promise.
 * 2. Paused: an expression ran out of steps and aborted the work. That expression alone is evaluated again, one slice
 *    per turn.
 * 3. Repetition: the work restarts, with the cached result for that expression. It may pause at another one. No side
 *    effect happens twice, because `Repeatable` work evaluates its expressions first.
 * 4. Finished: `isPausing` stays true until the end of the turn, because the next action of the same event may pause
 *    too.
 *
 * Work that cannot be repeated is only metered: a state change (`open`, `close`) and a custom step (`runOnce`). Callers
 * yield between such units of work. See docs/decisions/0079-long-expressions-pause.md.
 */
export class RuleScheduler {
  readonly turn: NodeTurn;
  /** The meter of the running version of the rule. */
  meter: WorkMeter;
  readonly #deps: RuleSchedulerDeps;
  /** Steps that the current event has left before it draws on the shared budget. */
  #eventStepsLeft = eventSteps;
  /** Number of work items in states 2 to 4. */
  #pausedCount = 0;
  /** Number of work items in states 2 and 3. */
  #unfinishedCount = 0;
  #sharedSteps = 0;

  constructor(deps: RuleSchedulerDeps, meter: WorkMeter) {
    this.#deps = deps;
    this.meter = meter;
    this.turn = NodeTurn.of(deps.clock);
  }

  /** True while work is paused. Later events and outputs of the rule must wait, or they would overtake it. */
  get isPausing(): boolean {
    return this.#pausedCount > 0;
  }

  /** Total steps that the rule has drawn from the shared budget. */
  get sharedSteps(): number {
    return this.#sharedSteps;
  }

  /** True if an event has ever needed more than its own steps. */
  get isHeavy(): boolean {
    return this.#sharedSteps > 0;
  }

  /**
   * True if the rule must postpone further work: it `isHeavy`, and this turn has used up both its budget and the extra
   * steps that are allowed for work that cannot pause.
   */
  get mustYield(): boolean {
    return this.isHeavy && this.turn.isOverdue;
  }

  /** Grants the next event or output its own steps. */
  beginEvent(): void {
    this.#eventStepsLeft = eventSteps;
  }

  /**
   * Starts metering the work for one event or timer that changes state, and so cannot be repeated. The caller MUST call
   * `close`.
   */
  open(): void {
    this.beginEvent();
    this.meter.openShared();
  }

  close(): void {
    this.#spend(this.meter.close());
  }

  /** Wraps `work` in a function that returns a promise if the work must pause. `meter` meters its expressions. */
  makePausable<First, Second, Result>(
    meter: WorkMeter,
    work: Repeatable<First, Second, Result>,
  ): (first: First, second: Second) => Result | Promise<Result> {
    const attempt = (first: First, second: Second, cachedResults?: FinishedResults): Attempt<Result> => {
      const steps = this.#eventStepsLeft + this.turn.stepsLeft - work.steps;
      if (steps < 0) return new Paused(undefined);
      meter.openRepeatable(steps, cachedResults);
      try {
        const result = work.run(first, second);
        if (meter.unfinished === undefined) return result;
        // An async function has turned the abort into a rejection, which is ignored. A real error recurs in the
        // repetition.
        if (result instanceof Promise) void Promise.allSettled([result]);
        return new Paused(meter.unfinished);
      } catch (error) {
        if (meter.unfinished === undefined) throw error;
        return new Paused(meter.unfinished);
      } finally {
        this.#spend(work.steps + meter.close());
      }
    };
    return (first, second) => {
      // Queue behind unfinished work. An event that waited in an earlier step is already past the `EventGate`, and
      // would overtake it.
      const result = this.#unfinishedCount > 0 ? new Paused(undefined) : attempt(first, second);
      return result instanceof Paused ? this.#resume(result, attempt.bind(undefined, first, second)) : result;
    };
  }

  /** Meters a custom step, whose expressions cannot pause. Use it inside `makePausable`. */
  runOnce<Result>(meter: WorkMeter, run: () => Result): Result {
    meter.openShared();
    try {
      return run();
    } finally {
      this.#spend(meter.close());
    }
  }

  #spend(steps: number): void {
    this.#eventStepsLeft -= steps;
    if (this.#eventStepsLeft >= 0) return;
    this.turn.spend(-this.#eventStepsLeft);
    this.#sharedSteps -= this.#eventStepsLeft;
    this.#eventStepsLeft = 0;
  }

  #resume<Result>(paused: Paused, attempt: (known: FinishedResults) => Attempt<Result>): Promise<Result> {
    const { clock, cancel, resumed } = this.#deps;
    if (cancel.cancelled) return Promise.reject(toStopped());
    this.#pausedCount += 1;
    this.#unfinishedCount += 1;
    return new Promise((resolve, reject) => {
      const end = (): void => {
        unlisten();
        this.#unfinishedCount -= 1;
        // The next step follows in a microtask, and may pause again. No later event may run in between.
        endTurnWith(clock, () => ((this.#pausedCount -= 1) === 0 ? resumed() : undefined));
      };
      const drop = this.turn.slices.add(this.#repeatUntilDone(paused, attempt, { resolve, reject, end }));
      const unlisten = cancel.listen(() => {
        drop();
        reject(toStopped());
        end();
      });
    });
  }

  *#repeatUntilDone<Result>(
    paused: Paused,
    attempt: (known: FinishedResults) => Attempt<Result>,
    {
      resolve,
      reject,
      end,
    }: { resolve: (result: Result | Promise<Result>) => void; reject: (error: unknown) => void; end: () => void },
  ): Sliced<void> {
    const cachedResults = new Map<object, () => unknown>();
    try {
      let result: Attempt<Result> = paused;
      while (result instanceof Paused) {
        const { unfinished } = result;
        if (unfinished !== undefined) {
          cachedResults.set(unfinished.expression, yield* unfinished.finish());
          yield;
        }
        this.#eventStepsLeft = stepsPerRepetition;
        result = attempt(cachedResults);
      }
      resolve(result);
    } catch (error) {
      reject(error);
    }
    end();
  }
}

function toStopped(): ClusterError {
  return new ClusterError('cancelled', 'the rule stopped while its work paused');
}
