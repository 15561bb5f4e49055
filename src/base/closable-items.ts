import { CancelSource, type CancelToken } from './cancel.ts';
import { ignoreRejection } from './release-source.ts';

interface Observer {
  next(item: unknown): void;
  error(error: unknown): void;
  complete(): void;
}

/**
 * Lets `from(items)` of RxJS close the iterator as soon as its subscriber unsubscribes. By itself RxJS does so only at
 * the next item, which a quiet source may never have. The iterator's `return()` MUST work while a `next()` is pending.
 */
export function closeOnUnsubscribe<Items extends AsyncIterable<unknown>>(items: Items): Items {
  const toObservable = (): object => ({ subscribe: (observer: Observer) => subscribe(items, observer) });
  // RxJS uses `Symbol.observable` only if a polyfill was loaded before it. RxJS is not imported here, because browsers
  // load this file.
  const symbol: unknown = Reflect.get(Symbol, 'observable');
  if (typeof symbol === 'symbol') Object.defineProperty(items, symbol, { value: toObservable });
  return Object.defineProperty(items, '@@observable', { value: toObservable });
}

/**
 * Creates an async generator that can be closed while it waits for an item, and applies `closeOnUnsubscribe` to it. A
 * generator's native `return()` waits for the next item, so this one first cancels `closed`, on which the generator
 * MUST stop waiting.
 */
export function closableGenerator<Item, End>(
  generate: (closed: CancelToken) => AsyncGenerator<Item, End>,
): AsyncGenerator<Item, End> {
  const closed = new CancelSource();
  const items = generate(closed);
  const originalReturn = items.return.bind(items);
  items.return = (value) => {
    closed.cancel();
    return originalReturn(value);
  };
  return closeOnUnsubscribe(items);
}

/** Starts iterating over the source of a `closableGenerator`, and closes it when `closed` is cancelled. */
export function readUntil<Item>(closed: CancelToken, source: AsyncIterable<Item>): AsyncIterable<Item> {
  const iterator = source[Symbol.asyncIterator]();
  closed.listen(() => ignoreRejection(iterator.return?.()));
  return { [Symbol.asyncIterator]: () => iterator };
}

function subscribe(items: AsyncIterable<unknown>, observer: Observer): { unsubscribe(): void } {
  const closed = new CancelSource();
  const forwardItems = async (): Promise<void> => {
    for await (const item of readUntil(closed, items)) {
      observer.next(item);
      if (closed.cancelled) return;
    }
    observer.complete();
  };
  forwardItems().catch((error: unknown) => observer.error(error));
  return { unsubscribe: () => closed.cancel() };
}
