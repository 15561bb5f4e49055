import { ClusterError } from '../../base/errors.js';
import {
  checkFlag,
  checkFunction,
  checkInteger,
  checkNumber,
  checkOptionNames,
  checkWord,
  optionError,
} from '../../base/option-checks.js';
import { findLaneFault } from './machine/interest-row.js';
import {
  type CurrentGroupStrategy,
  deprecatedGroupStrategies,
  type EventHandler,
  type Gap,
  groupStrategies,
  type OverflowPolicy,
  type SubscribeOptions,
} from './api.js';
import type { SubscriptionFilter } from './subscription-filter.js';
import { hasTopic } from './answers.js';
import { awaitedHandler, reportsFailures, type SinkOptions } from './bypass.js';

/** An option that marks a subscription, responder or consumer of scalebus itself. `createBuiltInBus` gives it. */
export const builtIn: unique symbol = Symbol.for('scalebus.builtIn');

type InternalOptions = SinkOptions & {
  readonly [hasTopic]?: (topic: string) => boolean;
  readonly [builtIn]?: boolean;
};

/** `SubscribeOptions` with all defaults applied. */
export interface ResolvedSubscribeOptions {
  /** `undefined`: the subscription is named by its number. */
  readonly id: string | undefined;
  readonly local: boolean;
  readonly broker: boolean;
  readonly group: ResolvedGroup | undefined;
  readonly priority: number;
  readonly concurrencyMax: number;
  readonly queueMax: number;
  readonly overflow: OverflowPolicy;
  readonly decode: ((value: unknown) => unknown) | undefined;
  /** 0: nothing is measured. */
  readonly measureEvery: number;
  readonly onGap: ((gap: Gap) => void) | undefined;
  readonly onDropped: ((count: number) => void) | undefined;
  /** The program has neither chosen to drop events nor listens to drops, so only the log can tell of them. */
  readonly warnsOfDrops: boolean;
  /** See `hasTopic`. */
  readonly has?: (topic: string) => boolean;
  /** See `awaitedHandler`. */
  readonly awaited?: EventHandler;
  /** See `reportsFailures`. */
  readonly reportsFailures?: true;
  /** See `builtIn`. */
  readonly isBuiltIn?: true;
}

/** The group of a subscription or responder. */
export interface ResolvedGroup {
  readonly name: string;
  readonly strategy: CurrentGroupStrategy;
  /** The program gave the old name of the strategy, and `explain` gives that back. */
  readonly hasOldName?: boolean;
}

/** Applies defaults and checks; throws `invalid-options` with the name of the option. */
export function resolveSubscribeOptions(options: SubscribeOptions): ResolvedSubscribeOptions {
  return options === noSubscribeOptions ? defaults : resolve(options);
}

/** True when the subscription has its own lane from each peer: lossless ones do. */
export function hasOwnLane(options: ResolvedSubscribeOptions): boolean {
  return options.overflow === 'block';
}

/**
 * True when events may arrive on the shared lane. Older nodes send the events of a group there, even for lossless
 * members.
 */
export function usesSharedLane(options: ResolvedSubscribeOptions): boolean {
  return !hasOwnLane(options) || options.group !== undefined;
}

/**
 * Throws `invalid-options` when peers could not learn the filter of a subscription: it would get no events, or the
 * wrong ones.
 */
export function assertTravels(options: ResolvedSubscribeOptions, filter: SubscriptionFilter): void {
  if (!options.broker) return;
  if (options.group !== undefined && filter.only !== undefined) {
    fail(
      'only',
      'other nodes cannot apply it when they choose a member of a group; set broker to false, or use no group',
    );
  }
  if (!hasOwnLane(options)) return;
  const fault = findLaneFault(
    filter.patterns.map(({ text }) => text),
    options.group?.name,
  );
  if (fault === undefined) return;
  fail('overflow', `a block subscription that gets events from other nodes has ${fault}; split it into several`);
}

/**
 * Events in one item of a lossless lane: a quarter of what the subscription can hold, so that several items are on
 * their way.
 */
export function laneBatchMax(options: ResolvedSubscribeOptions): number {
  return Math.max(1, Math.min(64, Math.floor((options.queueMax + options.concurrencyMax) / 4)));
}

/** Most lossless subscriptions of one node that get events from other nodes: each needs a lane from every peer. */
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
    group: resolveGroup(options.group),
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
): Pick<ResolvedSubscribeOptions, 'has' | 'awaited' | 'reportsFailures' | 'isBuiltIn'> {
  return {
    ...(options[hasTopic] && { has: options[hasTopic] }),
    ...(options[awaitedHandler] && { awaited: options[awaitedHandler] }),
    ...(options[reportsFailures] && { reportsFailures: true }),
    ...(options[builtIn] === true && { isBuiltIn: true }),
  };
}

function resolveOverflow(overflow: OverflowPolicy = 'drop-oldest'): OverflowPolicy {
  checkWord('overflow', overflow, overflowPolicies);
  return overflow;
}

/** Largest `queueMax`. */
export const queueLimit = 10_000_000;

/** Longest group name and subscription id. Both travel to every peer. */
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

/** What may happen when a queue is full. */
export const overflowPolicies: ReadonlySet<string> = new Set<OverflowPolicy>([
  'block',
  'drop-oldest',
  'drop-newest',
  'latest',
  'error',
]);

const strategies: ReadonlySet<string> = new Set(groupStrategies);

const defaults: ResolvedSubscribeOptions = resolve({});

function resolveGroup(group: SubscribeOptions['group']): ResolvedSubscribeOptions['group'] {
  if (group === undefined) return undefined;
  checkOptionNames(group, groupNames, 'group');
  const name = resolveName('group.name', group.name);
  const { strategy } = group;
  if (strategy === 'hashed' || strategy === 'least-in-flight') {
    return { name, strategy: deprecatedGroupStrategies[strategy], hasOldName: true };
  }
  checkWord('group.strategy', strategy, strategies);
  return { name, strategy };
}

function resolveName(option: string, name: string): string {
  if (typeof name === 'string' && name !== '' && name.length <= nameLengthMax) return name;
  throw optionError(option, `give a string of 1 to ${nameLengthMax} characters`, name);
}

function fail(option: string, why: string): never {
  throw new ClusterError('invalid-options', `${option}: ${why}`);
}
