import type { LateHandlers } from '../access/late-handlers.ts';
import type { Clock } from '../../base/clock.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { ErrorOrigin } from '../../base/error-body.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { Observable } from 'rxjs';
import type {
  BusApi,
  BusEvent,
  BusFault,
  BusSubscription,
  PublishOptions,
  Receipt,
  RequestOptions,
  RespondContext,
  SubscribeOptions,
  SubscriptionStats,
} from './api.ts';
import type { CreditSource } from '../rpc/credit-source.ts';
import type { Explanation } from './explain.ts';
import type { BusHooks } from './hooks.ts';
import type { BusLinkInfo } from './link-info.ts';
import type { PublishFromOptions, TapOptions } from './method-fields.ts';
import type { BusObservable } from './observe.ts';

/**
 * The event bus of one node, with RxJS. `BusApi` describes the shared methods; this interface adds more for programs.
 */
export interface EventBus extends BusApi {
  /** The events of some patterns as a cold Observable; see `BusObservable`. */
  observe(patterns: string | readonly string[], options?: SubscribeOptions): BusObservable;
  /** Like `BusApi.respond`; the handler also gets an AbortSignal. */
  respond(
    patterns: string | readonly string[],
    handler: BusRespondHandler,
    options?: SubscribeOptions,
  ): BusSubscription;
  /** Publishes several values on one topic, in order. Returns the sum of the receipts. */
  publishMany(topic: string, values: Iterable<unknown>, options?: PublishOptions): Receipt;
  /**
   * Publishes the values of a source at the pace of the slowest subscriber, and resolves when all are confirmed as by
   * `publishConfirmed`. An Observable cannot wait, so its values are queued. At the first failure, the source is closed
   * and the promise rejects. If an event was not confirmed, the signal was aborted or the node has stopped,
   * `details.index` of the error is the position of the first unconfirmed event in the source.
   */
  publishFrom(topic: string, source: EventSource, options?: PublishFromOptions): Promise<PublishFromReport>;
  /**
   * Listens to errors that no caller can catch: a handler that throws, a value that `decode` refused, another listener
   * that throws. If the listener itself throws, that is logged.
   */
  onFault(listener: (fault: BusFault) => void): Unlisten;
  /**
   * Listens to events that `publish` accepted for another node and that did not arrive, or may not have. Together with
   * the receipts that `publish` returns and the gaps that are reported to subscribers, this accounts for every event
   * between two living nodes.
   */
  onUndelivered(listener: (undelivered: Undelivered) => void): Unlisten;
  /** Shows who would get an event on this topic, and why. Throws `invalid-topic`. */
  explain(topic: string): Explanation;
  /**
   * Watches the events of a pattern, wherever they are published, as a cold Observable. `sample` is the share to show,
   * from 0 to 1. All matching events travel to this node; no publisher waits for a tap, or counts it as a subscriber.
   */
  tap(pattern: string, options?: TapOptions): Observable<BusEvent>;
  /** All subscriptions of this node, with their counters. */
  subscriptions(): readonly SubscriptionInfo[];
  /** Counters of the event channels (*lanes*) to and from each known node. When a node stalls, its `inFlight` grows. */
  links(): readonly BusLinkInfo[];
}

/** A source of events: an iterable other than a string, a source that is driven by credit, or an Observable. */
export type EventSource =
  | (Iterable<unknown> & object)
  | AsyncIterable<unknown>
  | CreditSource<unknown>
  | Observable<unknown>;

/** The result of `publishFrom`. */
export interface PublishFromReport {
  readonly published: number;
  /** Number of values that `overflow` dropped before they were published. */
  readonly droppedAtSource: number;
  /** The sum of all receipts. */
  readonly receipt: Receipt;
}

/** Options of `request`. */
export type BusRequestOptions = RequestOptions;

/** What a responder gets besides the event. */
export interface BusRespondContext extends RespondContext {
  /** Aborted when the requester is gone or its deadline has passed. */
  readonly signal: AbortSignal;
}

/** Responds to a request. Return an async iterable to send several responses (for `requestMany`). */
export type BusRespondHandler = (event: BusEvent, context: BusRespondContext) => unknown;

/** One subscription as `subscriptions()` shows it. */
export interface SubscriptionInfo extends SubscriptionStats {
  readonly id: string;
  readonly patterns: readonly string[];
}

/** Events that another node did not acknowledge. Reported once, as soon as it is known. */
export type Undelivered = UnknownDelivery | UnsentEvents | RefusedEvents;

/** Events that were sent and never acknowledged. Any of them may or may not have arrived. */
export interface UnknownDelivery {
  readonly kind: 'unknown';
  readonly node: string;
  /** Identifies one start of that node. It is higher after each restart. */
  readonly epoch: number;
  readonly count: number;
  /** The first and last sequence number of the events on the channel to that node. */
  readonly from: number;
  readonly to: number;
}

/** Events that were accepted and never sent, so they certainly did not arrive. */
export interface UnsentEvents {
  readonly kind: 'unsent';
  readonly node: string;
  readonly epoch: number;
  readonly count: number;
}

/**
 * Events that arrived at a node where the chosen group no longer had a member. Other subscriptions there got them.
 * Confirmed events are not reported here: another member gets them, or the confirm report says `refused`.
 */
export interface RefusedEvents {
  readonly kind: 'refused';
  readonly node: string;
  readonly epoch: number;
  readonly count: number;
}

export interface EventBusDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly self: NodeId;
  /** Logs warnings, and errors that `onFault` listeners throw. @defaultValue none */
  readonly logger?: Logger;
  /** Counts dropped events. @defaultValue none */
  readonly metrics?: Metrics;
  /** @internal Limits the memory of responders that are still running after their requester has gone. */
  readonly late?: LateHandlers | undefined;
  /** @internal The heap limit from which the memory of the queues is derived. @defaultValue that of this process */
  readonly heapLimitBytes?: number | undefined;
  /** @internal Makes the errors of this node's responders look like those of other nodes. */
  readonly origin?: ErrorOrigin;
}

export interface EventBusOptions {
  /** Functions that see, change or forbid events. */
  readonly hooks?: BusHooks;
  /** Refuses values that cannot be sent to other nodes, even when nobody there subscribed. @defaultValue false */
  readonly checkValues?: boolean;
}
