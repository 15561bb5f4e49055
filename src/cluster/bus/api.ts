/**
 * The interface of the event bus: publish and subscribe, and request and response, on topics such as
 * `/room/kitchen/temperature`. Subscriptions select topics by patterns with wildcards, and get the events of every
 * node. A *group* is a set of subscriptions, its *members*, of which only one gets each event. The bus stores nothing.
 *
 * A *lossless* subscription has `overflow: 'block'`. It gets the events of each other node on its own *lane*, a channel
 * with backpressure. A topic in *normal form* has a leading slash and no trailing one.
 */
import type { CancelToken } from '../../base/cancel.ts';
import type { ClusterError, ErrorCode } from '../../base/errors.ts';
import type { Tracing } from '../../io/metrics/tracing.ts';
import type {
  ConfirmOptions,
  OnlyValues,
  PublishOptions,
  ReadyOptions,
  RequestManyOptions,
  RequestOptions,
  SubscribeOptions,
} from './method-fields.ts';

export { type CurrentGroupStrategy, groupStrategies, type GroupStrategy, strategyAliases } from './group-strategies.ts';
export type {
  ConfirmLevel,
  ConfirmOptions,
  Gap,
  OnlyValues,
  OverflowPolicy,
  PublishOptions,
  ReadyOptions,
  RequestManyOptions,
  RequestOptions,
  SubscribeOptions,
} from './method-fields.ts';

/**
 * The event bus as device gateways, rules and tools such as the command line see it. The public `EventBus` adds the
 * RxJS forms.
 */
export interface BusApi {
  /** Present while this node records tracing spans. */
  readonly tracing?: Tracing | undefined;
  /** Present in the bus of a node. */
  readonly forwarding?: BusForwarding;
  /**
   * Publishes on a plain topic, synchronously. `value` may be a function: it is called at most once, and only if
   * somebody subscribed. Throws `invalid-topic`, and `invalid-options` or `too-large` for options that no receiver
   * would accept. A value that cannot be sent (such as a promise, or above 60 MiB) still reaches this node's
   * subscriptions; other nodes that subscribed count as `dropped`, and `onFault` reports the reason.
   */
  publish(topic: string, value: unknown, options?: PublishOptions): Receipt;
  /** Publishes to every subscription that at least one topic of the pattern would reach. */
  broadcast(pattern: string, value: unknown, options?: PublishOptions): Receipt;
  /**
   * Publishes, and resolves when all subscribers have handled the event, or have reached a weaker `level`. Otherwise it
   * rejects with `no-responders`, `handler-failed`, `unavailable`, `link-lost` or `deadline-exceeded`, and the error has
   * the `ConfirmReport` as its `details`. Taps, and subscriptions that name a lossy `overflow`, are not waited for.
   */
  publishConfirmed(topic: string, value: unknown, options?: ConfirmOptions): Promise<ConfirmReport>;
  /**
   * Returns true if such an event would certainly reach no other node now, so that `publish` is as safe as waiting for
   * its delivery.
   */
  staysLocal?(topic: string, options: PublishOptions): boolean;
  /**
   * Calls `handler` for each event. An error in the handler is counted and reported to `onFault`; it affects nobody
   * else.
   */
  subscribe(patterns: string | readonly string[], handler: EventHandler, options?: SubscribeOptions): BusSubscription;
  /**
   * Sends a request and resolves with the first response. Rejects immediately with `no-responders`, or later with
   * `deadline-exceeded`.
   */
  request(topic: string, value: unknown, options?: RequestOptions): Promise<BusEvent>;
  /**
   * Sends a request to all responders and yields the responses as they arrive. Ends at `answersMax`, after `stall`
   * without a response, or when all responders are done.
   */
  requestMany(topic: string, value: unknown, options?: RequestManyOptions): AsyncIterable<BusEvent>;
  /** Responds to requests on a pattern. An error in the handler reaches the requester with the code `remote`. */
  respond(pattern: string | readonly string[], handler: RespondHandler, options?: SubscribeOptions): BusSubscription;
}

/** One event as a subscription gets it. Subscriptions of one node share the value: treat it as read-only. */
export interface BusEvent<T = unknown> {
  readonly topic: string;
  /**
   * Byte arrays from another node or from a stream may share their `buffer` with other values: copy them before you
   * transfer them to a worker.
   */
  readonly value: T;
  readonly headers: Readonly<Record<string, string>>;
  /** The node that published the event. */
  readonly source: string;
  /** The segments that the subscription's pattern captured, by name. */
  readonly captures: Readonly<Record<string, string>>;
}

/**
 * Handles an event. If it returns a promise, later priorities, flow control and `handled` confirmations wait for it.
 * Other return values are ignored.
 */
export type EventHandler = (event: BusEvent) => unknown;

/** Responds to a request. Return an async iterable to send several responses (for `requestMany`). */
export type RespondHandler = (event: BusEvent, context: RespondContext) => unknown;

/** What a responder gets besides the event. */
export interface RespondContext {
  /** Cancelled when the requester is gone or its deadline has passed. */
  readonly cancel: CancelToken;
}

/** Who gets the event, as far as the publisher knows when `publish` returns. */
export interface Receipt {
  /** Number of subscriptions on this node that received the event. */
  readonly local: number;
  /** Number of other nodes to which the event is being sent. */
  readonly nodes: number;
  /** Number of groups in which a member was chosen. */
  readonly groups: number;
  /** Number of nodes and subscriptions that will miss the event because a queue was full. */
  readonly dropped: number;
}

/** The result of a confirmed publish, or the `details` of its error. */
export interface ConfirmReport extends Receipt {
  /**
   * The nodes that have confirmed. A node does not wait for subscriptions whose `overflow` drops events, so with only
   * those it confirms an event that may never be handled.
   */
  readonly confirmed: readonly string[];
  /**
   * Nodes that did not confirm in time, and why. It is empty unless the call rejects. Such a node may still have received
   * the event, and if `resent` is true, even twice.
   */
  readonly missing: readonly {
    readonly node: string;
    readonly why: 'deadline' | 'link-lost' | 'refused' | 'dropped' | 'handler-failed';
    /**
     * Set if the node's handlers threw only `invalid-value`, `invalid-topic` or `too-large`: the same event would fail
     * again.
     */
    readonly isFinal?: true;
  }[];
  /** True when the event was sent again after a lost link: delivery is then at least once. */
  readonly resent: boolean;
  /** Set if other nodes or a stream miss the event because its value cannot be encoded. The call then rejects with this code. */
  readonly unsendable?: { readonly code: ErrorCode; readonly message: string };
}

/** A running subscription or responder. */
export interface BusSubscription extends AsyncDisposable {
  readonly id: string;
  readonly stats: SubscriptionStats;
  /**
   * Resolves when this node (`local`) or every live peer (`cluster`) knows the subscription; rejects with
   * `deadline-exceeded`. A member without a link is waited for no longer than one second: it learns of the subscription
   * when its link is up.
   */
  ready(options?: ReadyOptions): Promise<void>;
  /** Grows by one with each `update`. */
  readonly revision: number;
  /**
   * Replaces the patterns and the set of `only` in one step. Events that match both before and after are not missed;
   * queued events that no longer match are not delivered. Without `only`, no set limits the patterns any more. An empty
   * list is refused: call `stop` instead.
   */
  update(patterns: string | readonly string[], only?: OnlyValues): void;
  /** Ends the subscription: no handler is called after this returns. A second call does nothing. */
  stop(): void;
  /**
   * Like `stop`, and then waits for the handlers that are running. Rejects with `deadline-exceeded` if they need more than
   * 30 seconds. Inside a handler, call `stop` instead.
   */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Lets a sender that publishes repeatedly on a topic skip the bus while the topic has no subscribers. */
export interface BusAudience {
  /** Only increases. A result of `isEmpty` stays valid while the revision is unchanged. */
  readonly revision: number;
  /**
   * Returns true if an event with valid options would have no effect, ignoring the groups and subscriptions in `except`
   * (on any node) and the sender's `own` subscription. Returns false for a topic that is not in normal form. Throws
   * `invalid-topic`.
   */
  isEmpty(
    topic: string,
    except: { readonly groups: readonly string[]; readonly subscriptions: readonly string[] },
    own?: BusSubscription,
  ): boolean;
}

/** Fast paths for the MQTT broker, which forwards the messages of very many clients. */
export interface BusForwarding {
  /** @internal */
  readonly audience: BusAudience;
  /**
   * Makes other nodes send only those events of the subscription that match the patterns which the caller adds to the
   * returned set. The subscription MUST have no group and no `only`, and MUST NOT be lossless.
   */
  narrow(subscription: BusSubscription): RequestedPatterns;
  /**
   * Publishes with options that the caller has validated. With `isConfirmed`, the other nodes confirm the delivery
   * through `Forwarded.missing`. Does nothing and returns `undefined` if the event needs the general methods, because
   * of a group, a lossless subscription on another node, a key, an expiry, a hook or a span.
   */
  publish(topic: string, value: Uint8Array, options: PublishOptions, isConfirmed: boolean): Forwarded | undefined;
}

/** A reference-counted set of patterns in normal form. It ends with its subscription. */
export interface RequestedPatterns {
  /** Returns true if the pattern is new. */
  add(pattern: string): boolean;
  delete(pattern: string): void;
}

/** The outcome of a forwarded event. */
export interface Forwarded {
  /** Number of local subscriptions plus other nodes that the event reached. */
  readonly reached: number;
  /**
   * Resolves with the number of deliveries that did not arrive within 5 s, for all the events that share this promise.
   * `undefined` if there is nothing to wait for.
   */
  readonly missing: Promise<number> | undefined;
}

/** Counters of one subscription. */
export interface SubscriptionStats {
  readonly received: number;
  readonly handled: number;
  readonly dropped: number;
  readonly failed: number;
  readonly queued: number;
  /** Timing samples. Present only with `measureEvery`. */
  readonly timing?: SubscriptionTiming | undefined;
}

/** Measured times of a subscription's events, all by this node's clock. */
export interface SubscriptionTiming {
  readonly samples: number;
  /** Time from the arrival at the subscription until the handler was called. */
  readonly lagMsMean: number;
  readonly lagMsMax: number;
  /** Time until the handler returned, or its promise settled. */
  readonly handlerMsMean: number;
  readonly handlerMsMax: number;
}

/**
 * What went wrong:
 * - `handler`: a handler threw, or its promise was rejected.
 * - `decode`: `decode` refused a value, and the subscription did not get the event.
 * - `overflow`: a subscription with overflow `error` was full and has ended.
 * - `listener`: a listener or hook of the program threw.
 * - `unsendable`: a published value cannot be sent, and other nodes did not get the event.
 * - `unreadable`: an event from another node could not be decoded.
 */
export type BusFaultKind = 'handler' | 'decode' | 'overflow' | 'listener' | 'unsendable' | 'unreadable';

/** An error that no caller can catch, such as an error in a handler. */
export interface BusFault {
  readonly kind: BusFaultKind;
  /** The affected subscription. */
  readonly subscription: string | undefined;
  /** The topic of the affected event. */
  readonly topic: string | undefined;
  /** The error, or a ClusterError whose `cause` is what was thrown. */
  readonly error: ClusterError;
}
