/**
 * Runs a parsed CEL expression for a message: builds its variables, converts its result, and formats its errors.
 * `ExpressionCompiler` chooses among the exported functions. Work is measured in abstract steps. A sliced evaluation is
 * a generator that pauses regularly, so that long work does not block the event loop.
 */
import { ClusterError } from '../base/errors.ts';
import type { Sliced } from '../base/time/slices.ts';
import { hasFields } from '../base/value-paths.ts';
import type { RuleMessage, RuleValue, WallClock } from './api.ts';
import { firstLine } from './environment.ts';
import { runtimeHint } from './expression-mistakes.ts';
import { toData, toReadable } from './plain-values.ts';
import { SlicedEvaluation, type SlicedExpression } from './sliced-evaluation.ts';
import { countParts, failureSteps } from './work-costs.ts';
import { type StepCounter, WorkMeter } from './work-meter.ts';

type Run = (context: Record<string, unknown>) => unknown;

/**
 * Returns a function that evaluates an expression for a message.
 *
 * cel-js cannot read some values, such as objects from another realm (`node:vm`). They are rare, so the message is only
 * searched for them after an error. If it has any, the evaluation is retried once with converted copies. The search
 * visits every value, so `payForSearch` is called first to charge for that work.
 */
export function runInCelJs(
  text: string,
  run: Run,
  clock: WallClock,
  payForSearch?: (message: RuleMessage) => void,
): RuleValue {
  const evaluate = (message: RuleMessage): unknown => toData(run(toContext(message, clock)));
  return (message) => {
    try {
      return evaluate(message);
    } catch (error) {
      payForSearch?.(message);
      const readable = toReadableMessage(message);
      if (readable === message) throw toFailure(text, error, message.value);
      try {
        return evaluate(readable);
      } catch (retryError) {
        throw toFailure(text, retryError);
      }
    }
  };
}

/**
 * Like `runInCelJs`, but limits the work with `meter`, to which `run` MUST charge its steps. It is for rules that
 * belong to no tenant. If the steps run out, and the rule's scheduler allows a second attempt, this happens:
 * 1. `meter.toError` stores the callback `finish`, and the function throws.
 * 2. The scheduler runs `finish`, which evaluates the expression again in slices.
 * 3. The scheduler handles the same message again, with the result in `meter.finishedResults`. The function returns
 *    that result without evaluating anything.
 */
export function runCounted(expression: SlicedExpression, run: Run, clock: WallClock, meter: WorkMeter): RuleValue {
  const { text } = expression;
  const evaluate = runInCelJs(
    text,
    (context) => payForResult(run(context), meter),
    clock,
    (message) => meter.pay(countSearch(message, meter.capacity)),
  );
  return (message) => {
    const cachedResult = meter.finishedResults?.get(expression);
    if (cachedResult !== undefined) return cachedResult();
    meter.begin();
    try {
      return evaluate(message);
    } catch (error) {
      if (!meter.isOver) throw error;
      throw meter.toError(text, {
        expression,
        finish: () => finishInSlices(expression, message, clock),
      });
    }
  };
}

/** Computes the same result as `runInCelJs`, in time slices and without limits. */
export function runWithPauses(
  expression: Omit<SlicedExpression, 'meter'>,
  message: RuleMessage,
  clock: WallClock,
): Sliced<unknown> {
  const sliced = { ...expression, meter: new WorkMeter(), isUnlimited: true };
  return runInSlices(sliced, new SlicedEvaluation(sliced, Infinity), message, clock);
}

/** Evaluates in slices. The resulting function returns the value or throws the error. */
function* finishInSlices(expression: SlicedExpression, message: RuleMessage, clock: WallClock): Sliced<() => unknown> {
  const evaluation = new SlicedEvaluation(expression);
  try {
    const value = yield* runInSlices(expression, evaluation, message, clock);
    return () => value;
  } catch (error) {
    return () => {
      throw evaluation.refusal ?? error;
    };
  }
}

/** The counterpart of `runInCelJs` for a sliced evaluation. */
function* runInSlices(
  { text, isUnlimited = false }: SlicedExpression,
  evaluation: SlicedEvaluation,
  message: RuleMessage,
  clock: WallClock,
): Sliced<unknown> {
  function* evaluate(one: RuleMessage): Sliced<unknown> {
    const result = yield* evaluation.run(toContext(one, clock));
    yield;
    payForResult(result, evaluation);
    yield;
    return toData(result);
  }
  try {
    return yield* evaluate(message);
  } catch (error) {
    yield;
    // Search for unreadable values and retry, as `runInCelJs` does. There is no retry if the evaluation has failed at
    // a limit, or if the search itself needs more steps than are allowed without a pause.
    const maySearch =
      evaluation.refusal === undefined &&
      (isUnlimited || countSearch(message, evaluation.capacity) <= evaluation.capacity);
    yield;
    const readable = maySearch ? toReadableMessage(message) : message;
    if (readable === message) throw toFailure(text, error, message.value);
    yield;
    try {
      return yield* evaluate(readable);
    } catch (retryError) {
      throw toFailure(text, retryError);
    }
  }
}

function payForResult(result: unknown, counter: StepCounter): unknown {
  counter.pay(countParts(result, counter.capacity));
  return result;
}

/** Returns the steps of the search for unreadable values. `facts` has the attributes of the message's device. */
function countSearch({ value, variables, facts }: RuleMessage, stepsMax: number): number {
  return failureSteps + countParts(facts === undefined ? [value, variables] : [value, variables, facts], stepsMax);
}

/** Applies `toReadable` to the values of a message. Returns the same message if cel-js can read all of them. */
function toReadableMessage(message: RuleMessage): RuleMessage {
  const value = toReadable(message.value);
  const variables = Object.entries(message.variables ?? {}).map(([name, one]) => [name, toReadable(one)] as const);
  const isSame = value === message.value && variables.every(([name, one]) => one === message.variables?.[name]);
  const attributes = toReadable(message.facts);
  if (isSame && attributes === message.facts) return message;
  return {
    ...message,
    value,
    variables: Object.fromEntries(variables),
    facts: hasFields(attributes) ? attributes : undefined,
  };
}

function toContext(message: RuleMessage, clock: WallClock): Record<string, unknown> {
  const { value, topic, headers, source, captures } = message;
  return { ...captures, ...message.facts, ...message.variables, value, topic, headers, source, nowMs: clock.wallMs() };
}

function toFailure(text: string, cause: unknown, value?: unknown): ClusterError {
  const why = firstLine(cause);
  // If `runtimeHint` gets a value that is bytes, it suggests `json(value)` or `string(value)`. That would not help an
  // author who has already written this, so the value is only passed if `value` occurs without a `)` after it.
  return new ClusterError(
    'handler-failed',
    `${text}: ${why}${runtimeHint(why, /\bvalue\b(?!\))/.test(text) ? value : undefined)}`,
    { cause },
  );
}
