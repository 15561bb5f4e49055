/**
 * Controls the async context (the state of each `AsyncLocalStorage`) in which an RxJS subscriber is notified. Without
 * this, a subscriber runs in the context of whatever code emitted the value, and could inherit the deadline or the user
 * of an unrelated request.
 */
import type { Subscriber } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { createOperatorSubscriber } from 'rxjs/internal/operators/OperatorSubscriber';
import { captureContext } from '../../io/nodejs/async-context.ts';

/** Runs work in one asynchronous context. */
export type EnterContext = <Result>(work: () => Result) => Result;

/** Captures the current async context, and returns a function that runs work in it. */
export function captureContextRunner(): EnterContext {
  const context = captureContext();
  return (work) => context.runInAsyncScope(work);
}

const contextSettingSubscribers = new WeakSet<object>();

/** Returns true if `emitIn` created the subscriber, which therefore chooses its contexts itself. */
export function setsOwnContext(subscriber: object): boolean {
  return contextSettingSubscribers.has(subscriber);
}

/**
 * Creates a subscriber that notifies `destination` inside the context of `enter`. A custom `next` overrides that for
 * values.
 */
export function emitIn<T>(
  destination: Subscriber<T>,
  enter: EnterContext,
  next: (value: T) => void = (value) => enter(() => destination.next(value)),
): Subscriber<T> {
  const subscriber = createOperatorSubscriber(
    destination,
    next,
    () => enter(() => destination.complete()),
    (error: unknown) => enter(() => destination.error(error)),
  );
  contextSettingSubscribers.add(subscriber);
  return subscriber;
}

/**
 * Makes an Observable emit in the async context of its subscriber. It is for Observables that are handed to a program,
 * which would otherwise emit in the context of the request that caused the change or opened the connection.
 */
export function inSubscriberContext<T>(source: Observable<T>): Observable<T> {
  return new Observable((subscriber) => source.subscribe(emitIn(subscriber, captureContextRunner())));
}
