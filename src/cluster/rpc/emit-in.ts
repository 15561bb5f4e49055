import type { Subscriber } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { createOperatorSubscriber } from 'rxjs/internal/operators/OperatorSubscriber';
import { captureContext } from '../../io/nodejs/async-context.js';

/** Runs work in one asynchronous context. */
export type EnterContext = <Result>(work: () => Result) => Result;

/** Returns the way back into the current context. */
export function captureEntry(): EnterContext {
  const context = captureContext();
  return (work) => context.runInAsyncScope(work);
}

const emitters = new WeakSet<object>();

/** Says whether `emitIn` has made a subscriber, which therefore chooses its contexts itself. */
export function isEmitter(subscriber: object): boolean {
  return emitters.has(subscriber);
}

/** A subscriber that notifies `destination` in another context. `next` replaces that for values. */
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
  emitters.add(subscriber);
  return subscriber;
}

/** For an Observable that a program gets. By itself it would emit as the user whose request has caused the change, or has opened the connection. */
export function inSubscriberContext<T>(source: Observable<T>): Observable<T> {
  return new Observable((subscriber) => source.subscribe(emitIn(subscriber, captureEntry())));
}
