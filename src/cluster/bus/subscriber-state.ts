import type { BoundedQueue } from '../../base/collections/bounded-queue.ts';
import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { AsyncContext } from '../../io/nodejs/async-context.ts';
import type { HandlerRun } from '../../io/nodejs/running-handlers.ts';
import type { BusEvent } from './api.ts';
import type { SharedEvent } from './event.ts';
import type { Barrier } from './barrier.ts';
import type { HandlerMeter } from './handler-meter.ts';
import type { MemberProgress } from './member-progress.ts';

/**
 * The rarely needed state of a `Subscriber`, which is one subscription of the bus: for asynchronous handlers, for
 * queued, dropped or failed events, and for dedicated lanes. Most subscriptions never need it, so it is created on
 * first use.
 *
 * A *dedicated lane* is the channel on which one other node sends events to a subscription with `overflow: 'block'`.
 * That node may send only as much as it has *credit* for, and `LaneFeed` reserves queue space before it grants credit.
 */
export class SubscriberState {
  dropped = 0;
  failed = 0;
  /** Increases with each update of the subscription's filter. */
  revision = 0;
  /**
   * True while the node is stopping, so that the events of the group go to members on other nodes, if there are any.
   */
  isLeaving = false;
  /** Extra queue slots for events from dedicated lanes, beyond `queueMax`. */
  laneCapacity = 0;
  /** The part of `laneCapacity` that is set aside for lanes that have no credit yet. */
  laneCapacityWithheld = 0;
  /** Queue slots reserved for events in transit. */
  reserved = 0;
  /** Set only with `measureEvery`. */
  meter: HandlerMeter | undefined;
  /** Set in a `least-pending` group, once a handler has returned a promise. */
  progress: MemberProgress | undefined;
  /** Called when a handler is done, so that lanes get new credit. */
  onProgress: (() => void) | undefined;
  /** Called once when the bus, the signal or the `error` policy ends the subscription; `error` says why. */
  onEnd: ((error: ClusterError | undefined) => void) | undefined;
  queue: BoundedQueue<QueuedEvent> | undefined;
  /** The memory that `queue` is charged for in the `QueueBudget`. */
  queuedBytes = 0;
  /** True if `queue` has grown so much that its memory should be freed when it is empty. */
  hasLongQueue = false;
  /**
   * Number of further handlers to run with `enterHandler`, which is too slow for every event. A deadlock needs all slots,
   * so with the default concurrency nearly every handler must publish to its own subscription, and the first ones show
   * that. The number is infinite once one has. Below zero, it counts the handlers until the clock is read again.
   */
  trackedRunsLeft = trackedRunsMax;
  /**
   * When `trackedRunsLeft` was last renewed. Set only with a lower concurrency than the default, where any handler may
   * cause a deadlock. Such a subscription tracks all its handlers, unless it runs more than `trackedRunsMax` a second.
   */
  trackedSince: MonotonicMs | undefined;
  /** Number of handlers in progress. */
  running = 0;
  /**
   * Cached callbacks of the last event that no publisher waits for. Further events on the same topic reuse them, to
   * avoid allocating closures.
   */
  settleCallbacks: SettleCallbacks | undefined;
  /** The promise that the last handler returned. Cleared when any handler's promise settles. */
  lastResult: unknown;
  /** The further events whose handlers also returned `lastResult`. */
  sharedResult: SharedResult | undefined;
  /** Number of drops not yet reported to `onDropped`. */
  droppedUnreported = 0;
  /** When a full queue was last logged. */
  warnedAt: MonotonicMs | undefined;
  capacityWaiters: (() => void)[] | undefined;
  idleWaiters: (() => void)[] | undefined;

  /** Decides whether the next handler is tracked, and counts it. */
  takeTrackedRun(clock: Pick<Clock, 'now'>): boolean {
    if (this.trackedRunsLeft > 0) {
      this.trackedRunsLeft -= 1;
      return true;
    }
    if (this.trackedSince === undefined) return false;
    if (this.trackedRunsLeft < 0) {
      this.trackedRunsLeft += 1;
      return false;
    }
    const now = clock.now();
    const isDue = now - this.trackedSince >= 1000;
    if (isDue) this.trackedSince = now;
    this.trackedRunsLeft = isDue ? trackedRunsMax - 1 : 1 - runsPerReading;
    return isDue;
  }
}

const trackedRunsMax = 512;
/** Number of untracked handlers that share one reading of the clock. */
const runsPerReading = 16;

/** The callbacks for when the promise of a handler settles. */
export interface SettleCallbacks {
  readonly topic: string;
  readonly onHandled: () => void;
  readonly onFailed: (error: unknown) => void;
}

/** Events whose handlers have returned the same promise, as a stream's handler does for all events of one write. */
export interface SharedResult {
  readonly topics: string[];
  readonly barriers: (Barrier | undefined)[];
  /** The handlers among them that are tracked. */
  readonly runs: HandlerRun[];
}

/** An event in the queue of a subscription. */
export interface QueuedEvent {
  readonly event: BusEvent;
  /**
   * The publisher's async context. A queued event is started when another one finishes, and must not inherit that
   * event's context.
   */
  readonly context: AsyncContext;
  /** What the event is charged in the `QueueBudget`. */
  readonly bytes: number;
  readonly expiresAt: SharedEvent['expiresAt'];
  /** The subscription's revision at arrival. If it has changed, the filter is checked again. */
  readonly revision: number;
  /** Arrival time. Set only with `measureEvery`. */
  readonly arrivedAt: MonotonicMs | undefined;
  /**
   * A *barrier* is a countdown latch. This one opens when the handlers of the previous priority are done, and the event
   * may start only then.
   */
  readonly before: Barrier | undefined;
  /** The barrier through which the publisher, or the next priority, waits for this event to be handled. */
  readonly done: Barrier | undefined;
}
