import type { BoundedQueue } from '../../base/collections/bounded-queue.js';
import type { MonotonicMs } from '../../base/clock.js';
import type { ClusterError } from '../../base/errors.js';
import type { AsyncContext } from '../../io/nodejs/async-context.js';
import type { BusEvent } from './api.js';
import type { SharedEvent } from './event.js';
import type { Barrier } from './barrier.js';
import type { HandlerMeter } from './handler-meter.js';

/**
 * The state of a subscription that had to wait, lost or failed an event, or has its own lanes. Most subscriptions never
 * need it, so it is created on first use.
 */
export class SubscriberState {
  dropped = 0;
  failed = 0;
  revision = 0;
  /** See `Subscriber.leave`. */
  isLeaving = false;
  /** Extra places for events on own lanes, beyond the normal queue. */
  laneCapacity = 0;
  /** The part of `laneCapacity` that is kept for lanes that have no credit yet. */
  laneCapacityKept = 0;
  /** Places reserved for events on their way. */
  reserved = 0;
  /** Only for a subscription that is measured. */
  meter: HandlerMeter | undefined;
  /** Called when a handler is done, so that lanes get new credit. */
  onProgress: (() => void) | undefined;
  /** Called once when the bus or the `error` policy ends the subscription; `error` says why. */
  onEnd: ((error: ClusterError | undefined) => void) | undefined;
  queue: BoundedQueue<Waiting> | undefined;
  /** Handlers in progress. */
  running = 0;
  /** That of the last event for which no publisher waits. Further ones of its topic need no closures. */
  ending: Ending | undefined;
  /** What the last handler has returned, until any result settles. */
  lastResult: unknown;
  /** The events that wait for `lastResult` together. */
  sharing: Sharing | undefined;
  /** Drops not yet reported to `onDropped`. */
  droppedUntold = 0;
  /** When the log was last told of a full queue. */
  warnedAt: MonotonicMs | undefined;
  capacityWaiters: (() => void)[] | undefined;
  idleWaiters: (() => void)[] | undefined;
}

/** What is called when the promise of a handler has settled. */
export interface Ending {
  readonly topic: string;
  readonly onHandled: () => void;
  readonly onFailed: (error: unknown) => void;
}

/** Events whose handlers have returned the same promise, as those of a stream do for one write. */
export interface Sharing {
  readonly topics: string[];
  readonly barriers: (Barrier | undefined)[];
}

/** An event in the queue of a subscription. */
export interface Waiting {
  readonly event: BusEvent;
  /** Of the publisher. A waiting event is started by the end of another, whose context it must not get. */
  readonly context: AsyncContext;
  readonly expiresAt: SharedEvent['expiresAt'];
  readonly revision: number;
  /** When it arrived; only for a subscription that is measured. */
  readonly arrivedAt: MonotonicMs | undefined;
  readonly before: Barrier | undefined;
  readonly done: Barrier | undefined;
}
