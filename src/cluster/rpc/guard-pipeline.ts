import type { Observer, OperatorFunction, Subscriber, TeardownLogic } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { readField } from '../../base/errors.ts';
import { captureContextRunner, emitIn, type EnterContext, setsOwnContext } from './emit-in.ts';
import { mayAccumulate } from './may-accumulate.ts';

/** The context operations that a guarded pipeline needs, for one `observe` call. */
export interface PipelineContexts {
  /** Enters the empty context, which belongs to no request. */
  readonly enterEmptyContext: EnterContext;
  /**
   * Creates a check that returns true if a value may be processed in the context in which it arrives, and false if that
   * context may belong to another request. Call it in the context of the subscriber that will use the check.
   */
  createCheck(): (value: unknown) => boolean;
}

/** The operator object that RxJS passes to `lift`. */
interface Operator {
  call(subscriber: Subscriber<unknown>, source: Observable<unknown>): TeardownLogic;
}

/** The source behind each Observable that `guardPipeline` has returned. */
const sources = new WeakMap<Observable<unknown>, Observable<unknown>>();

/**
 * Propagates request contexts through an RxJS pipeline, for the Observables of `bus.observe`. A request context carries
 * strings such as a user id (`meta`), which are sent with each call or event that is made in it. `source` emits each
 * value in the context of that value's request.
 *
 * An operator that queues or combines values would break this. For example, `concatMap` starts Bob's queued event when
 * the work for Alice's event completes, and so in Alice's context. The calls for Bob would then carry Alice's user id.
 *
 * The result is therefore guarded: it overrides `pipe` and `lift`, so that an `OperatorGuard` wraps each operator. A
 * value keeps its context where it is certain which input caused it, and otherwise gets the empty context, which
 * belongs to no request.
 *
 * `isInsidePipe` is true if the result is passed to an operator function. Such a function may subscribe with a plain
 * observer and queue the values itself, so direct subscribers then get the empty context.
 */
export function guardPipeline<T>(
  source: Observable<T>,
  contexts: PipelineContexts,
  isInsidePipe = false,
): Observable<T> {
  const contextless = new Observable<T>((subscriber) =>
    source.subscribe(emitIn(subscriber, contexts.enterEmptyContext)),
  );
  const directSource = isInsidePipe ? contextless : source;
  const guarded = new Observable<T>();
  sources.set(guarded, source);
  return Object.assign(guarded, {
    // A Subject, or the subscriber of a function such as `merge`, leads to unguarded operators, so it gets the empty
    // context.
    subscribe: (...input: [Partial<Observer<T>>?]) =>
      (isSubscriber(input[0]) ? contextless : directSource).subscribe(...input),
    forEach: (next: (value: T) => void) => directSource.forEach(next),
    lift(this: Observable<unknown>, operator: Operator): Observable<unknown> {
      // The RxJS operator `multicast` copies `lift` to an Observable of its own, which is then `this`. A following
      // `refCount` works only with that very Observable as its source, so it is applied without a guard.
      if (this !== guarded) return new Observable((subscriber) => operator.call(subscriber, this));
      const stage: Stage = { source, operator, contexts, currentInput: undefined };
      const withGuardedOperator = new Observable((subscriber) => new OperatorGuard(stage, subscriber).start());
      return guardPipeline(withGuardedOperator, contexts, isInsidePipe);
    },
    pipe(...operators: readonly OperatorFunction<unknown, unknown>[]): Observable<unknown> {
      if (operators.length === 0) return guarded;
      // Apply the operators with `isInsidePipe` set, then restore the caller's setting on the final Observable.
      let result: Observable<unknown> = guardPipeline(source, contexts, true);
      for (const operator of operators) result = operator(result);
      const finalSource = sources.get(result);
      return finalSource === undefined ? result : guardPipeline(finalSource, contexts, isInsidePipe);
    },
  });
}

/** One operator of a pipeline. */
interface Stage {
  readonly source: Observable<unknown>;
  readonly operator: Operator;
  readonly contexts: PipelineContexts;
  /**
   * True if the operator may mix earlier values into its output, like `scan`, and so always runs in the empty context.
   * Determined at its first subscription.
   */
  accumulates?: boolean;
  /**
   * The input value that the operator is handling now. All subscriptions see it, because `share` passes the input of
   * one on to the others.
   */
  currentInput: { readonly value: unknown; readonly enter: EnterContext } | undefined;
}

/** A value of the source or of an inner Observable, while the operator handles it. */
interface Cause {
  readonly enter: EnterContext;
  /** True once the value has led to an output or an inner subscription. */
  hasEffect: boolean;
}

/**
 * Chooses the async contexts for one subscription of one operator. RxJS does not reveal which operator it is, so this
 * class intercepts its input, its output and its inner subscriptions, and infers the behaviour.
 *
 * - An output that is identical to the current input gets that input's context.
 * - Any other output gets the context of its `Cause`: the value being handled, or the one that started the inner
 *   Observable.
 * - Once the operator may be holding a value (`#mayHoldValue`), causes are no longer reliable, and such outputs get the
 *   empty context.
 *
 * Invariant: `#mayHoldValue` and `#feedsSubjects` only change from false to true. In an uncertain case a context is
 * dropped rather than guessed.
 */
class OperatorGuard {
  readonly #stage: Stage;
  readonly #enterEmptyContext: EnterContext;
  /** Returns true if a value may be processed in the current context. */
  readonly #fitsCurrentContext: (value: unknown) => boolean;
  readonly #destination: Subscriber<unknown>;
  readonly #output: Subscriber<unknown>;
  /** Whether each subscriber of the operator listens to the source or to an inner Observable. */
  readonly #roles = new WeakMap<object, 'source' | 'inner'>();
  /** The value that the operator is handling synchronously now, if any. */
  #cause: Cause | undefined;
  /**
   * Context for inner subscriptions that no value has caused. During `start` it is the subscriber's, in which
   * `mergeWith` must subscribe to its other sources. Afterwards it is the empty context.
   */
  #enterFallbackContext = captureContextRunner();
  /**
   * True once the operator may be holding a value of another request: one that caused no output, or one from a second
   * source.
   */
  #mayHoldValue = false;
  /**
   * True if the operator feeds Subjects, as `groupBy`, `window` and `connect` do. Their unguarded operators run while
   * it handles an input, so inputs get the empty context.
   */
  #feedsSubjects = false;

  constructor(stage: Stage, destination: Subscriber<unknown>) {
    this.#stage = stage;
    this.#enterEmptyContext = stage.contexts.enterEmptyContext;
    this.#fitsCurrentContext = stage.contexts.createCheck();
    this.#destination = destination;
    this.#output = emitIn(destination, this.#enterEmptyContext, (value) => this.#emit(value));
  }

  start(): void {
    const { source, operator } = this.#stage;
    const output = this.#output;
    const add = output.add.bind(output);
    // Each subscriber that an operator creates adds itself to the output as a teardown, so intercepting `add` finds
    // them all.
    output.add = (teardown) => {
      if (isSubscriber(teardown) && !this.#roles.has(teardown)) {
        this.#stage.accumulates ??= mayAccumulate(teardown);
        this.#guardInner(teardown);
      }
      add(teardown);
    };
    this.#roles.set(output, 'source');
    const enterSubscriber = this.#enterFallbackContext;
    const input = new Observable((subscriber) => {
      // Among the RxJS operators, only `groupBy` sets `shouldUnsubscribe` on its subscriber. Waiting until it emits its
      // first group would be too late, because it is then already handling a value. An input subscriber that is unknown
      // here was not created on the operator's output, and is assumed to lead to a Subject too.
      const isGrouping = readField(subscriber, 'shouldUnsubscribe') !== undefined;
      if (isGrouping || !this.#roles.has(subscriber)) this.#feedsSubjects = true;
      this.#roles.set(subscriber, 'source');
      const sourceSubscriber = emitIn(subscriber, this.#enterEmptyContext, (value) =>
        this.#receive(
          subscriber,
          value,
          this.#stage.accumulates !== true && this.#fitsCurrentContext(value)
            ? captureContextRunner()
            : this.#enterEmptyContext,
        ),
      );
      this.#roles.set(sourceSubscriber, 'source');
      // Restore the subscriber's context, because `retry` resubscribes from the context of an error.
      enterSubscriber(() => source.subscribe(sourceSubscriber));
    });
    add(operator.call(output, input));
    this.#enterFallbackContext = this.#enterEmptyContext;
  }

  #receive(subscriber: Subscriber<unknown>, value: unknown, enter: EnterContext): void {
    const outer = this.#stage.currentInput;
    this.#stage.currentInput = { value, enter };
    try {
      this.#runAsCause(this.#feedsSubjects ? this.#enterEmptyContext : enter, () => subscriber.next(value));
    } finally {
      this.#stage.currentInput = outer;
    }
  }

  /**
   * Lets the operator handle one value. If that leads to no output and no inner subscription, the operator may have
   * stored the value.
   */
  #runAsCause(enter: EnterContext, work: () => void): void {
    const outer = this.#cause;
    const cause: Cause = { enter, hasEffect: false };
    this.#cause = cause;
    try {
      enter(work);
    } finally {
      this.#cause = outer;
      if (!cause.hasEffect) this.#mayHoldValue = true;
    }
  }

  /**
   * Intercepts a subscription to an inner Observable. Its completion, error and unsubscription also run in a chosen
   * context: the completion may start the next queued value, and a value of another request may trigger the
   * unsubscription.
   */
  #guardInner(inner: Subscriber<unknown>): void {
    this.#roles.set(inner, 'inner');
    const innerCause = this.#cause;
    if (innerCause !== undefined) innerCause.hasEffect = true;
    // The second condition is true once `start` has returned. Subscriptions made during `start` are not guarded: they
    // may lead to the source, whose values have their own contexts.
    if (innerCause !== undefined || this.#enterFallbackContext === this.#enterEmptyContext) {
      guardUpstream(inner, this.#stage.contexts);
    }
    const chooseContext = (): EnterContext => {
      if (innerCause === undefined) return this.#enterFallbackContext;
      return this.#mayHoldValue ? this.#enterEmptyContext : innerCause.enter;
    };
    const next = inner.next.bind(inner);
    inner.next = (value) => {
      if (this.#roles.get(inner) === 'source' || inner.closed) {
        next(value);
        return;
      }
      // A value from a second source, as in `withLatestFrom`, may be combined with later inputs.
      if (innerCause === undefined) this.#mayHoldValue = true;
      this.#runAsCause(chooseContext(), () => next(value));
    };
    for (const name of ['error', 'complete', 'unsubscribe'] as const) {
      const end: (error?: unknown) => void = inner[name].bind(inner);
      inner[name] = (error?: unknown) => chooseContext()(() => end(error));
    }
  }

  #emit(value: unknown): void {
    const [cause, { currentInput }] = [this.#cause, this.#stage];
    if (cause !== undefined) cause.hasEffect = true;
    const enterCause = this.#mayHoldValue ? undefined : cause?.enter;
    const enter = currentInput !== undefined && Object.is(currentInput.value, value) ? currentInput.enter : enterCause;
    // An operator that emits an Observable without a known cause, such as `windowTime`, will push later inputs into it.
    if (enter === undefined && isObservable(value)) this.#feedsSubjects = true;
    const emitDownstream = (): void => this.#destination.next(value);
    if (enter === undefined) this.#enterEmptyContext(emitDownstream);
    else enter(() => (this.#fitsCurrentContext(value) ? emitDownstream() : this.#enterEmptyContext(emitDownstream)));
  }
}

const guardedSubscribers = new WeakSet<object>();

/**
 * Guards the operators of an inner Observable. A source that several events share, such as a pending `shareReplay`,
 * notifies all its subscribers in the context of one request. Guarded subscribers that belong to other requests then
 * run in the empty context instead.
 *
 * `downstream` is the most downstream subscriber. In RxJS each subscriber registers with the next one downstream
 * through `add`, so intercepting `add` finds the whole chain.
 */
export function guardUpstream(downstream: Subscriber<unknown>, contexts: PipelineContexts): void {
  guardedSubscribers.add(downstream);
  // A subscriber from `emitIn` chooses its contexts itself, so the chain upstream of it needs no guard. But it
  // registers during its constructor, before `emitIn` has marked it, so it can reach this function looking like an
  // ordinary subscriber. `add` therefore checks again, and stops if the mark has appeared since. If the mark was there
  // from the start, the caller has passed that subscriber on purpose, and its chain is guarded.
  const didSetOwnContext = setsOwnContext(downstream);
  const add = downstream.add.bind(downstream);
  downstream.add = (teardown) => {
    if (isSubscriber(teardown) && (didSetOwnContext || !setsOwnContext(downstream))) {
      guardSubscriber(teardown, contexts);
    }
    add(teardown);
  };
}

function guardSubscriber(subscriber: Subscriber<unknown>, contexts: PipelineContexts): void {
  // A Subject can be a teardown too, and has no `add`.
  if (guardedSubscribers.has(subscriber) || setsOwnContext(subscriber) || readField(subscriber, 'add') === undefined) {
    return;
  }
  guardUpstream(subscriber, contexts);
  const fitsCurrentContext = contexts.createCheck();
  for (const name of ['next', 'error', 'complete'] as const) {
    const notify: (value?: unknown) => void = subscriber[name].bind(subscriber);
    subscriber[name] = (value?: unknown) =>
      setsOwnContext(subscriber) || fitsCurrentContext(value)
        ? notify(value)
        : contexts.enterEmptyContext(() => notify(value));
  }
}

/** Avoids `instanceof`, because a bundle may have its own copy of RxJS. */
function isSubscriber(value: unknown): value is Subscriber<unknown> {
  return typeof readField(value, 'next') === 'function' && typeof readField(value, 'unsubscribe') === 'function';
}
