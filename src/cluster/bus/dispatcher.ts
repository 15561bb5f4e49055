import { after, type Clock } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { findTopicError, parsePattern } from '../../base/topic.ts';
import { runOutside } from '../../io/nodejs/async-context.ts';
import type { BusEvent, PublishOptions, Receipt } from './api.ts';
import { Barrier } from './barrier.ts';
import type { Bypassed, ChooseBypassed } from './bypass.ts';
import { bypassHeader, groupOnlyMark } from './bypass-mark.ts';
import { emptyReceipt } from './delivery-plan.ts';
import { noHeaders, OwnEvent, SharedEvent, type EventMetadata } from './event.ts';
import { checkHeaderStrings } from './event-options.ts';
import type { GroupElection, MatchedEvent } from './group-election.ts';
import type { LocalDelivery } from './local-delivery.ts';
import type { ConfirmListener, EventCopy, Outlet, Route, SendResult, Winners } from './outlet.ts';
import { noOptions } from './publish-options.ts';

export interface DispatcherDeps {
  readonly clock: Clock;
  readonly self: NodeId;
  readonly delivery: LocalDelivery;
  readonly outlet: Outlet | undefined;
  readonly election: GroupElection;
}

/** An event that has passed the hooks, and whose subscriptions have been looked up. */
export interface RoutedEvent extends MatchedEvent {
  /** True if `topic` is the pattern of a broadcast. */
  readonly broadcast: boolean;
  /** Set if the publisher waits for a confirmation. */
  readonly observer?: PublishObserver | undefined;
  /** The value of `bypassHeader`, which makes the receiving nodes skip some of their subscriptions. */
  readonly mark?: string | undefined;
  /** If set, sending to other nodes may be delayed for batching until this function calls its argument. */
  readonly later?: Bypassed['later'];
  /** The ids of the subscriptions that `mark` lists. */
  readonly bypassed?: readonly string[] | undefined;
}

/** Observes one confirmed publish. */
export interface PublishObserver {
  /** A countdown latch that opens when the local handlers are done. Set only if the publisher waits for them. */
  readonly done: Barrier | undefined;
  /** Receives the outcome of each copy for another node. */
  readonly confirmListener: ConfirmListener;
  /** Selects the groups and subscriptions to skip, because the caller delivers to them itself. */
  readonly choose: ChooseBypassed | undefined;
}

/** The result of sending a confirmed event. */
export interface ObservedPublish {
  readonly receipt: Receipt;
  readonly accepted: readonly EventCopy[];
  readonly refused: readonly EventCopy[];
  readonly unsendable?: SendResult['unsendable'];
  /** Number of groups that miss the event because no member could be chosen. */
  readonly lostGroups: number;
  /** Checks whether a node got its copies only for groups, so that other members can take its place. */
  readonly isOnlyForGroups: (node: string) => boolean;
  /** Chooses new members for groups whose copy certainly never arrived, and sends the event to them. */
  readonly chooseOtherMembers: (groups: readonly string[], excludedNodes: ReadonlySet<string>) => RetryResult;
}

/** The result of choosing new group members. */
export interface RetryResult {
  readonly sent: SendResult;
  /** Number of groups for which a new member was chosen. */
  readonly groups: number;
  /** True when a member on this node was chosen; `done` opens when its handler is done. */
  readonly isLocal: boolean;
  readonly done: Barrier | undefined;
}

/**
 * Hands an event to its subscriptions, in three steps: it chooses one member of each group, queues a *copy* for each
 * other node that needs one, and runs the local handlers. This is the general path, which can handle any event.
 * `Publisher` has shortcuts for the simple cases.
 *
 * Invariants:
 * - An event is queued for other nodes before local handlers run, so events that those handlers publish cannot overtake
 *   it.
 * - A group chooses again only for a confirmed event whose copy was certainly not handled, or through
 *   `redeliverToGroup`.
 */
export class Dispatcher {
  readonly #deps: DispatcherDeps;
  /** The metadata that all events without options share. */
  readonly #plainMetadata: EventMetadata;

  constructor(deps: DispatcherDeps) {
    this.#deps = deps;
    this.#plainMetadata = { headers: noHeaders, source: deps.self.name, expiresAt: undefined };
  }

  /** Dispatches an event. `onSent` gets the copies for other nodes, and the number of groups without a member. */
  dispatch(event: RoutedEvent, value: unknown, onSent?: (sent: SendResult, lostGroups: number) => void): Receipt {
    const { recipients, route } = event;
    const chosen = this.#deps.election.chooseMembers(event);
    const sent = route === undefined || route.empty ? nothingSent : this.#send(event, value, route, chosen.remote);
    onSent?.(sent, chosen.dropped);
    const expected = recipients.receipt.local + chosen.local.length;
    let local = 0;
    if (expected > 0) {
      const localEvent = new SharedEvent(event.topic, value, this.metadataOf(event.options, event.mark));
      local = this.#deps.delivery.deliver(recipients, chosen.local, localEvent, event.observer?.done);
    }
    const dropped = sent.dropped + chosen.dropped + expected - local;
    return { local, nodes: sent.nodes, groups: chosen.groups, dropped };
  }

  /** Dispatches an event that has an `observer`, and returns what that needs to track the copies. */
  dispatchObserved(event: RoutedEvent, value: unknown): ObservedPublish {
    let sent = nothingSent;
    let lostGroups = 0;
    const receipt = this.dispatch(event, value, (result, lostCount) => {
      sent = result;
      lostGroups = lostCount;
    });
    return {
      receipt,
      unsendable: sent.unsendable,
      lostGroups,
      isOnlyForGroups: (node) =>
        event.route === undefined || this.#deps.outlet?.hasUngrouped(event.route, node) !== true,
      accepted: sent.accepted,
      refused: sent.refused,
      chooseOtherMembers: (groups, excludedNodes) => this.#dispatchToGroups(event, value, groups, excludedNodes),
    };
  }

  /** Hands an event that one member of a group has not handled to another member, and to nobody else. */
  redeliverToGroup(received: BusEvent, group: string, observer: PublishObserver): ObservedPublish {
    const { topic, value, headers } = received;
    const ttlMs = (OwnEvent.findExpiry(received) ?? Infinity) - this.#deps.clock.now();
    if (ttlMs < 0) return nothingPublished;
    // `groupOnlyMark` makes the receiving node deliver the event to the group alone. It must fit into the headers.
    checkHeaderStrings({ [bypassHeader]: groupOnlyMark, ...headers });
    // An event whose topic is not a valid topic came from a broadcast, and has a pattern there.
    const broadcast = findTopicError(topic) !== undefined;
    const options = { headers, ...(ttlMs < Infinity && { ttlMs }) };
    const event = { topic, broadcast, options, observer, mark: groupOnlyMark };
    const { sent, isLocal, done } = this.#dispatchToGroups(event, value, [group], new Set());
    // The barriers are countdown latches. If a member on this node was chosen, it has a new barrier: keep the caller's
    // closed until that one opens, and release the count with which the new one started.
    if (done !== undefined) observer.done?.include(done);
    done?.settle(true);
    return {
      receipt: { ...emptyReceipt, local: Number(isLocal), nodes: sent.nodes },
      lostGroups: 0,
      isOnlyForGroups: () => true,
      accepted: sent.accepted,
      refused: sent.refused,
      chooseOtherMembers: (groups, lost) => this.#dispatchToGroups(event, value, groups, lost),
    };
  }

  /** Returns what the handlers of this node see of an event besides its topic and value. */
  metadataOf(options: PublishOptions, mark?: string): EventMetadata {
    if (options === noOptions) return this.#plainMetadata;
    const { ttlMs, headers } = options;
    return {
      headers: headers ?? noHeaders,
      source: this.#deps.self.name,
      expiresAt: ttlMs === undefined ? undefined : after(this.#deps.clock.now(), ttlMs),
      mark,
    };
  }

  /** Queues copies for the nodes of `route`, if there is one, and for those of the chosen group members. */
  #send(event: UnroutedEvent, value: unknown, route: Route | undefined, winners: Winners | undefined): SendResult {
    const { outlet } = this.#deps;
    if (outlet === undefined) return nothingSent;
    const { topic, broadcast, options, mark } = event;
    return outlet.send({
      route,
      topic,
      broadcast,
      value,
      headers: mark === undefined ? (options.headers ?? noHeaders) : { [bypassHeader]: mark, ...options.headers },
      key: options.key,
      ttlMs: options.ttlMs,
      winners,
      confirm: event.observer?.confirmListener,
      later: event.later,
      bypassed: event.bypassed,
    });
  }

  /** Chooses new members for some groups of an event, and hands the event only to those. */
  #dispatchToGroups(
    event: UnroutedEvent,
    value: unknown,
    groups: readonly string[],
    excludedNodes: ReadonlySet<string>,
  ): RetryResult {
    const { delivery, outlet, election } = this.#deps;
    if (groups.length === 0 || outlet === undefined) return nothingRetried;
    const matched = this.#matchGroups(event, outlet, new Set(groups));
    const chosen = election.chooseMembers(matched, excludedNodes);
    const sent = chosen.remote === undefined ? nothingSent : this.#send(event, value, undefined, chosen.remote);
    if (chosen.local.length === 0) return { sent, groups: chosen.groups, isLocal: false, done: undefined };
    // The barrier of the first attempt may already be open.
    const done = event.observer?.done && new Barrier(event.observer.done.isPaced);
    const localEvent = new SharedEvent(event.topic, value, this.metadataOf(event.options));
    // The current async context belongs to whatever reported the failure of the first member, not to the publisher. The
    // new handler must not inherit it.
    const isLocal = runOutside(() => delivery.deliver(matched.recipients, chosen.local, localEvent, done)) > 0;
    return { sent, groups: chosen.groups, isLocal, done };
  }

  /** Looks up the current members of the named groups, and omits all other subscriptions. */
  #matchGroups({ topic, broadcast, options }: UnroutedEvent, outlet: Outlet, names: ReadonlySet<string>): MatchedEvent {
    const { delivery } = this.#deps;
    const patterns = broadcast ? parsePattern(topic) : undefined;
    const { tiered, groups } = (patterns ? delivery.findOverlap(patterns) : delivery.find(topic).match).own;
    const route = patterns ? outlet.findOverlap(patterns) : outlet.find(topic);
    const isNamed = ({ name }: { readonly name: string }): boolean => names.has(name);
    return {
      topic,
      options,
      recipients: { plain: [], only: undefined, tiered, receipt: emptyReceipt, groups: groups.filter(isNamed) },
      route: { ...route, groups: route.groups.filter(isNamed) },
    };
  }
}

type UnroutedEvent = Omit<RoutedEvent, 'recipients' | 'route'>;

const nothingSent: SendResult = { nodes: 0, dropped: 0, accepted: [], refused: [] };

const nothingRetried: RetryResult = { sent: nothingSent, groups: 0, isLocal: false, done: undefined };

/** The result for a confirmed event that a hook has dropped, or that has expired. */
export const nothingPublished: ObservedPublish = {
  receipt: emptyReceipt,
  accepted: [],
  refused: [],
  lostGroups: 0,
  isOnlyForGroups: () => true,
  chooseOtherMembers: () => nothingRetried,
};
