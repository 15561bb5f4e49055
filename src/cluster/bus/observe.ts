import { Observable } from 'rxjs/internal/Observable';
import { ClusterError } from '../../base/errors.ts';
import type { NodeContexts } from '../rpc/node-contexts.ts';
import { findConversion } from './event-conversion.ts';
import { readyOptions } from './method-fields.ts';
import { createSubscriptionFilter } from './subscription-filter.ts';
import type { BusEvent, BusSubscription, EventHandler, OnlyValues, ReadyOptions, SubscribeOptions } from './api.ts';

/**
 * The events of some patterns as a cold Observable: each observer has its own subscription on the bus. An Observable
 * cannot slow its source, so `block` is refused. RxJS reports what an observer throws.
 */
export interface BusObservable extends Observable<BusEvent>, Disposable {
  /** Resolves when all current subscriptions are known; see `BusSubscription.ready`. */
  ready(options?: ReadyOptions): Promise<void>;
  /** Replaces the patterns and the set of `only` for current and future observers; see `BusSubscription.update`. */
  update(patterns: string | readonly string[], only?: OnlyValues): void;
  /** Completes all observers, as the end of a `using` block does. */
  stop(): void;
}

/** Opens a subscription. `onEnd` is called when the bus, the signal or the `error` policy ends the subscription. */
export type OpenSubscription = (
  patterns: string | readonly string[],
  handler: EventHandler,
  options: SubscribeOptions,
  onEnd: (error: ClusterError | undefined) => void,
) => BusSubscription;

/** Creates the Observable form of a subscription. Throws `invalid-options` for `block`. */
export function createObservable(
  open: OpenSubscription,
  patterns: string | readonly string[],
  options: SubscribeOptions,
  contexts: NodeContexts | undefined,
): BusObservable {
  if (options.overflow === 'block') {
    throw new ClusterError(
      'invalid-options',
      'overflow: an Observable cannot slow its source; subscribe with a handler',
    );
  }
  // A typed event of `defineEvent` passes a function that validates each value.
  const convert = findConversion(options);
  let currentPatterns = patterns;
  let currentOptions = options;
  const activeObservers = new Set<{ readonly subscription: BusSubscription; readonly complete: () => void }>();
  const observable = new Observable<BusEvent>((observer) => {
    const subscription = open(
      currentPatterns,
      (event) => observer.next(convert === undefined ? event : convert(event)),
      currentOptions,
      (error) => (error === undefined ? observer.complete() : observer.error(error)),
    );
    const entry = { subscription, complete: (): void => observer.complete() };
    activeObservers.add(entry);
    return () => {
      activeObservers.delete(entry);
      subscription.stop();
    };
  });
  const stop = (): void => {
    for (const { complete } of activeObservers) complete();
  };
  // With request contexts, `guard` keeps RxJS operators from processing one event in the context of another.
  return Object.assign(contexts?.observed.guard(observable) ?? observable, {
    async ready(given?: ReadyOptions): Promise<void> {
      const read = readyOptions.read('ready', given);
      await Promise.all([...activeObservers].map(({ subscription }) => subscription.ready(read)));
    },
    update(next: string | readonly string[], only?: OnlyValues): void {
      // Called only to validate, so that invalid patterns throw even while there is no observer.
      createSubscriptionFilter(next, only);
      for (const { subscription } of activeObservers) subscription.update(next, only);
      currentPatterns = next;
      const { only: _before, ...rest } = currentOptions;
      currentOptions = only === undefined ? rest : { ...rest, only };
    },
    stop,
    [Symbol.dispose]: stop,
  });
}
