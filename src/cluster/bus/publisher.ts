import { after, type Clock } from '../../base/clock.js';
import type { NodeId } from '../../base/ids.js';
import type { Random } from '../../base/random.js';
import { findBusTenant } from '../../base/tenant-names.js';
import { findTopicError, parsePattern } from '../../base/topic.js';
import { runOutside } from '../../io/nodejs/async-context.js';
import { chooseCandidate, isFreeStrategy, legacyNameOf, type Candidate } from './machine/group.js';
import type { BusEvent, CurrentGroupStrategy, PublishOptions, Receipt } from './api.js';
import { type Bypassed, type ChooseBypassed, applyBypass } from './bypass.js';
import { bypassHeader, groupOnlyMark } from './bypass-mark.js';
import { addWinner, laneToCandidate, nodeToCandidate } from './candidate.js';
import { noHeaders, OwnEvent, SharedEvent, type EventMetadata } from './event.js';
import { checkHeaderStrings } from './event-options.js';
import type { ExplainedGroup } from './explain.js';
import { Barrier } from './barrier.js';
import { assertAllowed, assertSynchronous, type BusHooks, type Draft } from './hooks.js';
import { isFull, type LocalDelivery } from './local-delivery.js';
import type {
  ConfirmListener,
  EventCopy,
  LaneWinner,
  Outlet,
  Route,
  RouteGroup,
  SendResult,
  Winners,
} from './outlet.js';
import { emptyReceipt, type Recipients, type RecipientGroup } from './delivery-plan.js';
import { checkHookedOptions, checkPublishOptions, findPackedOption } from './publish-options.js';
import type { Subscriber } from './subscriber.js';
import { tenantTurnsOf } from './tenant-turns.js';
import { toReceived } from '../../io/codec/data-codec.js';

export interface PublisherDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly self: NodeId;
  readonly delivery: LocalDelivery;
  readonly outlet: Outlet | undefined;
  readonly hooks: BusHooks;
  /** Refuses values that cannot be sent to other nodes, even when they stay on this node. */
  readonly checkValues: boolean;
}

/**
 * Routes the events that this node publishes. For each call from `BusCore`, it runs the hooks, finds the local
 * recipients and the route to other nodes, chooses one member of each group, sends, delivers locally, and returns the
 * receipt. It keeps no state between events.
 *
 * A *group* is a set of subscriptions, on any nodes, of which only one gets each event. Choosing those members is the
 * event's *election*. The `Outlet` sends to other nodes on *lanes*, and a *copy* is one event on one lane. Each peer
 * has one shared lane, and one more for each *lossless* subscription (`overflow: 'block'`).
 *
 * Recipients and routes are cached with the `receipt` that a successful publish returns. So `recipients.receipt.local`
 * is the number of local subscriptions outside groups, and `route.receipt.nodes` the number of peers that have such
 * subscriptions on their shared lane. `route.isPlain` means that none outside groups needs a lane of its own.
 *
 * `#publishRouted` is the general path. Fast paths skip it for events without hooks or groups that stay on this node,
 * or that have no options and use only shared lanes.
 *
 * Invariants:
 * - An event is queued for other nodes before local handlers run, so events that those handlers publish cannot overtake
 *   it.
 * - The publisher chooses the node for each group. That node chooses the member, except that the publisher also chooses
 *   among lossless members, which have their own lanes.
 * - A group chooses again only for a confirmed event whose copy was certainly not handled, or through
 *   `redeliverToGroup`.
 */
export class Publisher {
  readonly #deps: PublisherDeps;
  readonly #delivery: LocalDelivery;
  readonly #outlet: Outlet | undefined;
  readonly #plainMetadata: EventMetadata;
  /** True if an `onPublish` or `allow` hook exists, which disables the fast paths. */
  readonly #hasHooks: boolean;

  constructor(deps: PublisherDeps) {
    this.#deps = deps;
    this.#delivery = deps.delivery;
    this.#outlet = deps.outlet;
    this.#plainMetadata = { headers: noHeaders, source: deps.self.name, expiresAt: undefined };
    this.#hasHooks = deps.hooks.onPublish !== undefined || deps.hooks.allow !== undefined;
  }

  publish(topic: string, value: unknown, options: PublishOptions): Receipt {
    if (options !== noOptions) checkPublishOptions(options);
    if (this.#hasHooks) return this.#publishHooked(topic, value, options);
    const found = this.#delivery.find(topic);
    const recipients = found.match.own;
    const route = this.#outlet?.find(found.topic);
    const hasGroups = hasGroupsToChoose(recipients.groups, route, options);
    const hasRemoteReceivers = route !== undefined && !route.empty && (!route.isPlain || route.receipt.nodes > 0);
    if (hasRemoteReceivers && route.isPlain && !hasGroups && hasNoOptionsToSend(options)) {
      return this.#publishPlain(found.topic, { recipients, route }, value);
    }
    if (hasRemoteReceivers || hasGroups) {
      return this.#publishRouted({ topic: found.topic, broadcast: false, recipients, route, options }, value);
    }
    // The fast path: only subscriptions of this node outside groups, or nobody.
    if (recipients.receipt.local === 0) return emptyReceipt;
    const event = new SharedEvent(found.topic, this.#evaluate(value), this.#metadataOf(options));
    const local = this.#delivery.deliver(recipients, noMembers, event);
    return local === recipients.receipt.local
      ? recipients.receipt
      : { ...emptyReceipt, local, dropped: recipients.receipt.local - local };
  }

  staysLocal(topic: string, options: PublishOptions): boolean {
    // A hook may change the topic.
    if (this.#deps.hooks.onPublish !== undefined) return false;
    const route = this.#outlet?.find(this.#delivery.find(topic).topic);
    return (
      route === undefined ||
      route.empty ||
      (route.isPlain && route.receipt.nodes === 0 && !hasGroupsToChoose([], route, options))
    );
  }

  broadcast(pattern: string, value: unknown, options: PublishOptions): Receipt {
    if (options !== noOptions) checkPublishOptions(options);
    const patterns = parsePattern(pattern);
    // The hook gets each alternative in normal form, so that another spelling cannot bypass it.
    for (const { text } of patterns) this.#assertAllowed('broadcast', text);
    const recipients = this.#delivery.findOverlap(patterns).own;
    const route = this.#outlet?.findOverlap(patterns);
    const topic = pattern.startsWith('/') ? pattern : `/${pattern}`;
    return this.#publishRouted({ topic, broadcast: true, recipients, route, options }, value);
  }

  /**
   * Publishes an event whose publisher waits for a confirmation. The observer gets the outcomes from other nodes, and
   * its barrier stays closed until the local handlers have finished.
   */
  publishObserved(topic: string, value: unknown, options: PublishOptions, observer: PublishObserver): ObservedPublish {
    const draft = this.#runHooks(topic, value, options);
    if (draft === undefined) return nothingPublished;
    const evaluated = this.#evaluate(draft.value);
    const event = this.#route(draft, evaluated, observer.choose, observer);
    let sent = noSend;
    const receipt = this.#publishRouted(event, evaluated, (result) => {
      sent = result;
    });
    return {
      receipt,
      accepted: sent.accepted,
      refused: sent.refused,
      chooseOtherMembers: (groups, lost) => this.#sendAgain(event, evaluated, groups, lost),
    };
  }

  /**
   * The fast path of a confirmed publish. Does nothing and returns `undefined` if the event involves hooks, groups or
   * other nodes.
   */
  publishLocal(topic: string, value: unknown, options: PublishOptions, done: Barrier | undefined): Receipt | undefined {
    // A value may be given as a function, which could add subscriptions when it is called. The recipients that are
    // looked up below would then be out of date.
    if (this.#hasHooks || typeof value === 'function') return undefined;
    const found = this.#delivery.find(topic);
    const recipients = found.match.own;
    if (recipients.groups.length > 0 || this.#outlet?.find(found.topic).empty === false) return undefined;
    const event = new SharedEvent(found.topic, this.#evaluate(value), this.#metadataOf(options));
    const { receipt } = recipients;
    const local = receipt.local === 0 ? 0 : this.#delivery.deliver(recipients, noMembers, event, done);
    return local === receipt.local ? receipt : { ...emptyReceipt, local, dropped: receipt.local - local };
  }

  /**
   * Publishes an event, but skips the groups and subscriptions that `choose` selects, because the caller delivers it to
   * those itself. For example, an acknowledged device report reaches streams, rules and bridges through calls that are
   * retried, and they must not get it from the bus as well.
   */
  publishWithBypass(topic: string, value: unknown, options: PublishOptions, choose: ChooseBypassed): Receipt {
    checkHookedOptions(options);
    const draft = this.#runHooks(topic, value, options);
    if (draft === undefined) return emptyReceipt;
    const evaluated = this.#evaluate(draft.value);
    return this.#publishRouted(this.#route(draft, evaluated, choose), evaluated);
  }

  /**
   * Hands an event that one member of a group has not handled to another member, and to nobody else. `except` lists
   * other nodes that must not be chosen.
   */
  redeliverToGroup(
    event: BusEvent,
    group: string,
    except: readonly string[],
    observer: PublishObserver,
  ): ObservedPublish {
    const { topic, value, headers } = event;
    const ttlMs = (OwnEvent.findExpiry(event) ?? Infinity) - this.#deps.clock.now();
    if (ttlMs < 0) return nothingPublished;
    // `groupOnlyMark` makes the receiving node deliver the event to the group alone. Check that it fits into the
    // headers.
    checkHeaderStrings({ [bypassHeader]: groupOnlyMark, ...headers });
    // An event whose topic is not a valid topic came from a broadcast, and has a pattern there.
    const broadcast = findTopicError(topic) !== undefined;
    const routed = {
      topic,
      broadcast,
      options: { headers, ...(ttlMs < Infinity && { ttlMs }) },
      watch: observer,
      mark: groupOnlyMark,
    };
    const { sent, isLocal, done } = this.#sendAgain(routed, value, [group], new Set(except));
    // The barriers are countdown latches. If a member on this node was chosen, it has a new barrier: keep the caller's
    // closed until that one opens, and release the count with which the new one started.
    observer.done?.hold();
    done?.whenOpen(() => observer.done?.settle(done.failed === 0));
    done?.settle(true);
    return {
      receipt: { ...emptyReceipt, local: Number(isLocal), nodes: sent.nodes },
      accepted: sent.accepted,
      refused: sent.refused,
      chooseOtherMembers: (groups, lost) => this.#sendAgain(routed, value, groups, new Set([...except, ...lost])),
    };
  }

  /**
   * Returns the node that would be chosen for a group now, or `undefined` if no member is reachable. `except` lists
   * other nodes that must not be chosen.
   */
  findMember(group: string, topic: string, key: string | undefined, except?: ReadonlySet<string>): string | undefined {
    const localGroup = findGroup(this.#delivery.find(topic).match.own.groups, group);
    const remoteGroup = findGroup(this.#outlet?.find(topic).groups ?? noGroups, group);
    return (localGroup ?? remoteGroup) && this.#chooseNode(localGroup, remoteGroup, { key: key ?? topic, except });
  }

  /** The groups of a topic, and who would be chosen. */
  explainGroups(topic: string): readonly ExplainedGroup[] {
    const { own } = this.#delivery.find(topic).match;
    const remoteGroups = this.#outlet?.find(topic).groups ?? noGroups;
    const self = this.#deps.self.name;
    return Array.from(groupNames(own.groups, remoteGroups), (name) => {
      const localGroup = own.groups.find((group) => group.name === name);
      const remoteGroup = remoteGroups.find((group) => group.name === name);
      const strategy = localGroup?.strategy ?? remoteGroup?.strategy ?? 'random';
      const localMembers =
        localGroup === undefined ? [] : [{ node: self, members: localGroup.members.length, usable: true }];
      const remoteMembers = (remoteGroup?.nodes ?? []).map(({ node, members, usable }) => ({ node, members, usable }));
      const winner = isFreeStrategy(strategy)
        ? undefined
        : this.#chooseNode(localGroup, remoteGroup, { key: topic, except: undefined });
      const strategyName = (localGroup ?? remoteGroup)?.hasOldName === true ? legacyNameOf(strategy) : strategy;
      return { name, strategy: strategyName, members: [...localMembers, ...remoteMembers], winner };
    });
  }

  /** The fast path to other nodes: no groups and no options. */
  #publishPlain(topic: string, { recipients, route }: PlainTargets, value: unknown): Receipt {
    const evaluated = this.#evaluate(value);
    // Send to other nodes first, so that events published by local handlers cannot overtake this one.
    const nodes = this.#outlet?.sendPlain(route, topic, evaluated) ?? 0;
    const { receipt } = route;
    const localCount = recipients.receipt.local;
    if (localCount === 0 && nodes === receipt.nodes) return receipt;
    const event = new SharedEvent(topic, evaluated, this.#plainMetadata);
    const local = localCount === 0 ? 0 : this.#delivery.deliver(recipients, noMembers, event);
    return { local, nodes, groups: 0, dropped: receipt.nodes - nodes + localCount - local };
  }

  #publishHooked(topic: string, value: unknown, options: PublishOptions): Receipt {
    const draft = this.#runHooks(topic, value, options);
    if (draft === undefined) return emptyReceipt;
    return this.#publishRouted(this.#route(draft, draft.value, undefined), draft.value);
  }

  #route(draft: Draft, value: unknown, choose: ChooseBypassed | undefined, observer?: PublishObserver): RoutedEvent {
    const { topic, match } = this.#delivery.find(draft.topic);
    const { options, mark, later, subscriptions } =
      choose === undefined ? { options: draft.options } : applyBypass({ ...draft, topic, value }, choose);
    const route = this.#outlet?.find(topic);
    return {
      topic,
      broadcast: false,
      recipients: match.own,
      route,
      options,
      watch: observer,
      mark,
      later,
      bypassed: subscriptions,
    };
  }

  /** Runs the hooks. They see the topic in normal form, and may change, drop or refuse the event. */
  #runHooks(topic: string, value: unknown, options: PublishOptions): Draft | undefined {
    const draft = { topic: this.#delivery.find(topic).topic, value, options };
    this.#assertAllowed('publish', draft.topic);
    if (this.#deps.hooks.onPublish === undefined) return draft;
    const changed = assertSynchronous('onPublish', this.#deps.hooks.onPublish(draft));
    if (changed !== undefined && changed.options !== options) checkHookedOptions(changed.options);
    return changed;
  }

  #assertAllowed(action: 'publish' | 'broadcast', topic: string): void {
    assertAllowed(this.#deps.hooks, { action, topic, node: this.#deps.self.name });
  }

  /**
   * The general path, for groups, options and confirmations. Device reports take it too, because they have a key and
   * headers.
   */
  #publishRouted(routed: RoutedEvent, value: unknown, onSent?: (result: SendResult) => void): Receipt {
    const { recipients, route, options, watch } = routed;
    const hasRemoteReceivers = route !== undefined && !route.empty;
    if (!hasRemoteReceivers && recipients.receipt.local === 0 && recipients.groups.length === 0) return emptyReceipt;
    const evaluated = this.#evaluate(value);
    const election = this.#elect(routed, undefined);
    // To other nodes first: events that local handlers publish in response must not overtake this one.
    const sent = hasRemoteReceivers ? this.#send(routed, evaluated, election.winners) : noSend;
    onSent?.(sent);
    const expected = recipients.receipt.local + election.localMembers.length;
    const event =
      expected === 0 ? undefined : new SharedEvent(routed.topic, evaluated, this.#metadataOf(options, routed.mark));
    const local =
      event === undefined ? 0 : this.#delivery.deliver(recipients, election.localMembers, event, watch?.done);
    const dropped = sent.dropped + election.dropped + expected - local;
    return { local, nodes: sent.nodes, groups: election.groups, dropped };
  }

  #send(routed: RoutedEvent, value: unknown, winners: Winners | undefined): SendResult {
    const { route, options, watch, topic, broadcast, mark } = routed;
    if (this.#outlet === undefined) return noSend;
    return this.#outlet.send({
      route,
      topic,
      broadcast,
      value,
      packed: findPackedOption(options, this.#deps.hooks),
      headers: mark === undefined ? (options.headers ?? noHeaders) : { [bypassHeader]: mark, ...options.headers },
      key: options.key,
      ttlMs: options.ttlMs,
      winners,
      confirm: watch?.confirmListener,
      later: routed.later,
      bypassed: routed.bypassed,
    });
  }

  /** Chooses new members for groups whose copy certainly never arrived, and sends the event only to those. */
  #sendAgain(
    routed: Omit<RoutedEvent, 'recipients' | 'route'>,
    value: unknown,
    groups: readonly string[],
    excludedNodes: ReadonlySet<string>,
  ): RetryResult {
    if (groups.length === 0 || this.#outlet === undefined) return nothingRetried;
    const names = new Set(groups);
    const patterns = routed.broadcast ? parsePattern(routed.topic) : undefined;
    const recipients = (patterns ? this.#delivery.findOverlap(patterns) : this.#delivery.find(routed.topic).match).own;
    const route = patterns ? this.#outlet.findOverlap(patterns) : this.#outlet.find(routed.topic);
    const retry: RoutedEvent = {
      ...routed,
      recipients: {
        plain: [],
        only: undefined,
        tiered: recipients.tiered,
        receipt: emptyReceipt,
        groups: recipients.groups.filter(({ name }) => names.has(name)),
      },
      route: { ...route, groups: route.groups.filter(({ name }) => names.has(name)) },
    };
    const election = this.#elect(retry, excludedNodes);
    const sent =
      election.winners === undefined ? noSend : this.#send({ ...retry, route: undefined }, value, election.winners);
    if (election.localMembers.length === 0) return { sent, isLocal: false, done: undefined };
    // The barrier of the first attempt may already be open.
    const done = routed.watch?.done === undefined ? undefined : new Barrier();
    const event = new SharedEvent(routed.topic, value, this.#metadataOf(routed.options));
    // The current async context belongs to whatever reported the failure of the first member, not to the publisher. The
    // new handler must not inherit it.
    const isLocal = runOutside(() => this.#delivery.deliver(retry.recipients, election.localMembers, event, done)) > 0;
    return { sent, isLocal, done };
  }

  #elect(routed: RoutedEvent, except: ReadonlySet<string> | undefined): Election {
    const { recipients, route } = routed;
    const remoteGroups = route?.groups ?? noGroups;
    if (!hasGroupsToChoose(recipients.groups, route, routed.options)) return noElection;
    const { soleMembers } = recipients;
    if (soleMembers !== undefined && remoteGroups.length === 0 && routed.options.exceptGroups === undefined) {
      return { localMembers: soleMembers, groups: soleMembers.length, dropped: 0, winners: undefined };
    }
    const tenant = findBusTenant(routed.topic);
    // Each of a tenant's rules is a group, so one event can need hundreds of choices. They take time on this node even
    // if the rules run elsewhere, so they count against the tenant's share of the event loop.
    if (tenant !== undefined) {
      tenantTurnsOf(this.#deps.clock).count(tenant, recipients.groups.length + remoteGroups.length);
    }
    return this.#electAmongMany(routed, remoteGroups, except);
  }

  #electAmongMany(
    routed: RoutedEvent,
    remoteGroups: readonly RouteGroup[],
    except: ReadonlySet<string> | undefined,
  ): Election {
    const { recipients } = routed;
    const choice = { key: routed.options.key ?? routed.topic, except };
    const chosen: Subscriber[] = [];
    const byNode = new Map<string, string[]>();
    const byLane: LaneWinner[] = [];
    let groups = 0;
    let dropped = 0;
    let unreachable = 0;
    for (const name of without(groupNames(recipients.groups, remoteGroups), routed.options.exceptGroups)) {
      const localGroup = findGroup(recipients.groups, name);
      const remoteGroup = findGroup(remoteGroups, name);
      const winner = this.#chooseNode(localGroup, remoteGroup, choice);
      if (winner === undefined) {
        unreachable += 1;
        continue;
      }
      groups += 1;
      if (winner !== this.#deps.self.name) {
        const lane = this.#chooseLane(remoteGroup, winner, choice.key);
        // `addWinner` fails if the node already has as many groups as one event can name.
        if (lane === undefined) dropped += addWinner(byNode, winner, name) ? 0 : 1;
        else byLane.push({ node: winner, lane, group: name });
      } else if (localGroup !== undefined) {
        const member = this.#delivery.chooseMember(localGroup, choice.key);
        if (member !== undefined) chosen.push(member);
      }
    }
    groups -= dropped;
    return {
      localMembers: chosen,
      groups,
      dropped: dropped + unreachable,
      winners: byNode.size + byLane.length === 0 ? undefined : { byNode, byLane },
    };
  }

  #chooseNode(
    localGroup: RecipientGroup | undefined,
    remoteGroup: RouteGroup | undefined,
    choice: NodeChoice,
  ): string | undefined {
    if (localGroup !== undefined && remoteGroup === undefined) return this.#deps.self.name;
    const strategy: CurrentGroupStrategy = localGroup?.strategy ?? remoteGroup?.strategy ?? 'random';
    const candidates: Candidate[] = localGroup === undefined ? [] : [this.#localCandidate(localGroup)];
    for (const member of remoteGroup?.nodes ?? []) {
      if (!isEligible(member, choice)) continue;
      candidates.push(nodeToCandidate(member));
    }
    if (shouldSkipLocal(localGroup, candidates)) candidates.shift();
    return candidates[chooseCandidate(strategy, candidates, choice.key, this.#deps.random)]?.name;
  }

  /**
   * Chooses the lane of the lossless member that gets the event. Returns `undefined` if the node chooses the member
   * itself.
   */
  #chooseLane(group: RouteGroup | undefined, node: string, key: string): string | undefined {
    const lanes = group?.nodes.find((member) => member.node === node)?.lanes;
    if (group === undefined || lanes === undefined || lanes.length === 0) return undefined;
    const candidates = lanes.map(laneToCandidate);
    return candidates[chooseCandidate(group.strategy, candidates, key, this.#deps.random)]?.name;
  }

  #localCandidate(group: RecipientGroup): Candidate {
    const { name, epoch } = this.#deps.self;
    const order = group.members.reduce((min, member) => Math.min(min, member.order), Number.MAX_SAFE_INTEGER);
    const inFlight = group.members.reduce((sum, member) => sum + member.inFlight, 0);
    const { members } = group;
    return { name, epoch, order, local: true, members: members.length, inFlight, isFull: members.every(isFull) };
  }

  /**
   * Calls a value that was given as a function. With `checkValues`, returns the value as another node would decode it.
   */
  #evaluate(value: unknown): unknown {
    const evaluated: unknown = typeof value === 'function' ? value() : value;
    return this.#deps.checkValues ? toReceived(evaluated) : evaluated;
  }

  #metadataOf(options: PublishOptions, mark?: string): EventMetadata {
    if (options === noOptions) return this.#plainMetadata;
    const { ttlMs, headers } = options;
    return {
      headers: headers ?? noHeaders,
      source: this.#deps.self.name,
      expiresAt: ttlMs === undefined ? undefined : after(this.#deps.clock.now(), ttlMs),
      mark,
      packed: findPackedOption(options, this.#deps.hooks),
    };
  }
}

/** The default options. The fast path compares by identity. */
export const noOptions: PublishOptions = Object.freeze({});

/** Observes one confirmed publish. */
export interface PublishObserver {
  /** A countdown latch that opens when the local handlers are done. Set only if the publisher waits for them. */
  readonly done: Barrier | undefined;
  /** Receives the outcome of each copy for another node. */
  readonly confirmListener: ConfirmListener;
  /** Selects the groups and subscriptions to skip, because the caller delivers to them itself. */
  readonly choose: ChooseBypassed | undefined;
}

/** The result of sending a confirmed publish. */
export interface ObservedPublish {
  readonly receipt: Receipt;
  readonly accepted: readonly EventCopy[];
  readonly refused: readonly EventCopy[];
  /** Chooses new members for groups whose copy certainly never arrived, and sends the event to them. */
  readonly chooseOtherMembers: (groups: readonly string[], excludedNodes: ReadonlySet<string>) => RetryResult;
}

/** The result of choosing new group members. */
export interface RetryResult {
  readonly sent: SendResult;
  /** True when a member on this node was chosen; `done` opens when its handler is done. */
  readonly isLocal: boolean;
  readonly done: Barrier | undefined;
}

/** An event on the general path, with its local recipients and its route. */
interface RoutedEvent {
  readonly topic: string;
  readonly broadcast: boolean;
  readonly recipients: Recipients;
  readonly route: Route | undefined;
  readonly options: PublishOptions;
  readonly watch?: PublishObserver | undefined;
  /** The value of `bypassHeader`, which makes the receiving nodes skip some of their subscriptions. */
  readonly mark?: string | undefined;
  /** If set, sending to other nodes may be delayed for batching until this function calls its argument. */
  readonly later?: Bypassed['later'];
  /** The ids of the subscriptions that `mark` lists. */
  readonly bypassed?: readonly string[] | undefined;
}

interface PlainTargets {
  readonly recipients: Recipients;
  readonly route: Route;
}

/** The members that were chosen for an event's groups. `winners` has those on other nodes. */
interface Election {
  readonly localMembers: readonly Subscriber[];
  readonly groups: number;
  /** Number of groups that have no reachable member, or that exceed the number that one event can name. */
  readonly dropped: number;
  readonly winners: Winners | undefined;
}

interface NodeChoice {
  readonly key: string;
  readonly except: ReadonlySet<string> | undefined;
}

function groupNames(localGroups: readonly RecipientGroup[], remoteGroups: readonly RouteGroup[]): ReadonlySet<string> {
  const names = new Set<string>();
  for (const { name } of localGroups) names.add(name);
  for (const { name } of remoteGroups) names.add(name);
  return names;
}

/** Index by name for long lists of groups. It never goes stale, because the lists of plans and routes are immutable. */
const groupIndexes = new WeakMap<object, ReadonlyMap<string, number>>();

/** Uses an index for long lists, because a linear search for each group would take quadratic time. */
function findGroup<Group extends { readonly name: string }>(groups: readonly Group[], name: string): Group | undefined {
  if (groups.length < 16) return groups.find((group) => group.name === name);
  let indexByName = groupIndexes.get(groups);
  if (indexByName === undefined) {
    groupIndexes.set(groups, (indexByName = new Map(groups.map((group, at) => [group.name, at]))));
  }
  const index = indexByName.get(name);
  return index === undefined ? undefined : groups[index];
}

const noGroups: readonly RouteGroup[] = [];

const noMembers: readonly Subscriber[] = [];

const noElection: Election = { localMembers: noMembers, groups: 0, dropped: 0, winners: undefined };

const noSend: SendResult = { nodes: 0, dropped: 0, accepted: [], refused: [] };

const nothingPublished: ObservedPublish = {
  receipt: emptyReceipt,
  accepted: [],
  refused: [],
  chooseOtherMembers: () => nothingRetried,
};

const nothingRetried: RetryResult = { sent: noSend, isLocal: false, done: undefined };

function without(names: Iterable<string>, except: readonly string[] | undefined): Iterable<string> {
  return except === undefined ? names : [...names].filter((name) => !except.includes(name));
}

/** Checks whether the event has any group for which a member must be chosen. */
export function hasGroupsToChoose(
  localGroups: readonly RecipientGroup[],
  route: Route | undefined,
  { exceptGroups }: PublishOptions,
): boolean {
  const remoteGroups = route?.groups ?? noGroups;
  if (exceptGroups === undefined) return localGroups.length + remoteGroups.length > 0;
  for (const { name } of localGroups) if (!exceptGroups.includes(name)) return true;
  for (const { name } of remoteGroups) if (!exceptGroups.includes(name)) return true;
  return false;
}

/** Checks whether the event has no headers, key or TTL to transmit. */
function hasNoOptionsToSend(options: PublishOptions): boolean {
  return options === noOptions || (options.headers ?? options.key ?? options.ttlMs) === undefined;
}

function isEligible({ usable, node }: RouteGroup['nodes'][number], { except }: NodeChoice): boolean {
  return usable && except?.has(node) !== true;
}

/** Checks whether to skip the local members. Those of a stopping node are chosen only if no other node has a member. */
function shouldSkipLocal(localGroup: RecipientGroup | undefined, candidates: readonly Candidate[]): boolean {
  return localGroup !== undefined && candidates.length > 1 && localGroup.members.every(({ isLeaving }) => isLeaving);
}
