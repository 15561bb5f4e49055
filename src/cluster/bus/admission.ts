import { ClusterError } from '../../base/errors.ts';
import type { WarningLog } from '../../base/warning-log.ts';
import type { CurrentGroupStrategy, OnlyValues, SubscribeOptions } from './api.ts';
import { LocalGroups } from './local-groups.ts';
import { assertAllowed, type BusHooks } from './hooks.ts';
import type { Outlet } from './outlet.ts';
import { findPatternHint } from './pattern-hint.ts';
import {
  assertAnnounceable,
  hasOwnLane,
  lanesOfNodeMax,
  resolveSubscribeOptions,
  type ResolvedSubscribeOptions,
} from './subscribe-options.ts';
import { createSubscriptionFilter, type SubscriptionFilter } from './subscription-filter.ts';

/** The bus method whose call is being admitted. */
export type AdmissionAction = 'subscribe' | 'respond';

/** The validated options and patterns of a subscription or responder. */
export interface Admitted {
  readonly resolved: ResolvedSubscribeOptions;
  readonly filter: SubscriptionFilter;
  /** Grows by one with each admitted subscription or responder. */
  readonly order: number;
}

/**
 * Decides whether a subscription or responder may be added to the bus of this node. `BusCore` calls it for each
 * `subscribe`, `respond` and `update`. It checks the options, the `allow` hook, the strategy of the group, and the
 * number of dedicated lanes. A *dedicated lane* is the separate channel that every other node opens for a subscription
 * with `overflow: 'block'`.
 */
export class Admission {
  readonly #deps: AdmissionDeps;
  readonly #groups = new LocalGroups();
  #nextOrder = 0;
  /** Number of subscriptions that have a dedicated lane from every peer. */
  #dedicatedLaneCount = 0;

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  /**
   * Validates and counts a new subscription or responder; the caller MUST call `leave` when it ends. Throws, and counts
   * nothing, if it is not allowed.
   */
  admit(action: AdmissionAction, patterns: string | readonly string[], options: SubscribeOptions): Admitted {
    let resolved = resolveSubscribeOptions(options, action);
    // The hook may change a topic, and with it the partition, so the publisher cannot know which one wants the event.
    if (resolved.partition !== undefined && this.#deps.hooks.onDeliver !== undefined) {
      resolved = { ...resolved, partition: undefined };
    }
    const filter = this.admitUpdate(action, patterns, options.only, resolved);
    this.assertCanAnnounce(resolved, filter);
    const needsLane = action === 'subscribe' && hasLane(resolved);
    if (needsLane) this.#assertLaneFree();
    this.#joinGroup(action, resolved);
    if (needsLane) this.#dedicatedLaneCount += 1;
    const order = this.#nextOrder;
    this.#nextOrder += 1;
    return { resolved, filter, order };
  }

  /** Checks new patterns for an existing subscription or responder. */
  admitUpdate(
    action: AdmissionAction,
    patterns: string | readonly string[],
    only: OnlyValues | undefined,
    { isBuiltIn }: ResolvedSubscribeOptions,
  ): SubscriptionFilter {
    const { hooks, self, warnings } = this.#deps;
    const filter = createSubscriptionFilter(patterns, only);
    for (const { text } of filter.patterns) {
      assertAllowed(hooks, { action, topic: text, node: self });
      // Built-in features subscribe on behalf of clients, whose patterns are not the operator's to correct.
      const hint = isBuiltIn === true ? undefined : findPatternHint(text);
      if (hint !== undefined) warnings.warn(hint, action, { pattern: text });
    }
    return filter;
  }

  /** Throws if the subscription could not be announced to other nodes. */
  assertCanAnnounce(options: ResolvedSubscribeOptions, filter: SubscriptionFilter): void {
    if (this.#deps.outlet !== undefined) assertAnnounceable(options, filter);
  }

  /** The strategy that this node's members of a group use. */
  findStrategy(group: string): CurrentGroupStrategy | undefined {
    return this.#groups.findStrategy(group);
  }

  /** Releases the group membership and lane of a subscription or responder that has ended. */
  leave(action: AdmissionAction, options: ResolvedSubscribeOptions): void {
    this.#groups.leave(options, kinds[action]);
    if (action === 'subscribe' && hasLane(options)) this.#dedicatedLaneCount -= 1;
  }

  /** Throws if this node already has as many dedicated lanes as peers accept. */
  #assertLaneFree(): void {
    if (this.#deps.outlet === undefined || this.#dedicatedLaneCount < lanesOfNodeMax) return;
    throw new ClusterError(
      'too-large',
      `a node may have at most ${lanesOfNodeMax} block subscriptions that get events from other nodes`,
    );
  }

  #joinGroup(action: AdmissionAction, options: ResolvedSubscribeOptions): void {
    const { group, broker } = options;
    if (group !== undefined && broker) this.#deps.outlet?.checkGroup(group.name, group.strategy);
    this.#groups.join(options, kinds[action]);
  }
}

export interface AdmissionDeps {
  /** This node's name. */
  readonly self: string;
  readonly hooks: BusHooks;
  readonly warnings: WarningLog;
  /** The connection of the bus to other nodes. `undefined` in a bus without a cluster. */
  readonly outlet: Outlet | undefined;
}

const kinds = { subscribe: 'subscription', respond: 'responder' } as const;

/** Whether a subscription needs a dedicated lane. The option `broker` means that it accepts events from other nodes. */
function hasLane(options: ResolvedSubscribeOptions): boolean {
  return options.broker && hasOwnLane(options);
}
