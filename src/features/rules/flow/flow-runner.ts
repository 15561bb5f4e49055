import { ClusterError, type ErrorCode, readField, withoutCode } from '../../../base/errors.ts';
import { isThenable } from '../../../base/thenable.ts';
import { type Retry, retryDelayMs } from '../../../base/time/backoff.ts';
import { findMissingField } from '../../../expression/missing-fields.ts';
import type { StepReport } from '../api/rule-services.ts';
import type { RuleContext, RuleMessage, RuleNode, RuleValue } from '../api.ts';
import { ActionRun, withItemIndex } from '../failures/action-run.ts';
import { findFlowFailures, type FlowFailures } from '../failures/flow-failures.ts';
import { type OutputPart, partOf } from '../outdated-messages.ts';
import { createRuleCounters } from '../rule-counters.ts';
import { AlarmMessages, findDelay } from '../steps/alarm-messages.ts';
import { NotifySteps } from '../steps/notify-steps.ts';
import { ignoreOutput, isFinal, wait, withRetry } from '../steps/step-parts.ts';
import { canCauseCommand, type FlowPlan, type StepPlan } from './flow-plan.ts';
import { withSpans } from './step-spans.ts';

/** Runs all actions of a rule. It never throws or rejects, and returns a promise only if a step waits. */
export type RunActions = (message: RuleMessage) => Promise<void> | undefined;

/** Called for each step that has failed after all retries, even if an `onFailure` path follows. */
export type OnFailure = (error: ClusterError, message: RuleMessage) => void;

/** Compiles the plan of a rule's actions into a function that runs them for one message. */
export function buildFlow(plan: FlowPlan, context: RuleContext, fail: OnFailure): RunActions {
  const notifySteps: NotifyRuns = new Map();
  const flow = findFlowFailures(context);
  flow?.prepare(plan);
  const builder = new FlowBuilder(context, fail, notifySteps);
  const onFailure = builder.list(plan.onFailure);
  const toAction = (step: StepPlan, run: Run): Run => {
    const withPath = withFailurePath(run, onFailure);
    const tracked = flow?.addAction(step, withPath);
    return tracked === undefined ? withPath : (message) => tracked(message)?.then(proceed) ?? 'next';
  };
  // A top-level `notify` step is also an action, which is added last and replaces it as the target of replays.
  const runs = plan.actions.map((step) => [step, builder.step(step)] as const);
  const delayedSteps = new Map(Array.from(notifySteps, ([path, step]) => [path, toAction(step.plan, step.run)]));
  const actions = runs.map(([step, run]) => toAction(step, run));
  const isOfCommands = plan.actions.map(canCauseCommand);
  const parts: Readonly<Record<OutputPart, Run>> = {
    all: inParallel(actions),
    commands: inParallel(actions.filter((_, at) => isOfCommands[at] === true)),
    others: inParallel(actions.filter((_, at) => isOfCommands[at] !== true)),
  };
  const results = plan.names.length === 0 ? undefined : Object.fromEntries(plan.names.map((name) => [name, null]));
  const hasAlarm = AlarmMessages.of(context) !== undefined;
  // The alarm message of a `notify` step can be delayed and passed in again later. It then resumes at that step, and
  // skips the others. A later version of the rule may have moved or removed the step, so it is found by its
  // fingerprints (`marks`). Returns `undefined` for any other message.
  const resume = (message: RuleMessage): StepOutcome | Promise<StepOutcome> | undefined => {
    const delay = findDelay(message);
    if (delay === undefined) return undefined;
    const path = delay.marks === undefined ? delay.step : NotifySteps.of(context)?.find(delay.marks)?.path;
    const step = delayedSteps.get(path ?? '');
    if (step !== undefined) return step({ ...message, id: delay.id });
    fail(
      new ClusterError('not-found', `a message is given up, because the rule no longer has its step ${delay.step}`),
      message,
    );
    return 'next';
  };
  return (message) => {
    const outcome =
      (hasAlarm ? resume(message) : undefined) ??
      parts[partOf(message)](results === undefined ? message : withVariables(message, results));
    return outcome instanceof Promise ? outcome.then(ignoreOutput) : undefined;
  };
}

/**
 * The outcome of a step. `next` continues with the following step. `stop` means that a filter has ended its enclosing
 * list.
 */
type StepOutcome = 'next' | 'stop' | Failure;

/** The value of the `error` variable in an `onFailure` path. */
interface Failure {
  readonly step: string;
  readonly code: ErrorCode;
  readonly message: string;
}

/** Runs a step or a list of steps. Never throws or rejects. */
type Run = (message: RuleMessage) => StepOutcome | Promise<StepOutcome>;

/** The `notify` steps by path, without their `if` conditions. Delayed messages resume there. */
type NotifyRuns = Map<string, { readonly plan: StepPlan; readonly run: Run }>;

const itemsMax = 10_000;

/**
 * Compiles step plans into `Run` closures. `buildFlow` uses it when a rule starts, and the closures then run for every
 * output of that rule.
 *
 * Each step is wrapped in layers. From the inside out they are: tracing span, retries, `if` and `else`, `onFailure` and
 * `optional`, `forEach`, and the check of the escalation level.
 *
 * Invariants:
 * - A `Run` never throws or rejects. A failure is passed to `#fail` where it occurs, and then propagates as a value.
 * - A `Run` returns a promise only if a step or an expression waits, so the common case stays synchronous.
 * - A failure ends the enclosing sequences, even after its `onFailure` path has run, unless the step is `optional`. A
 *   filter ends only its own list.
 */
class FlowBuilder {
  readonly #context: RuleContext;
  readonly #fail: OnFailure;
  readonly #flow: FlowFailures | undefined;
  readonly #notifySteps: NotifyRuns;

  constructor(context: RuleContext, fail: OnFailure, notifySteps: NotifyRuns) {
    this.#flow = findFlowFailures(context);
    this.#notifySteps = notifySteps;
    this.#context = context;
    this.#fail = fail;
  }

  list(steps: readonly StepPlan[] | undefined): Run | undefined {
    return steps === undefined ? undefined : inSequence(steps.map((step) => this.step(step)));
  }

  step(plan: StepPlan): Run {
    const onFailure = this.list(plan.onFailure);
    const withFailureHandling = (run: Run): Run => {
      const guarded = withFailurePath(run, onFailure);
      return plan.isOptional === true ? (message) => andThen(guarded(message), ignoreFailure) : guarded;
    };
    const work = this.#buildWork(plan, withFailureHandling);
    const run = this.#withItems(plan, withFailureHandling(this.#withCondition(plan, work)), withFailureHandling);
    const { escalation } = plan;
    return escalation === undefined ? run : (message) => (isEscalation(message, escalation) ? run(message) : 'next');
  }

  #buildWork(plan: StepPlan, withFailureHandling: (run: Run) => Run): Run {
    const { work, path, retry, select = this.#context.select } = plan;
    const context = { ...this.#context, select, step: path, stepName: plan.name, attempts: retry?.attempts };
    if ('steps' in work) {
      const inner = new FlowBuilder(context, this.#fail, this.#notifySteps);
      return (work.kind === 'steps' ? inSequence : inParallel)(work.steps.map((step) => inner.step(step)));
    }
    // The event has already been counted, so a filter between steps gets throwaway counters.
    if (work.kind === 'filter') return this.#toRun(plan, work.create({ ...context, counters: createRuleCounters() }));
    const node = withSpans(work.create(context), context, plan.name ?? path);
    const run = this.#toRun(plan, this.#withRetries(plan, node, retry));
    if (node.kind === 'notify') this.#notifySteps.set(path, { plan, run: withFailureHandling(run) });
    return run;
  }

  #toRun(plan: StepPlan, node: RuleNode): Run {
    const { services } = this.#context;
    const needsResult = plan.name !== undefined || plan.work.kind === 'filter';
    const run: Run = (message) => {
      try {
        if (needsResult || services?.onStep !== undefined) return this.#runForResult(plan, node, message);
        const running = node.handle(message, ignoreOutput);
        return isThenable(running) ? this.#await(plan, message, running, proceed) : 'next';
      } catch (error) {
        return this.#recordFailure(plan, message, error);
      }
    };
    // Only a step inside a list can be complete while its action is not.
    return this.#flow === undefined || !plan.path.includes('.') ? run : withProgress(plan, run);
  }

  #runForResult(plan: StepPlan, node: RuleNode, message: RuleMessage): StepOutcome | Promise<StepOutcome> {
    let output: RuleMessage | undefined;
    const finish = (): StepOutcome => {
      // In a dry run, `answers` holds simulated results of named steps.
      const result = this.#context.services?.answers?.get(plan.name ?? '') ?? output?.value ?? null;
      setResult(plan, message, result);
      const isStopped = output === undefined && plan.work.kind === 'filter';
      this.#report(
        plan,
        isStopped ? { outcome: 'skipped', why: 'the filter ends this list' } : { outcome: 'done', result },
      );
      return isStopped ? 'stop' : 'next';
    };
    const running = node.handle(message, (next) => void (output = next));
    return isThenable(running) ? this.#await(plan, message, running, finish) : finish();
  }

  #await(
    plan: StepPlan,
    message: RuleMessage,
    running: PromiseLike<unknown>,
    finish: () => StepOutcome,
  ): Promise<StepOutcome> {
    return Promise.resolve(running).then(finish, (error: unknown) => this.#recordFailure(plan, message, error));
  }

  #withRetries(plan: StepPlan, node: RuleNode, retry: Retry | undefined): RuleNode {
    if (retry === undefined) return this.#flow?.withRetries(plan, node) ?? node;
    const context = this.#context;
    const handle: RuleNode['handle'] = async (original, output) => {
      const id = original.id ?? context.services?.createId();
      const message = id === undefined ? original : { ...original, id };
      for (let retries = 0; retries < retry.attempts - 1; retries += 1) {
        try {
          // `withRetry` lets a `notify` step know that another attempt follows if this one fails.
          return await node.handle(node.kind === 'notify' ? withRetry(message) : message, output);
        } catch (thrown) {
          const error = ClusterError.from(thrown, 'unavailable');
          if (isFinal(error)) throw error;
          context.counters.retried += 1;
          this.#report(plan, { outcome: 'retried', why: error.message });
        }
        await wait(context, retryDelayMs(retry, retries));
      }
      return node.handle(message, output);
    };
    // Publishing fails only permanently and must stay synchronous, so it is not retried.
    return node.kind === 'publish' || node.kind === 'select' ? node : { kind: node.kind, handle };
  }

  #withCondition(plan: StepPlan, run: Run): Run {
    const { condition } = plan;
    if (condition === undefined) return run;
    const otherwise = this.list(plan.otherwise) ?? proceed;
    const choose: Continue<boolean> = (message, holds) => {
      if (holds) return run(message);
      this.#report(plan, conditionIsFalse);
      return otherwise(message);
    };
    return withValue(condition, choose, (message, error) => this.#recordFailure(plan, message, error));
  }

  /** Implements `forEach`. The result of such a step is the list of the results for its items. */
  #withItems(plan: StepPlan, run: Run, withFailureHandling: (run: Run) => Run): Run {
    const { items, name = '' } = plan;
    if (items === undefined) return run;
    const runEach: Continue<unknown> = (message, list) => {
      const messages = splitMessage(message, list);
      return andThen(inSequence(messages.map((one) => () => run(one)))(message), (outcome) => {
        setResult(
          plan,
          message,
          messages.map(({ variables }) => variables?.[name]),
        );
        return outcome;
      });
    };
    return withValue(items, runEach, (message, error) =>
      withFailureHandling(() => this.#recordFailure(plan, message, error))(withVariables(message, { item: null })),
    );
  }

  #recordFailure(plan: StepPlan, message: RuleMessage, thrown: unknown): Failure {
    const cause = ClusterError.from(thrown, 'handler-failed');
    const failure = { step: plan.name ?? plan.path, code: cause.code, message: withoutCode(cause.message) };
    const missing = findMissingField(cause);
    // A missing property takes the `onFailure` path, but does not count as a failure. In a rule with an alarm it does
    // count, because an alarm change must reach people.
    if (missing !== undefined && AlarmMessages.of(this.#context) === undefined) {
      this.#report(plan, { outcome: 'skipped', why: `${missing} is missing` });
      this.#count(cause, message);
      return failure;
    }
    const isNested = plan.path.includes('.');
    this.#report(plan, { outcome: 'failed', why: cause.message });
    const text = isNested ? `${failure.step}: ${failure.message}` : failure.message;
    this.#count(isNested || missing !== undefined ? new ClusterError(cause.code, text, { cause }) : cause, message);
    this.#flow?.failed(plan, message, cause);
    return failure;
  }

  #count(error: ClusterError, message: RuleMessage): void {
    if (ActionRun.find(message)?.isReplay === true) this.#flow?.reportReplayFailure(error);
    else this.#fail(error, message);
  }

  #report({ path }: StepPlan, what: Omit<StepReport, 'rule' | 'step'>): void {
    this.#context.services?.onStep?.({ rule: this.#context.rule, step: path, ...what });
  }
}

function isEscalation({ output }: RuleMessage, escalation: number): boolean {
  return readField(output, 'change') === 'escalated' && readField(output, 'escalation') === escalation;
}

const conditionIsFalse = { outcome: 'skipped', why: 'if is false' } as const;

type Continue<Value> = (message: RuleMessage, value: Value) => StepOutcome | Promise<StepOutcome>;

/**
 * Evaluates `valueOf` and passes the value to `use`. The value is a promise if the evaluation has paused. Errors of
 * both functions go to `fail`.
 */
function withValue<Value>(
  valueOf: RuleValue<Value | Promise<Value>>,
  use: Continue<Value>,
  fail: Continue<unknown>,
): Run {
  const useLater = (message: RuleMessage, value: Promise<Value>): Promise<StepOutcome> =>
    value.then((resolved) => use(message, resolved)).catch((error: unknown) => fail(message, error));
  return (message) => {
    try {
      const value = valueOf(message);
      return value instanceof Promise ? useLater(message, value) : use(message, value);
    } catch (error) {
      return fail(message, error);
    }
  };
}

/** Records that a step is complete, and skips it in the replay of a dead letter if it was complete before. */
function withProgress(plan: StepPlan, run: Run): Run {
  const record = (message: RuleMessage, outcome: StepOutcome): StepOutcome => {
    if (outcome === 'next') ActionRun.find(message)?.complete(plan, message);
    return outcome;
  };
  const recordLater = (message: RuleMessage, running: Promise<StepOutcome>): Promise<StepOutcome> =>
    running.then((outcome) => record(message, outcome));
  return (message) => {
    if (ActionRun.find(message)?.skips(plan, message) === true) return 'next';
    const outcome = run(message);
    return outcome instanceof Promise ? recordLater(message, outcome) : record(message, outcome);
  };
}

function inSequence(steps: readonly Run[]): Run {
  const resume = async (message: RuleMessage, running: Promise<StepOutcome>, next: number): Promise<StepOutcome> => {
    let outcome = await running;
    for (let index = next; outcome === 'next' && index < steps.length; index += 1) {
      outcome = await (steps[index] ?? proceed)(message);
    }
    return outcome === 'stop' ? 'next' : outcome;
  };
  return (message) => {
    let next = 0;
    for (const step of steps) {
      const outcome = step(message);
      next += 1;
      if (outcome instanceof Promise) return resume(message, outcome, next);
      if (outcome !== 'next') return outcome === 'stop' ? 'next' : outcome;
    }
    return 'next';
  };
}

/** Runs steps concurrently and waits for all of them. The outcome is the first failure in list order, if any. */
function inParallel(steps: readonly Run[]): Run {
  if (steps.length === 1) return inSequence(steps);
  return (message) => {
    let result: StepOutcome | Promise<StepOutcome> = 'next';
    for (const step of steps) {
      const outcome = step(message);
      // An object is a failure or a promise. The other outcomes do not affect the result.
      if (typeof outcome === 'object') result = joinOutcomes(result, outcome);
    }
    return result;
  };
}

function joinOutcomes(
  first: StepOutcome | Promise<StepOutcome>,
  second: StepOutcome | Promise<StepOutcome>,
): StepOutcome | Promise<StepOutcome> {
  return andThen(first, (left) =>
    andThen(second, (right) => [left, right].find((outcome) => typeof outcome === 'object') ?? 'next'),
  );
}

function withFailurePath(run: Run, path: Run | undefined): Run {
  if (path === undefined) return run;
  const follow = (
    message: RuleMessage,
    running: StepOutcome | Promise<StepOutcome>,
  ): StepOutcome | Promise<StepOutcome> =>
    andThen(running, (outcome) =>
      typeof outcome === 'object' ? andThen(path(withVariables(message, { error: outcome })), () => outcome) : outcome,
    );
  return (message) => {
    const outcome = run(message);
    return typeof outcome === 'object' ? follow(message, outcome) : outcome;
  };
}

function splitMessage(message: RuleMessage, items: unknown): RuleMessage[] {
  if (!Array.isArray(items)) throw new ClusterError('handler-failed', 'forEach needs a list');
  if (items.length > itemsMax) {
    throw new ClusterError('too-large', `forEach takes ${itemsMax} items, not ${items.length}`);
  }
  return items.map((item: unknown, index) => withVariables(withItemIndex(message, index), { item }));
}

function withVariables(message: RuleMessage, more: Readonly<Record<string, unknown>>): RuleMessage {
  return { ...message, variables: { ...message.variables, ...more } };
}

/**
 * Stores the result of a named step. Mutation is safe: in a rule with named steps, `buildFlow` gives each message its
 * own `variables` object.
 */
function setResult({ name }: StepPlan, { variables }: RuleMessage, result: unknown): void {
  if (name !== undefined && variables !== undefined) Reflect.set(variables, name, result);
}

function andThen(
  outcome: StepOutcome | Promise<StepOutcome>,
  decide: (outcome: StepOutcome) => StepOutcome | Promise<StepOutcome>,
): StepOutcome | Promise<StepOutcome> {
  return outcome instanceof Promise ? outcome.then(decide) : decide(outcome);
}

function proceed(): StepOutcome {
  return 'next';
}

function ignoreFailure(outcome: StepOutcome): StepOutcome {
  return outcome === 'stop' ? outcome : 'next';
}
