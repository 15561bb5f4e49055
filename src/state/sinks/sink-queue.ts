/**
 * The queue of events for one *sink*: a stream, rule or bridge that must have an event before it is acknowledged. An
 * event is either a report of a device, which has a deadline, or the output of a rule, which has none.
 *
 * A sink belongs to the operator or to a tenant. A tenant's work runs in limited *time slices* of the event loop, and
 * its rules share a *step quota*, a limit on the rate at which they execute.
 */

import { isBusyRefusal } from '../../base/busy-refusal.ts';
import type { CancelTimer, Clock } from '../../base/clock.ts';
import { type Live, LiveList } from '../../base/collections/live-list.ts';
import { ClusterError, readField, withoutCode } from '../../base/errors.ts';
import { isBadMessage } from '../../base/failures.ts';
import { findTenant } from '../../base/tenant-names.ts';
import { onGrid } from '../../base/time/grid.ts';
import { tenantWaitingMax } from '../../cluster/access/tenant-waiting.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { SinkEvent, DeliveryCallbacks, StreamDelivery } from './api.ts';

/** Called once when a delivery ends. Without an error, the sink has the event or has been removed. */
export type OnDelivered = (error?: ClusterError) => void;

/**
 * One event for one sink. It is a class, and not an object literal, to avoid pretenuring: once many objects of a
 * literal have lived long, as behind a stuck sink, V8 allocates all later ones in the old generation.
 */
export class Delivery implements Live<Delivery>, StreamDelivery {
  readonly event: SinkEvent;
  /** The event's key, which selects the node of a rule or bridge that gets it. */
  readonly key: string | undefined;
  /** The deadline, on the monotonic clock. `Infinity` for the output of a rule. */
  readonly untilMs: number;
  readonly done: OnDelivered;
  /**
   * The links of the queue's doubly linked list, which has the newest event first. So `livePrevious` is the next newer
   * event, and `liveNext` the next older one.
   */
  liveNext: Delivery | undefined = undefined;
  livePrevious: Delivery | undefined = undefined;
  /** True while the event is in its queue. */
  isLive = false;
  /** True if the event was delayed to join a batch. */
  hasWaited = false;
  /**
   * True while the event waits for the queue's retry timer, because its own attempt or that of an earlier event has
   * failed.
   */
  isUnsent = false;
  /** Cache of the encoded value, shared by the deliveries of one event to several streams. */
  encoded: StreamDelivery['encoded'] = undefined;

  constructor(event: SinkEvent, key: string | undefined, untilMs: number, done: OnDelivered) {
    this.event = event;
    this.key = key;
    this.untilMs = untilMs;
    this.done = done;
  }
}

/** The diagnosis of a sink that accepts no events, for warnings and errors. */
export interface StuckDiagnosis {
  /** The cause to show if the sink itself has returned no error. */
  readonly cause: string;
  readonly remedy: string;
  /** True if none of the sink's nodes is a member, or if a lost registry listed the sink and it has not run since. */
  readonly isAway: boolean;
  /** The nodes that run the sink or store its data. */
  readonly nodes?: readonly string[];
}

/** How a queue shares the node with other queues. The operator's sinks are limited only by their own queues. */
export type SinkScheduling = { readonly kind: 'operator' } | TenantScheduling;

/**
 * Scheduling of a tenant's queue. A tenant can have hundreds of sinks, so their queues share its limits and its time
 * slices.
 */
export interface TenantScheduling {
  /**
   * All rules of a tenant reject events together when its step quota is used up. So a `tenant-rule` retries fewer
   * events at a time than the tenant's other sinks.
   */
  readonly kind: 'tenant' | 'tenant-rule';
  /** Number of events with a deadline in the queues of all sinks of the tenant. */
  readonly waiting: { count: number };
  /**
   * Pauses the tenant's clients until the returned function is called. Used when the tenant's step quota is exhausted.
   */
  readonly holdSenders: () => () => void;
  /**
   * Calls `done` once the attempts started so far have run in the tenant's time slice. Until then the queue retries
   * nothing.
   */
  readonly afterAttempts: (done: () => void) => void;
  /**
   * Wraps the queue's timer callback, so that it runs in a time slice. The timers of a tenant's sinks are all due
   * together, and would otherwise block the event loop.
   */
  readonly toTimedWork: (tick: () => void) => () => void;
}

export interface SinkQueueDeps {
  readonly id: string;
  /** Describes why the sink accepts no events. */
  readonly diagnose: () => StuckDiagnosis;
  readonly clock: Clock;
  /** Raises the health warnings of this node. */
  readonly health: NodeHealth;
  readonly scheduling: SinkScheduling;
  /**
   * Starts an attempt to deliver the event. Returns false if none could start, as when no node runs the sink. Unless
   * `isFirst` is set, an earlier attempt may still be in flight.
   */
  readonly send: (delivery: Delivery, isFirst: boolean, callbacks: DeliveryCallbacks) => boolean;
  /** Called on each tick while an event has waited for `stuckAfterMs`, and the sink is offline or overloaded. */
  readonly onStuck?: () => void;
}

/**
 * Returns the remedy for a sink that rejects events because of a limit, or `undefined` for any other error. The default
 * advice, to check the sink's disks and nodes, would mislead here, because they work.
 */
function findLimitRemedy(id: string, error: ClusterError | undefined): string | undefined {
  const resumeHint = 'Reports then resume automatically.';
  if (readField(error?.details, 'isBackpressure') === true) {
    return `Its outputs wait for a stream, bridge or rule that takes no more. Repair that one. ${resumeHint}`;
  }
  const reason = readField(error?.details, 'reason');
  if (reason === 'backlog') return `Repair what it waits for, which the warning of its backlog names. ${resumeHint}`;
  if (error?.code === 'overloaded' && id.startsWith('rule ') && findTenant(id.slice('rule '.length)) !== undefined) {
    return `The rules of its tenant are at a limit. Look for actions that fail or hang (see scalebus rule ls), or raise ruleMax. ${resumeHint}`;
  }
  if (reason !== 'limit') return undefined;
  return id.startsWith('bridge ')
    ? `Its queue is full. Repair the server that it sends to (see scalebus bridge ls), raise the limit of its queue, or give up the oldest messages with queue.whenFull: drop-oldest. ${resumeHint}`
    : `It is full, and has whenFull: refuse. Repair the consumer or bridge that reads it, or raise its limit. ${resumeHint}`;
}

/** The period of the tick, which retries events and checks their deadlines. */
const retryMs = 100;
/**
 * Retries per millisecond for a sink that accepts nothing. Without this limit, a full sink would have to reject every
 * waiting report on each tick.
 */
const stuckRetriesPerMs = 5;
/**
 * The smallest retry window (the number of events resent in one tick) of a tenant's rule. With a window of one, a
 * single event that is always rejected would block the queue.
 */
const tenantRuleWindowMin = 4;
/**
 * A tenant's rule that has accepted nothing for this long is retried only every `stalledRetryMs`, because the retries
 * of many stuck rules add up.
 */
const stalledAfterMs = 2000;
const stalledRetryMs = 500;
/**
 * How long the tenant's clients stay paused after a rule last rejected an event for an exhausted step quota. Without
 * this limit, a rule that then gets stuck for another reason would keep the whole tenant paused.
 */
const pauseMsMax = 1000;
/**
 * How long an event must wait before its sink may get a *backlog*, a stream that stores the events in its place. This
 * is longer than a burst, or the failover from a dead process, and short enough for the waiting reports to still meet
 * their deadline.
 */
const stuckAfterMs = 5000;
/** A sink that has accepted nothing for this long gets a warning. An ordinary failover ends sooner. */
const warnAfterMs = 10_000;
/**
 * The warning of a running sink is cleared after this time without a waiting event. Normally a success clears it, but
 * none comes if the devices have moved to other nodes.
 */
const idleWarningMs = 60_000;
/**
 * Maximum size of the queue. Further reports get `overloaded`. Outputs are never rejected, because each rule limits the
 * number of its own pending outputs.
 */
const deliveriesMax = 100_000;
/**
 * A queue below this size is exempt from `tenantWaitingMax`, the limit for all sinks of a tenant, because it is not the
 * cause of the overload.
 */
const exemptQueueSize = 100;
/**
 * Bounds of the retry window. A rejection costs several times as much as a success, and thousands in one turn block a
 * node for over 100 ms.
 */
const windowBounds = { min: 1024, max: 4096 };
/**
 * The next retry window is this many times the number of retries that the sink accepted from the last one, as in TCP
 * slow start.
 */
const windowGrowth = 2;

/**
 * The events that this node still has to deliver to one *sink*, in publication order. A sink is a stream, rule or
 * bridge that must have an event before it is acknowledged. `SinkSender` owns one queue for each sink. A device report
 * has a deadline, after which the device resends it. The output of a rule has none. An event is in one of three states:
 *
 * - _Held_ until its batch is flushed.
 * - _In flight_, together with any number of others.
 * - _Unsent_, after a transient failure. While any event is unsent, new ones become unsent too, so that they do not
 *   overtake it.
 *
 * An event leaves the queue when the sink accepts it, rejects it permanently or is removed, or when its deadline
 * passes. Its `done` is then called exactly once. A report that expires takes the later reports of its key or topic
 * with it: their sender resends them all, and they would otherwise be stored before it.
 *
 * A periodic tick resends the oldest unsent events. Their number is the _retry window_, which grows only while the sink
 * accepts them. The tick also raises a warning for a stuck sink, and requests a *backlog* for it: a stream that stores
 * its events, so that they can be acknowledged.
 */
export class SinkQueue {
  readonly #deps: SinkQueueDeps;
  readonly #onTimer: () => void;
  /** All events that have not ended, in any state. */
  readonly #deliveries = new LiveList<Delivery>();
  /** Number of events in `#deliveries` with `isUnsent`. */
  #unsentCount = 0;
  /** A lower bound of the deadlines in `#deliveries`, so that most ticks need no scan. */
  #earliestDeadlineMs = Infinity;
  /** The events that wait for their batch to be flushed. */
  readonly #held: Delivery[] = [];
  #cancelTimer: CancelTimer | undefined;
  #lastError: ClusterError | undefined;
  /**
   * The cached error for the tenant's limit, because creating its stack trace would be most of the cost of a rejection.
   */
  #tenantLimitError: ClusterError | undefined;
  /** Since when events have waited without any success. */
  #stuckSinceMs: number | undefined;
  /** When a tick last found the queue non-empty. */
  #lastNonEmptyMs = 0;
  /** The earliest time for the next retry window. */
  #resendAtMs = 0;
  /** True while the last retry window still waits for the tenant's time slice. */
  #awaitsTimeSlice = false;
  /**
   * An event whose waiting time is being measured; it was the newest when it was picked. It detects a sink that accepts
   * events, but too slowly. Such a sink needs a backlog too, and `#stuckSinceMs` does not show that, because each
   * success resets it.
   */
  #sample: Delivery | undefined;
  /** When that measurement began. It continues if the sampled event fails and is replaced. */
  #sampleSinceMs: number | undefined;
  /**
   * True if the last failed attempt found no node, or an overloaded sink. Only then is a backlog requested. Deliberate
   * backpressure from a full queue does not count.
   */
  #isOfflineOrOverloaded = false;
  /**
   * Number of retries that have succeeded since the last window was sent, which determines the size of the next one.
   * Retries that are still in flight do not count, or a sink that is merely slow to reject them would get ever larger
   * windows.
   */
  #acceptedCount = 0;
  #clearWarning: (() => void) | undefined;
  /**
   * Resumes the tenant's clients. Set while they are paused, which lasts until no event is unsent or `pauseMsMax` has
   * passed since `#quotaRejectedAtMs`.
   */
  #resumeSenders: (() => void) | undefined;
  /** When the sink last rejected an event for an exhausted step quota. */
  #quotaRejectedAtMs = 0;

  constructor(deps: SinkQueueDeps) {
    this.#deps = deps;
    const tick = (): void => this.#tick();
    this.#onTimer = deps.scheduling.kind === 'operator' ? tick : deps.scheduling.toTimedWork(tick);
  }

  /**
   * Queues an event. If `scheduleFlush` is given, the event is held for a batch: `scheduleFlush` gets the function that
   * sends it, and calls that at the flush.
   */
  add(delivery: Delivery, scheduleFlush?: (send: () => void) => void): void {
    const { clock, scheduling } = this.#deps;
    // Only reports count against the limits of the queue. An infinite deadline marks an output.
    if (delivery.untilMs !== Infinity) {
      const overloadError = this.#findOverloadError();
      if (overloadError !== undefined) {
        delivery.done(overloadError);
        return;
      }
      if (scheduling.kind !== 'operator') scheduling.waiting.count += 1;
    }
    this.#deliveries.add(delivery);
    this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, delivery.untilMs);
    this.#cancelTimer ??= onGrid(clock, retryMs, this.#onTimer);
    this.#held.push(delivery);
    delivery.hasWaited = scheduleFlush !== undefined;
    if (scheduleFlush === undefined) this.#sendHeld();
    else scheduleFlush(this.#sendHeld);
  }

  /** Marks all events for resending, including those whose attempt is still in flight. */
  resend(): void {
    for (const delivery of this.#deliveries.all()) this.#setUnsent(delivery, true);
    this.#resendAtMs = 0;
  }

  /** Ends all deliveries. Without an error they count as delivered, because the sink was removed. */
  end(error?: ClusterError): void {
    this.#cancelTimer?.();
    this.#clearStuckState();
    for (const delivery of this.#deliveries.all()) this.#finish(delivery, error);
  }

  #findOverloadError(): ClusterError | undefined {
    const { id, scheduling } = this.#deps;
    const { size } = this.#deliveries;
    if (size >= deliveriesMax) return new ClusterError('overloaded', `${deliveriesMax} events wait for ${id}`);
    if (scheduling.kind === 'operator') return undefined;
    if (size < exemptQueueSize || scheduling.waiting.count < tenantWaitingMax) return undefined;
    const text = `${tenantWaitingMax} events wait for the sinks of the tenant, many of them for ${id}`;
    return (this.#tenantLimitError ??= new ClusterError('overloaded', text));
  }

  readonly #sendHeld = (): void => {
    for (const delivery of this.#held.splice(0)) {
      if (!delivery.isLive) continue;
      // A failed attempt may have ended the delivery already, in which case it must not count as unsent.
      if (this.#unsentCount > 0 || !this.#send(delivery, true)) this.#setUnsent(delivery, delivery.isLive);
    }
  };

  #setUnsent(delivery: Delivery, isUnsent: boolean): void {
    if (delivery.isUnsent !== isUnsent) this.#unsentCount += isUnsent ? 1 : -1;
    delivery.isUnsent = isUnsent;
  }

  /** Starts an attempt. Returns false if the event has to be sent again later. */
  #send(delivery: Delivery, isFirst: boolean): boolean {
    try {
      const resolve = (): void => this.#succeed(delivery, isFirst);
      const reject = (error: unknown): void => void this.#fail(delivery, error);
      if (this.#deps.send(delivery, isFirst, { resolve, reject })) return true;
      [this.#lastError, this.#isOfflineOrOverloaded] = [undefined, true];
      return false;
    } catch (error) {
      return this.#fail(delivery, error);
    }
  }

  #succeed(delivery: Delivery, isFirst: boolean): void {
    this.#clearStuckState();
    if (!isFirst) this.#acceptedCount += 1;
    if (delivery === this.#sample) this.#endSample();
    this.#finish(delivery, undefined);
  }

  #endSample(): void {
    this.#sample = this.#sampleSinceMs = undefined;
    this.#isOfflineOrOverloaded = false;
  }

  #clearStuckState(): void {
    this.#stuckSinceMs = undefined;
    this.#resendAtMs = 0;
    this.#lastError = undefined;
    this.#clearWarning?.();
    this.#clearWarning = undefined;
  }

  /** Handles a failed attempt. Returns true if the failure is permanent. */
  #fail(delivery: Delivery, thrown: unknown): boolean {
    const error = ClusterError.from(thrown, 'internal');
    if (isBadMessage(error)) {
      this.#finish(delivery, error);
      return true;
    }
    this.#lastError = error;
    this.#isOfflineOrOverloaded = error.code === 'overloaded' && readField(error.details, 'isBackpressure') !== true;
    if (!delivery.isLive) return false;
    this.#setUnsent(delivery, true);
    // The tenant's rules have used up their step quota. Pause its clients: otherwise more and more events would compete
    // for that quota, until none of them reached all its rules before the deadline.
    if (isBusyRefusal(error)) {
      const { clock, scheduling } = this.#deps;
      this.#quotaRejectedAtMs = clock.now();
      if (scheduling.kind !== 'operator') this.#resumeSenders ??= scheduling.holdSenders();
    }
    return false;
  }

  #finish(delivery: Delivery, error: ClusterError | undefined): void {
    this.#setUnsent(delivery, false);
    if (this.#unsentCount === 0) this.#releaseSenders();
    if (!delivery.isLive) return;
    this.#deliveries.delete(delivery);
    const { scheduling } = this.#deps;
    if (scheduling.kind !== 'operator' && delivery.untilMs !== Infinity) scheduling.waiting.count -= 1;
    delivery.done(error);
  }

  #releaseSenders(): void {
    this.#resumeSenders?.();
    this.#resumeSenders = undefined;
  }

  #describeCause({ cause }: StuckDiagnosis): string {
    return this.#lastError === undefined ? cause : withoutCode(this.#lastError.message);
  }

  #raiseWarning(diagnosis: StuckDiagnosis): void {
    const { id, health } = this.#deps;
    const message = `Reports on its topics are not acknowledged, because it does not take them: ${this.#describeCause(diagnosis)}`;
    const limitRemedy = diagnosis.isAway ? undefined : findLimitRemedy(id, this.#lastError);
    // Show the warning to the tenant only if a limit is the cause. Other remedies name the operator's nodes and disks.
    const tenant = limitRemedy === undefined ? undefined : findTenant(id.slice(id.indexOf(' ') + 1));
    const warning = { kind: 'stopped', subject: id, message, remedy: limitRemedy ?? diagnosis.remedy } as const;
    this.#clearWarning = health.raise(tenant === undefined ? warning : { ...warning, tenant });
  }

  /**
   * The tick of an empty queue. It keeps running only while a warning is raised, to update it with the state of the
   * sink's nodes.
   */
  #tickIdle(nowMs: number): void {
    this.#endSample();
    if (this.#clearWarning === undefined) {
      this.#cancelTimer?.();
      this.#cancelTimer = undefined;
      return;
    }
    const diagnosis = this.#deps.diagnose();
    if (diagnosis.isAway || nowMs - this.#lastNonEmptyMs < idleWarningMs) this.#raiseWarning(diagnosis);
    else this.#clearStuckState();
  }

  /** Requests a backlog if the sampled event has waited too long. Picks a new sample when the last one has ended. */
  #checkSample(nowMs: number): void {
    if (this.#sample?.isLive !== true) this.#sample = this.#deliveries.newest;
    if (nowMs - (this.#sampleSinceMs ??= nowMs) >= stuckAfterMs && this.#isOfflineOrOverloaded) this.#deps.onStuck?.();
  }

  #tick(): void {
    const { clock, diagnose: explain } = this.#deps;
    const nowMs = clock.now();
    if (nowMs - this.#quotaRejectedAtMs >= pauseMsMax) this.#releaseSenders();
    if (this.#deliveries.size === 0) {
      this.#tickIdle(nowMs);
      return;
    }
    this.#lastNonEmptyMs = nowMs;
    if (nowMs - (this.#stuckSinceMs ??= nowMs) >= warnAfterMs) this.#raiseWarning(explain());
    this.#checkSample(nowMs);
    if (nowMs >= this.#earliestDeadlineMs) this.#failExpired(nowMs);
    if (this.#unsentCount > 0 && nowMs >= this.#resendAtMs && !this.#awaitsTimeSlice) this.#resendWindow(nowMs);
  }

  #failExpired(nowMs: number): void {
    const { id, diagnose: explain } = this.#deps;
    const expired: Delivery[] = [];
    const expiredKeys = new Set<string>();
    this.#earliestDeadlineMs = Infinity;
    for (let delivery = this.#deliveries.oldest; delivery !== undefined; delivery = delivery.livePrevious) {
      const { untilMs, key = delivery.event.topic } = delivery;
      if (nowMs >= untilMs || (untilMs !== Infinity && expiredKeys.has(key))) {
        expired.push(delivery);
        expiredKeys.add(key);
      } else this.#earliestDeadlineMs = Math.min(this.#earliestDeadlineMs, untilMs);
    }
    if (expired.length === 0) return;
    const text = `${id} has not taken the event in time: ${this.#describeCause(explain())}`;
    const error = new ClusterError('deadline-exceeded', text);
    for (const delivery of expired) this.#finish(delivery, error);
  }

  /**
   * Resends one window of unsent events. The scan stops when the window is full, because a stuck sink has tens of
   * thousands.
   */
  #resendWindow(nowMs: number): void {
    const count = Math.min(this.#windowSize(), this.#unsentCount);
    const due: Delivery[] = [];
    for (let next = this.#deliveries.oldest; next !== undefined && due.length < count; next = next.livePrevious) {
      if (next.isUnsent) due.push(next);
    }
    let sentCount = 0;
    for (const delivery of due) {
      if (!delivery.isLive) continue;
      this.#setUnsent(delivery, false);
      if (!this.#send(delivery, false)) {
        this.#setUnsent(delivery, delivery.isLive);
        break;
      }
      sentCount += 1;
    }
    if (sentCount > 0) this.#scheduleResend(sentCount, nowMs);
  }

  #windowSize(): number {
    const sizeMin = this.#deps.scheduling.kind === 'tenant-rule' ? tenantRuleWindowMin : windowBounds.min;
    return Math.min(Math.max(sizeMin, windowGrowth * this.#acceptedCount), windowBounds.max);
  }

  #scheduleResend(sentCount: number, nowMs: number): void {
    const { scheduling } = this.#deps;
    const isStalled = scheduling.kind === 'tenant-rule' && nowMs - (this.#stuckSinceMs ?? nowMs) >= stalledAfterMs;
    this.#acceptedCount = 0;
    if (scheduling.kind !== 'operator') {
      this.#awaitsTimeSlice = true;
      scheduling.afterAttempts(() => (this.#awaitsTimeSlice = false));
    }
    this.#resendAtMs = nowMs + (isStalled ? stalledRetryMs : sentCount / stuckRetriesPerMs);
  }
}
