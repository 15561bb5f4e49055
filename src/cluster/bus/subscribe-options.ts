/**
 * Validates the options of `subscribe` and `respond`, and applies their defaults.
 *
 * Events from another node arrive on a *lane*, a channel from that node. Ordinary subscriptions share one lane per
 * peer. A *lossless* subscription, one with `overflow: 'block'`, has its own, so that its backpressure slows nobody
 * else.
 */
import { ClusterError } from '../../base/errors.ts';
import {
  checkFlag,
  checkFunction,
  checkInteger,
  checkNumber,
  checkOptionNames,
  checkWord,
  optionError,
} from '../../base/option-checks.ts';
import { findLaneError } from './machine/interest-row.ts';
import {
  type CurrentGroupStrategy,
  strategyAliases,
  type EventHandler,
  type Gap,
  groupStrategies,
  type OverflowPolicy,
  type SubscribeOptions,
} from './api.ts';
import { findReceiverVersion } from './event-version.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';
import { hasTopic } from './responses.ts';
import type { TopicPartition } from '../../base/partition.ts';
import { awaitedHandler, onlyPartition, reportsFailures, type SinkOptions } from './bypass.ts';

/** Internal option that marks a subscription, responder or consumer of scalebus itself. `createBuiltInBus` sets it. */
export const builtIn: unique symbol = Symbol.for('scalebus.builtIn');

type InternalOptions = SinkOptions & {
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
  readonly concurrencyMax: number;
  readonly queueMax: number;
  readonly overflow: OverflowPolicy;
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
export function resolveSubscribeOptions(options: SubscribeOptions): ResolvedSubscribeOptions {
  return options === noSubscribeOptions ? defaults : resolve(options);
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
  return Math.max(1, Math.min(64, Math.floor((options.queueMax + options.concurrencyMax) / 4)));
}

/**
 * Maximum number of lossless subscriptions per node that get events from other nodes. Each needs a lane from every
 * peer.
 */
export const lanesOfNodeMax = 1024;

/** The default options. All subscriptions without options share one resolved object. */
export const noSubscribeOptions: SubscribeOptions = Object.freeze({});

function resolve(options: SubscribeOptions & InternalOptions): ResolvedSubscribeOptions {
  checkOptionNames(options, optionNames, 'a subscription');
  const overflow = resolveOverflow(options.overflow);
  const concurrencyMax = options.concurrencyMax ?? 256;
  checkNumber('concurrencyMax', concurrencyMax, 1, Number.POSITIVE_INFINITY);
  const queueMax = overflow === 'latest' ? 1 : (options.queueMax ?? 1024);
  checkNumber('queueMax', queueMax, 1, queueLimit);
  const priority = options.priority ?? 0;
  checkInteger('priority', priority, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
  const measureEvery = options.measureEvery ?? 0;
  checkInteger('measureEvery', measureEvery, 0, Number.MAX_SAFE_INTEGER);
  const local = options.local ?? true;
  const broker = options.broker ?? true;
  checkFlag('local', local);
  checkFlag('broker', broker);
  for (const name of ['decode', 'onGap', 'onDropped'] as const) {
    if (options[name] !== undefined) checkFunction(name, options[name]);
  }
  if (!local && !broker) fail('local', 'local and broker are both false, so no event can arrive');
  return {
    id: options.id === undefined ? undefined : resolveName('id', options.id),
    local,
    broker,
    group: resolveGroup(options),
    priority,
    concurrencyMax,
    queueMax,
    overflow,
    decode: options.decode,
    measureEvery,
    onGap: options.onGap,
    onDropped: options.onDropped,
    warnsOfDrops: options.onDropped === undefined && (options.overflow === undefined || overflow === 'block'),
    ...resolveInternal(options),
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

function resolveOverflow(overflow: OverflowPolicy = 'drop-oldest'): OverflowPolicy {
  checkWord('overflow', overflow, overflowPolicies);
  return overflow;
}

/** Upper bound of `queueMax`. */
export const queueLimit = 10_000_000;

/** Maximum length of a group name or subscription id. Both are sent to every peer. */
const nameLengthMax = 128;

const optionNames: ReadonlySet<string> = new Set<keyof SubscribeOptions>([
  'id',
  'local',
  'broker',
  'group',
  'priority',
  'concurrencyMax',
  'queueMax',
  'overflow',
  'only',
  'decode',
  'measureEvery',
  'onGap',
  'onDropped',
]);

const groupNames: ReadonlySet<string> = new Set(['name', 'strategy']);

/** The valid values of `overflow`. */
export const overflowPolicies: ReadonlySet<string> = new Set<OverflowPolicy>([
  'block',
  'drop-oldest',
  'drop-newest',
  'latest',
  'error',
]);

const strategies: ReadonlySet<string> = new Set(groupStrategies);

const defaults: ResolvedSubscribeOptions = resolve({});

function resolveGroup(options: SubscribeOptions): ResolvedSubscribeOptions['group'] {
  const { group } = options;
  if (group === undefined) return undefined;
  checkOptionNames(group, groupNames, 'group');
  const name = resolveName('group.name', group.name);
  const { strategy } = group;
  const version = findReceiverVersion(options)?.version;
  const identity = version === undefined ? { name } : { name, version };
  if (strategy === 'hashed' || strategy === 'least-in-flight') {
    return { ...identity, strategy: strategyAliases[strategy] };
  }
  checkWord('group.strategy', strategy, strategies);
  return { ...identity, strategy };
}

function resolveName(option: string, name: string): string {
  if (typeof name === 'string' && name !== '' && name.length <= nameLengthMax) return name;
  throw optionError(option, `give a string of 1 to ${nameLengthMax} characters`, name);
}

function fail(option: string, why: string): never {
  throw new ClusterError('invalid-options', `${option}: ${why}`);
}
