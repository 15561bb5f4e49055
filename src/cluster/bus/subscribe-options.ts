/**
 * Validates the options of `subscribe` and `respond`, and applies their defaults.
 *
 * Events from another node arrive on a *lane*, a channel from that node. Ordinary subscriptions share one lane per
 * peer. A *lossless* subscription, one with `overflow: 'block'`, has its own, so that its backpressure slows nobody
 * else.
 */
import { ClusterError } from '../../base/errors.ts';
import { findLaneError } from './machine/interest-row.ts';
import type { CurrentGroupStrategy, EventHandler, Gap, OverflowPolicy, SubscribeOptions } from './api.ts';
import { strategyAliases } from './group-strategies.ts';
import { queueLimit, subscribeOptions } from './method-fields.ts';
import { findReceiverVersion } from './event-version.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';
import { hasTopic } from './responses.ts';
import type { TopicPartition } from '../../base/partition.ts';
import { awaitedHandler, onlyPartition, reportsFailures, type SinkOptions } from './bypass.ts';

/** Internal option that marks a subscription, responder or consumer of scalebus itself. `createBuiltInBus` sets it. */
export const builtIn: unique symbol = Symbol.for('scalebus.builtIn');

/** Internal option of a *tap*, a subscription that only watches and so must not change what a publisher sees. */
export const onlyWatches: unique symbol = Symbol.for('scalebus.onlyWatches');

type InternalOptions = SinkOptions & {
  readonly [onlyWatches]?: boolean;
  readonly [hasTopic]?: (topic: string) => boolean;
  readonly [builtIn]?: boolean;
};

/** `SubscribeOptions` with all defaults applied. */
export interface ResolvedSubscribeOptions {
  /** If `undefined`, the subscription is named by its number. */
  readonly id: string | undefined;
  /** Whether the subscription gets the events of this node. */
  readonly local: boolean;
  /** Whether the subscription gets the events of other nodes. */
  readonly broker: boolean;
  readonly group: ResolvedGroup | undefined;
  readonly priority: number;
  readonly concurrency: number;
  readonly queueMax: number;
  readonly overflow: OverflowPolicy;
  /**
   * What the subscription means to a publisher that waits for handlers:
   * - `awaited`: the publisher waits for it, and fails if it drops the event or throws.
   * - `lossy`: it has chosen to lose events, so the publisher only learns that somebody has subscribed.
   * - `tap`: the publisher does not notice it.
   */
  readonly role: 'awaited' | 'lossy' | 'tap';
  readonly signal: AbortSignal | undefined;
  readonly decode: ((value: unknown) => unknown) | undefined;
  /** Sampling interval of the timing, in events. 0 disables it. */
  readonly measureEvery: number;
  readonly onGap: ((gap: Gap) => void) | undefined;
  readonly onDropped: ((count: number) => void) | undefined;
  /** True if drops must be logged, because the application has neither chosen a dropping policy nor set `onDropped`. */
  readonly warnsOfDrops: boolean;
  /** For a responder that serves only some topics of its pattern, checks whether it currently serves this one. */
  readonly has?: (topic: string) => boolean;
  /** Replaces the normal handler for an event whose result the publisher, or a later priority, waits for. */
  readonly awaited?: EventHandler;
  /** Set if the handler ignores the topics of all other partitions. */
  readonly partition?: TopicPartition | undefined;
  /** Set if the handler reports its own failures, so that the bus does not pass them to `onFault`. */
  readonly reportsFailures?: true;
  /** Set if the subscription belongs to scalebus itself rather than to the application. */
  readonly isBuiltIn?: true;
}

/** The group of a subscription or responder. */
export interface ResolvedGroup {
  readonly name: string;
  readonly strategy: CurrentGroupStrategy;
  /** The version of the member's `defineEvent` definition. */
  readonly version?: string;
}

/** Applies defaults and checks; throws `invalid-options` with the name of the option. */
export function resolveSubscribeOptions(options: SubscribeOptions, method = 'subscribe'): ResolvedSubscribeOptions {
  return options === noSubscribeOptions ? defaults : resolve(options, method);
}

/** Checks whether the subscription has a dedicated lane from each peer, as lossless subscriptions do. */
export function hasOwnLane(options: ResolvedSubscribeOptions): boolean {
  return options.overflow === 'block';
}

/**
 * Checks whether events may arrive on the shared lane. A peer sends the events of a group there, even for lossless
 * members, while it does not know their lanes.
 */
export function usesSharedLane(options: ResolvedSubscribeOptions): boolean {
  return !hasOwnLane(options) || options.group !== undefined;
}

/**
 * Throws `invalid-options` if the filter of a subscription cannot be announced to peers, so that it would get no events
 * or the wrong ones.
 */
export function assertAnnounceable(options: ResolvedSubscribeOptions, filter: SubscriptionFilter): void {
  if (!options.broker) return;
  if (options.group !== undefined && filter.only !== undefined) {
    fail(
      'only',
      'other nodes cannot apply it when they choose a member of a group; set broker to false, or use no group',
    );
  }
  if (!hasOwnLane(options)) return;
  const error = findLaneError(
    filter.patterns.map(({ text }) => text),
    options.group?.name,
  );
  if (error === undefined) return;
  fail('overflow', `a block subscription that gets events from other nodes has ${error}; split it into several`);
}

/**
 * Maximum number of events in one frame of a lossless lane: a quarter of what the subscription can hold, so that
 * several frames can be in flight.
 */
export function laneBatchMax(options: ResolvedSubscribeOptions): number {
  return Math.max(1, Math.min(64, Math.floor((options.queueMax + options.concurrency) / 4)));
}

/**
 * Maximum number of lossless subscriptions per node that get events from other nodes. Each needs a lane from every
 * peer.
 */
export const lanesOfNodeMax = 1024;

/** The default options. All subscriptions without options share one resolved object. */
export const noSubscribeOptions: SubscribeOptions = Object.freeze({});

function resolve(given: SubscribeOptions & InternalOptions, method: string): ResolvedSubscribeOptions {
  const options = subscribeOptions.read(method, given);
  const { local, broker, overflow = 'drop-oldest' } = options;
  if (!local && !broker) fail('local', 'local and broker are both false, so no event can arrive');
  const isLossy = options.overflow !== undefined && overflow !== 'block' && overflow !== 'error';
  const role = isLossy ? 'lossy' : 'awaited';
  const defaultQueueMax = options.overflow === undefined ? queueLimit : namedPolicyQueueMax;
  return {
    id: options.id,
    local,
    broker,
    group: options.group && resolveGroup(options.group, findReceiverVersion(given)?.version),
    priority: options.priority,
    concurrency: options.concurrency,
    queueMax: overflow === 'latest' ? 1 : (options.queueMax ?? defaultQueueMax),
    overflow,
    role: given[onlyWatches] === true ? 'tap' : role,
    signal: options.signal,
    decode: options.decode,
    measureEvery: options.measureEvery,
    onGap: options.onGap,
    onDropped: options.onDropped,
    warnsOfDrops: options.onDropped === undefined && (options.overflow === undefined || overflow === 'block'),
    ...resolveInternal(given),
  };
}

function resolveInternal(
  options: InternalOptions,
): Pick<ResolvedSubscribeOptions, 'has' | 'awaited' | 'partition' | 'reportsFailures' | 'isBuiltIn'> {
  return {
    ...(options[hasTopic] && { has: options[hasTopic] }),
    ...(options[awaitedHandler] && { awaited: options[awaitedHandler] }),
    ...(options[onlyPartition] && { partition: options[onlyPartition] }),
    ...(options[reportsFailures] && { reportsFailures: true }),
    ...(options[builtIn] === true && { isBuiltIn: true }),
  };
}

/** The default `queueMax` with `overflow`. A subscriber that names a policy wants it to apply before it is far behind. */
export const namedPolicyQueueMax = 1024;

const defaults: ResolvedSubscribeOptions = resolve({}, 'subscribe');

function resolveGroup(
  { name, strategy }: NonNullable<SubscribeOptions['group']>,
  version: string | undefined,
): ResolvedGroup {
  const isAlias = strategy === 'hashed' || strategy === 'least-in-flight';
  return { name, strategy: isAlias ? strategyAliases[strategy] : strategy, ...(version !== undefined && { version }) };
}

function fail(option: string, why: string): never {
  throw new ClusterError('invalid-options', `${option}: ${why}`);
}
