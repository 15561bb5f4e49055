/** The options of the methods of the bus. */
import type { CancelToken } from '../../base/cancel.ts';
import { waitMaxMs } from '../../base/limits.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { Given } from '../../config/field.ts';
import {
  boolean,
  callback,
  choice,
  code,
  count,
  duration,
  either,
  fields,
  number,
  text,
  withMethods,
} from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import { groupStrategies } from './group-strategies.ts';

const waitLimits = { min: 0, max: waitMaxMs, hasFractions: true } as const;

/** Upper bound of `queueMax`. */
export const queueLimit = 10_000_000;

/** Maximum length of a group name or subscription id. Both are sent to every peer. */
const nameLengthMax = 128;

export const publishOptions = methodOptions({
  /**
   * In a group with the strategy `by-key`, events with the same key go to the same member, in order. At most 8192
   * bytes.
   */
  key: text({ min: 0 }),
  /**
   * Strings that travel with the event. At most 64, and 8192 bytes of names and values together. Local subscriptions
   * get this object, so do not change it.
   */
  headers: code<Readonly<Record<string, string>>>('an object of strings', isRecord),
  /**
   * Time to live: the event is dropped if it waits longer than this in the queue of a subscription. Time in transit to
   * another node does not count. @defaultValue no limit
   */
  ttlMs: duration(waitLimits),
  /** Groups that do not get the event, such as those that had it in another cluster already. */
  exceptGroups: code<readonly string[]>('a list of names', Array.isArray),
});

/** Options of `publish`. */
export interface PublishOptions extends Given<typeof publishOptions> {}

const levels = ['written', 'delivered', 'handled'] as const;

/**
 * What a confirmation means: the operating system accepted the bytes, the node received the event, or its handlers are
 * done.
 */
export type ConfirmLevel = (typeof levels)[number];

export const confirmOptions = methodOptions({
  ...publishOptions.shape,
  /** What each subscribing node must have done. @defaultValue 'handled' */
  level: choice(levels, { defaultValue: 'handled' }),
  /** How long to wait for the confirmations, including the time in queues. @defaultValue '30s' */
  timeoutMs: duration({ ...waitLimits, defaultValue: '30s' }),
  /** Ends the wait with `cancelled`. An event that is already published is still delivered. */
  signal: signal(),
});

/** Options of `publishConfirmed`. */
export interface ConfirmOptions extends Given<typeof confirmOptions> {}

/** The options that an `onPublish` hook may return. It may pass on those of a confirmed publish. */
export const draftOptions = methodOptions({
  ...confirmOptions.shape,
  level: choice(levels),
  timeoutMs: duration(waitLimits),
});

const overflowPolicies = ['block', 'drop-oldest', 'drop-newest', 'latest', 'error'] as const;

/**
 * What happens to an event when the queue of a subscription is full. `drop-oldest`, `drop-newest` and `latest` are
 * *lossy*: no publisher waits for such a subscription. On one node, either all members of a group use `block` or none
 * does.
 */
export type OverflowPolicy = (typeof overflowPolicies)[number];

export const publishFromOptions = methodOptions({
  ...publishOptions.shape,
  /**
   * What each subscribing node must have done with each event. `accepted` waits for no confirmation, like `publish`, so
   * that an endless source outlasts its subscribers. @defaultValue 'handled'
   */
  level: choice(['accepted', ...levels], { defaultValue: 'handled' }),
  /** How long events may be unconfirmed without any confirmation arriving. @defaultValue '5m' */
  timeoutMs: duration({ ...waitLimits, defaultValue: '5m' }),
  /** Closes the source, and rejects with `cancelled`. */
  signal: signal(),
  /**
   * Pauses the source while nobody is subscribed to the topic, here or on another node. An Observable is subscribed to
   * when the first subscription appears, and then keeps running. @defaultValue false
   */
  waitForSubscribers: boolean({ defaultValue: false }),
  /**
   * What happens when an Observable is faster than the subscribers, and its queue is full. `block` is refused for an
   * Observable. @defaultValue 'error'
   */
  overflow: choice(overflowPolicies),
  /**
   * For an Observable: values that may wait. For a credit source: values to request in advance. From 1 to 10,000,000.
   * @defaultValue as many as fit into 64 MiB, or 1024 with `overflow`; 64 for a credit source
   */
  queueMax: count({ max: queueLimit }),
});

/** Options of `publishFrom`. */
export interface PublishFromOptions extends Given<typeof publishFromOptions> {}

const countOrInfinity = [count(), choice([Number.POSITIVE_INFINITY])] as const;

export const requestOptions = methodOptions({
  ...publishOptions.shape,
  /** How long to wait for a response. @defaultValue '10s' */
  timeoutMs: duration({ ...waitLimits, defaultValue: '10s' }),
  /** Cancels the request, here and at the responders. */
  signal: signal(),
  /** Cancels the request like `signal`. A responder finds such a token in its context. */
  cancel: withMethods<CancelToken>('a CancelToken here, or an AbortSignal as signal', ['listen']),
});

/** Options of `request`. */
export interface RequestOptions extends Given<typeof requestOptions> {}

export const requestManyOptions = methodOptions({
  ...requestOptions.shape,
  /** Ends the request after this many responses. @defaultValue no limit */
  answersMax: either(countOrInfinity, { expected: 'an integer of at least 1' }),
  /** Ends the request when no response has arrived for this long. @defaultValue no limit */
  stallMs: duration(waitLimits),
});

/** Options of `requestMany`. */
export interface RequestManyOptions extends Given<typeof requestManyOptions> {}

/**
 * Limits patterns to a set of values of one captured segment. Every pattern MUST capture that segment, with no `**`
 * before it.
 */
export interface OnlyValues {
  /** The name of the captured segment. */
  readonly capture: string;
  /** An event is delivered only if that segment has one of these values. */
  readonly values: ReadonlySet<string>;
}

/** Events for this node that never arrived. `to` is `undefined` when their number is unknown. */
export interface Gap {
  /** The publishing node. */
  readonly node: string;
  /** Identifies one run of that node. It is higher after each restart. */
  readonly epoch: number;
  /** Sequence number of the first missing event. */
  readonly from: number;
  readonly to: number | undefined;
}

/** The number of handlers that a subscription runs concurrently by default. */
export const defaultConcurrency = 256;

export const subscribeOptions = methodOptions({
  /** Name of the subscription in `explain`, metrics and logs. At most 128 characters. @defaultValue a number */
  id: text({ max: nameLengthMax }),
  /** Whether to get events that this node publishes. @defaultValue true */
  local: boolean({ defaultValue: true }),
  /** Whether to get events that other nodes publish. @defaultValue true */
  broker: boolean({ defaultValue: true }),
  /** Makes the subscription a member of a group: each event goes to one member in the whole cluster. */
  group: fields({
    /** Subscriptions with the same name share the events. */
    name: text({ required: true, max: nameLengthMax }),
    /** Chooses the member that gets an event. */
    strategy: choice([...groupStrategies, 'hashed', 'least-in-flight'], {
      required: true,
      expected: `one of ${groupStrategies.join(', ')}`,
    }),
  }),
  /**
   * Order of the handlers on one node: smaller numbers first. Handlers of one priority finish before the next priority
   * begins. @defaultValue 0
   */
  priority: count({ min: Number.MIN_SAFE_INTEGER, defaultValue: 0 }),
  /** Maximum number of events that the handler works on concurrently. @defaultValue 256 */
  concurrency: either(countOrInfinity, {
    defaultValue: defaultConcurrency,
    aliases: ['concurrencyMax'],
    expected: 'an integer of at least 1',
  }),
  /**
   * Maximum number of events that wait for the handler, from 1 to 10,000,000. The memory of the queue is limited too.
   * @defaultValue as many as fit into that memory, or 1024 with `overflow`
   */
  queueMax: count({ max: queueLimit }),
  /**
   * What to do when the queue is full.
   * @defaultValue drops the oldest event, logs a warning, and fails a publisher that waits for that event
   */
  overflow: choice(overflowPolicies),
  /**
   * Delivers only events whose captured segment is in this set. One subscription with a large set costs less than many
   * subscriptions.
   */
  only: code<OnlyValues>('an object of capture and values', isRecord),
  /** Checks or converts each value before the handler gets it. If it throws, the event is dropped and counted. */
  decode: callback<(value: unknown) => unknown>(),
  /**
   * Measures every n-th event: how long it waited and how long the handler took; see `SubscriptionStats.timing`. 0
   * measures nothing. @defaultValue 0
   */
  measureEvery: count({ min: 0, defaultValue: 0 }),
  /** Called when events from a publisher were lost on the way to this node. */
  onGap: callback<(gap: Gap) => void>(),
  /** Called when this subscription dropped events because its queue was full. */
  onDropped: callback<(count: number) => void>(),
  /** Ends the subscription like `stop`. An Observable completes. */
  signal: signal(),
});

/** Options of `subscribe`, `observe` and `respond`. */
export interface SubscribeOptions extends Given<typeof subscribeOptions> {}

export const readyOptions = methodOptions({
  /** Who must know the subscription: this node, or every live peer. @defaultValue 'local' */
  scope: choice(['local', 'cluster'], { defaultValue: 'local' }),
  /** Maximum time to wait. @defaultValue '10s' */
  timeoutMs: duration({ ...waitLimits, defaultValue: '10s' }),
  /** Ends the wait with `cancelled`. */
  signal: signal(),
});

/** Options of `ready` of a subscription. */
export interface ReadyOptions extends Given<typeof readyOptions> {}

export const tapOptions = methodOptions({
  /** The share of the events to show, from 0 to 1. @defaultValue 1 */
  sample: number({ min: 0, max: 1, defaultValue: 1 }),
  /** Completes the Observable. */
  signal: signal(),
});

/** Options of `tap`. */
export interface TapOptions extends Given<typeof tapOptions> {}
