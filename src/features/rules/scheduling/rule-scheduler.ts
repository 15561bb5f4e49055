import type { CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import { endTurnWith, type Sliced } from '../../../base/time/slices.js';
import type { KnownResults, Unfinished, WorkMeter } from '../../../expression/work-meter.js';
import { NodeTurn, turnSteps } from './node-turn.js';
import { packResult } from './pack-result.js';

// These values come from bbabce87a, which records no measurement for them.
/** The steps that each event has for itself. So a usual event never waits, however many arrive in one turn. */
const eventSteps = 5000;
/** The same for a repetition, which must get past the place of its pause even in a turn that is used up. */
const repetitionSteps = turnSteps / 4;

/** What a scheduler needs. */
export interface RuleSchedulerDeps {
  readonly clock: Clock;
  readonly cancel: CancelToken;
  /** No work of the rule pauses any more. */
  readonly resumed: () => void;
}

/** Work that evaluates its expressions before it has any effect, so that it can be repeated. */
export interface Repeatable<First, Second, Result> {
  /** What it costs besides its expressions. */
  readonly steps: number;
  readonly run: (first: First, second: Second) => Result | Promise<Result>;
}

/** An attempt that has used up its steps. */
class Paused {
  readonly unfinished: Unfinished | undefined;

  constructor(unfinished: Unfinished | undefined) {
    this.unfinished = unfinished;
  }
}

type Attempt<Result> = Result | Promise<Result> | Paused;

/**
 * Spreads the work of one rule of the operator over the turns of the event loop. Its expressions have no limit by default, so one `filter` over a
 * large value could otherwise stall the node. An event first uses its own `eventSteps`, and then the steps that all rules share in `NodeTurn`.
 *
 * The evaluator cannot be suspended, so a pause is made of an abort and a repetition:
 *
 * 1. Attempt: the work runs with the steps that are left. Nearly all work ends here, without a promise.
 * 2. Paused: an expression has run out of steps, and has aborted the work. That expression alone is evaluated again, one slice in each turn.
 * 3. Repetition: the work runs from its start, and gets the known result for that expression. It may pause at another one. Nothing happens twice,
 *    because `Repeatable` work evaluates before it has an effect.
 * 4. Finished: `isPausing` stays true until the end of the turn, because the next action of the same event may pause too.
 *
 * Work that cannot be repeated is only counted: a change of state (`open`, `close`), and a custom step (`runOnce`). Its callers yield between such
 * works. See docs/decisions/0079-long-expressions-pause.md.
 */
export class RuleScheduler {
  readonly turn: NodeTurn;
  /** That of the version which runs. */
  meter: WorkMeter;
  readonly #deps: RuleSchedulerDeps;
  #ownSteps = eventSteps;
  /** Works in the states 2 to 4. */
  #pausedCount = 0;
  /** Works in the states 2 and 3. */
  #unfinishedCount = 0;
  #sharedSteps = 0;

  constructor(deps: RuleSchedulerDeps, meter: WorkMeter) {
    this.#deps = deps;
    this.meter = meter;
    this.turn = NodeTurn.of(deps.clock);
  }

  /** Later events and outputs of the rule must wait, or they would overtake. */
  get isPausing(): boolean {
    return this.#pausedCount > 0;
  }

  /** All that the rule has used of the steps of turns. */
  get sharedSteps(): number {
    return this.#sharedSteps;
  }

  /** True if an event has ever needed more than its own steps. */
  get isHeavy(): boolean {
    return this.#sharedSteps > 0;
  }

  /** True for a heavy rule if this turn has had far more than its steps. */
  get mustYield(): boolean {
    return this.isHeavy && this.turn.isOverdue;
  }

  /** Grants the next event or output its own steps. */
  beginEvent(): void {
    this.#ownSteps = eventSteps;
  }

  /** Begins the work for one event or timer that changes a state, and so cannot be repeated. The caller MUST call `close`. */
  open(): void {
    this.beginEvent();
    this.meter.open();
  }

  close(): void {
    this.#spend(this.meter.close());
  }

  /** Returns the work, which gives a promise if it must pause. `meter` is that of its expressions. */
  makePausable<First, Second, Result>(
    meter: WorkMeter,
    work: Repeatable<First, Second, Result>,
  ): (first: First, second: Second) => Result | Promise<Result> {
    const attempt = (first: First, second: Second, known?: KnownResults): Attempt<Result> => {
      const steps = this.#ownSteps + this.turn.stepsLeft - work.steps;
      if (steps < 0) return new Paused(undefined);
      meter.openRepeatable(steps, known);
      try {
        const result = work.run(first, second);
        if (meter.unfinished === undefined) return result;
        // An async function has turned the end of its evaluation into a rejection. The repetition reports a real error again.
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
      // An event that has waited in an earlier step is past the gate, and would overtake.
      const result = this.#unfinishedCount > 0 ? new Paused(undefined) : attempt(first, second);
      return result instanceof Paused ? this.#resume(result, attempt.bind(undefined, first, second)) : result;
    };
  }

  /** Counts the work of a step of the program, whose expressions cannot pause. Use it inside `makePausable`. */
  runOnce<Result>(meter: WorkMeter, run: () => Result): Result {
    meter.open();
    try {
      return run();
    } finally {
      this.#spend(meter.close());
    }
  }

  #spend(steps: number): void {
    this.#ownSteps -= steps;
    if (this.#ownSteps >= 0) return;
    this.turn.spend(-this.#ownSteps);
    this.#sharedSteps -= this.#ownSteps;
    this.#ownSteps = 0;
  }

  #resume<Result>(paused: Paused, attempt: (known: KnownResults) => Attempt<Result>): Promise<Result> {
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
      const drop = this.turn.slices.add(this.#finish(paused, attempt, { resolve, reject, end }));
      const unlisten = cancel.listen(() => {
        drop();
        reject(toStopped());
        end();
      });
    });
  }

  *#finish<Result>(
    paused: Paused,
    attempt: (known: KnownResults) => Attempt<Result>,
    {
      resolve,
      reject,
      end,
    }: { resolve: (result: Result | Promise<Result>) => void; reject: (error: unknown) => void; end: () => void },
  ): Sliced<void> {
    const known = new Map<object, () => unknown>();
    try {
      let result: Attempt<Result> = paused;
      while (result instanceof Paused) {
        const { unfinished } = result;
        if (unfinished !== undefined) {
          known.set(unfinished.expression, yield* unfinished.finish(packResult));
          yield;
        }
        this.#ownSteps = repetitionSteps;
        result = attempt(known);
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
