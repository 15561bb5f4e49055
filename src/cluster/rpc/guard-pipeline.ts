import type { Observer, OperatorFunction, Subscriber, TeardownLogic } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { readField } from '../../base/errors.js';
import { captureEntry, emitIn, type EnterContext, isEmitter } from './emit-in.js';
import { mayAccumulate } from './may-accumulate.js';

/** What the operators behind one `observe` need of their node. */
export interface PipelineContexts {
  /** Enters the context of no user. */
  readonly leave: EnterContext;
  /** Called in the context of a subscriber. The result says whether a value that arrives in the current context may stay in it. */
  createCheck(): (value: unknown) => boolean;
}

/** What RxJS gives to `lift`. */
interface Operator {
  call(subscriber: Subscriber<unknown>, source: Observable<unknown>): TeardownLogic;
}

/** The source behind each guarded Observable. */
const sources = new WeakMap<Observable<unknown>, Observable<unknown>>();

/**
 * `source` emits each value in its own context. The result keeps that true through the operators that are piped onto it, and uses no
 * context where it cannot be sure. `isOperand` says that an operator gets the result, so even a plain observer may lead to a queue.
 */
export function guardPipeline<T>(source: Observable<T>, contexts: PipelineContexts, isOperand = false): Observable<T> {
  const blind = new Observable<T>((subscriber) => source.subscribe(emitIn(subscriber, contexts.leave)));
  const plain = isOperand ? blind : source;
  const guarded = new Observable<T>();
  sources.set(guarded, source);
  return Object.assign(guarded, {
    // A Subject, or the subscriber of a function such as `merge`, leads to operators that nobody watches.
    subscribe: (...input: [Partial<Observer<T>>?]) => (isSubscriber(input[0]) ? blind : plain).subscribe(...input),
    forEach: (next: (value: T) => void) => plain.forEach(next),
    lift(this: Observable<unknown>, operator: Operator): Observable<unknown> {
      // `multicast` copies this method, and `refCount` needs that very Observable as its source.
      if (this !== guarded) return new Observable((subscriber) => operator.call(subscriber, this));
      const stage: Stage = { source, operator, contexts, arriving: undefined };
      const watched = new Observable((subscriber) => new OperatorWatch(stage, subscriber).start());
      return guardPipeline(watched, contexts, isOperand);
    },
    pipe(...operators: readonly OperatorFunction<unknown, unknown>[]): Observable<unknown> {
      if (operators.length === 0) return guarded;
      let result: Observable<unknown> = guardPipeline(source, contexts, true);
      for (const operator of operators) result = operator(result);
      const last = sources.get(result);
      return last === undefined ? result : guardPipeline(last, contexts, isOperand);
    },
  });
}

/** One operator of a pipeline. */
interface Stage {
  readonly source: Observable<unknown>;
  readonly operator: Operator;
  readonly contexts: PipelineContexts;
  /** It gets no context, because anything that it touches may contain earlier values. Known from its first subscription. */
  accumulates?: boolean;
  /** The value that it is being given now. All subscriptions see it, because `share` passes the input of one on to the others. */
  arriving: { readonly value: unknown; readonly enter: EnterContext } | undefined;
}

/** A value of the source or of an inner Observable, while the operator handles it. */
interface Cause {
  readonly enter: EnterContext;
  /** It has led to an output or an inner subscription. */
  isAnswered: boolean;
}

/** Chooses the contexts for one subscription of one operator. RxJS does not tell which operator it is, so its behaviour decides. */
class OperatorWatch {
  readonly #stage: Stage;
  readonly #leave: EnterContext;
  readonly #isOwn: (value: unknown) => boolean;
  readonly #destination: Subscriber<unknown>;
  readonly #output: Subscriber<unknown>;
  /** What each subscriber of the operator listens to. */
  readonly #roles = new WeakMap<object, 'source' | 'inner'>();
  #cause: Cause | undefined;
  /** For its other sources. While it starts, this is the subscriber's context, in which `mergeWith` must subscribe to them. */
  #enterUnowned = captureEntry();
  /** It may have a value of another user: one that it has not answered, or one of a second source. */
  #mayHold = false;
  /** It feeds Subjects, as `groupBy`, `window` and `connect` do. Their operators run inside its input. */
  #feedsSubjects = false;

  constructor(stage: Stage, destination: Subscriber<unknown>) {
    this.#stage = stage;
    this.#leave = stage.contexts.leave;
    this.#isOwn = stage.contexts.createCheck();
    this.#destination = destination;
    this.#output = emitIn(destination, this.#leave, (value) => this.#emit(value));
  }

  start(): void {
    const { source, operator } = this.#stage;
    const output = this.#output;
    const add = output.add.bind(output);
    // Each subscriber that an operator makes adds itself to the output.
    output.add = (teardown) => {
      if (isSubscriber(teardown) && !this.#roles.has(teardown)) {
        this.#stage.accumulates ??= mayAccumulate(teardown);
        this.#watchInner(teardown);
      }
      add(teardown);
    };
    this.#roles.set(output, 'source');
    const enterSubscriber = this.#enterUnowned;
    const input = new Observable((subscriber) => {
      // Only `groupBy` sets this field. It shows its first group too late, while it already handles a value.
      const isGrouping = readField(subscriber, 'shouldUnsubscribe') !== undefined;
      if (isGrouping || !this.#roles.has(subscriber)) this.#feedsSubjects = true;
      this.#roles.set(subscriber, 'source');
      const gate = emitIn(subscriber, this.#leave, (value) =>
        this.#receive(
          subscriber,
          value,
          this.#stage.accumulates !== true && this.#isOwn(value) ? captureEntry() : this.#leave,
        ),
      );
      this.#roles.set(gate, 'source');
      // `retry` subscribes again, from the context of an error.
      enterSubscriber(() => source.subscribe(gate));
    });
    add(operator.call(output, input));
    this.#enterUnowned = this.#leave;
  }

  #receive(subscriber: Subscriber<unknown>, value: unknown, enter: EnterContext): void {
    const outer = this.#stage.arriving;
    this.#stage.arriving = { value, enter };
    try {
      this.#handle(this.#feedsSubjects ? this.#leave : enter, () => subscriber.next(value));
    } finally {
      this.#stage.arriving = outer;
    }
  }

  #handle(enter: EnterContext, work: () => void): void {
    const outer = this.#cause;
    const cause: Cause = { enter, isAnswered: false };
    this.#cause = cause;
    try {
      enter(work);
    } finally {
      this.#cause = outer;
      if (!cause.isAnswered) this.#mayHold = true;
    }
  }

  /** The end of an inner Observable starts the next value of a queue, and another user's value may cancel it. */
  #watchInner(inner: Subscriber<unknown>): void {
    this.#roles.set(inner, 'inner');
    const owner = this.#cause;
    if (owner !== undefined) owner.isAnswered = true;
    // What an operator subscribes to while it starts may lead to its source, whose values have their own contexts.
    if (owner !== undefined || this.#enterUnowned === this.#leave) guardUpstream(inner, this.#stage.contexts);
    const findEntry = (): EnterContext => {
      if (owner === undefined) return this.#enterUnowned;
      return this.#mayHold ? this.#leave : owner.enter;
    };
    const next = inner.next.bind(inner);
    inner.next = (value) => {
      if (this.#roles.get(inner) === 'source' || inner.closed) return next(value);
      if (owner === undefined) this.#mayHold = true;
      this.#handle(findEntry(), () => next(value));
    };
    for (const name of ['error', 'complete', 'unsubscribe'] as const) {
      const end: (error?: unknown) => void = inner[name].bind(inner);
      inner[name] = (error?: unknown) => findEntry()(() => end(error));
    }
  }

  #emit(value: unknown): void {
    const [cause, { arriving }] = [this.#cause, this.#stage];
    if (cause !== undefined) cause.isAnswered = true;
    const own = this.#mayHold ? undefined : cause?.enter;
    const enter = arriving !== undefined && Object.is(arriving.value, value) ? arriving.enter : own;
    if (enter === undefined && isObservable(value)) this.#feedsSubjects = true;
    const pass = (): void => this.#destination.next(value);
    if (enter === undefined) this.#leave(pass);
    else enter(() => (this.#isOwn(value) ? pass() : this.#leave(pass)));
  }
}

const guardedSubscribers = new WeakSet<object>();

/**
 * Guards the operators of an inner Observable, whose subscribers each add themselves to the next one. A source that several events share, such as
 * a pending `shareReplay`, notifies them all as one user. They then run in no context, unless that user has subscribed them.
 */
export function guardUpstream(last: Subscriber<unknown>, contexts: PipelineContexts): void {
  guardedSubscribers.add(last);
  // A subscriber adds itself in its constructor, so it shows only later that it is an emitter, behind which other rules hold.
  const wasEmitter = isEmitter(last);
  const add = last.add.bind(last);
  last.add = (teardown) => {
    if (isSubscriber(teardown) && (wasEmitter || !isEmitter(last))) guardSubscriber(teardown, contexts);
    add(teardown);
  };
}

function guardSubscriber(subscriber: Subscriber<unknown>, contexts: PipelineContexts): void {
  // A Subject can be a teardown too, and has no `add`.
  if (guardedSubscribers.has(subscriber) || isEmitter(subscriber) || readField(subscriber, 'add') === undefined) return;
  guardUpstream(subscriber, contexts);
  const isOwn = contexts.createCheck();
  for (const name of ['next', 'error', 'complete'] as const) {
    const notify: (value?: unknown) => void = subscriber[name].bind(subscriber);
    subscriber[name] = (value?: unknown) =>
      isEmitter(subscriber) || isOwn(value) ? notify(value) : contexts.leave(() => notify(value));
  }
}

/** Not by `instanceof`, because a bundle may have its own copy of RxJS. */
function isSubscriber(value: unknown): value is Subscriber<unknown> {
  return typeof readField(value, 'next') === 'function' && typeof readField(value, 'unsubscribe') === 'function';
}
