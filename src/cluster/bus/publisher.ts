import type { NodeId } from '../../base/ids.ts';
import { parsePattern } from '../../base/topic.ts';
import { toReceived } from '../../io/codec/data-codec.ts';
import type { PublishOptions, Receipt } from './api.ts';
import type { Barrier } from './barrier.ts';
import { type ChooseBypassed, applyBypass } from './bypass.ts';
import { emptyReceipt, type Recipients } from './delivery-plan.ts';
import {
  type Dispatcher,
  nothingPublished,
  type ObservedPublish,
  type PublishObserver,
  type RoutedEvent,
} from './dispatcher.ts';
import { SharedEvent } from './event.ts';
import { hasGroupsToChoose } from './group-election.ts';
import { assertAllowed, assertSynchronous, type BusHooks, type Draft } from './hooks.ts';
import type { LocalDelivery } from './local-delivery.ts';
import { draftOptions } from './method-fields.ts';
import type { Outlet, Route } from './outlet.ts';
import { noOptions, readEventOptions } from './publish-options.ts';
import type { Subscriber } from './subscriber.ts';

export interface PublisherDeps {
  readonly self: NodeId;
  readonly delivery: LocalDelivery;
  readonly outlet: Outlet | undefined;
  readonly dispatcher: Dispatcher;
  readonly hooks: BusHooks;
  /** Refuses values that cannot be sent to other nodes, even when they stay on this node. */
  readonly checkValues: boolean;
}

/**
 * The entry for the events that this node publishes. It runs the hooks, looks up the subscriptions on this node (the
 * *recipients*) and on others (the *route*), and passes the event to the `Dispatcher`. It keeps no state between events,
 * and gets options that are already read.
 *
 * Two shortcuts skip the dispatcher for events without hooks and groups:
 * - `#deliverLocally`, if no other node has subscribed.
 * - `#fanOut`, if the event has no options and no subscription on another node has `overflow: 'block'`
 *   (`route.isPlain`).
 *
 * The shortcuts allocate no receipt, because recipients and routes are cached with the one that a successful publish
 * returns. So `recipients.receipt.local` is the number of local subscriptions outside groups, and `route.receipt.nodes`
 * the number of nodes that have such subscriptions without `block`.
 */
export class Publisher {
  readonly #deps: PublisherDeps;
  readonly #delivery: LocalDelivery;
  readonly #outlet: Outlet | undefined;
  readonly #dispatcher: Dispatcher;
  /** True if an `onPublish` or `allow` hook exists, which disables the shortcuts. */
  readonly #hasHooks: boolean;

  constructor(deps: PublisherDeps) {
    this.#deps = deps;
    this.#delivery = deps.delivery;
    this.#outlet = deps.outlet;
    this.#dispatcher = deps.dispatcher;
    this.#hasHooks = deps.hooks.onPublish !== undefined || deps.hooks.allow !== undefined;
  }

  publish(rawTopic: string, value: unknown, options: PublishOptions): Receipt {
    if (this.#hasHooks) {
      const draft = this.#runHooks(rawTopic, value, options);
      return draft === undefined ? emptyReceipt : this.#dispatchIfSubscribed(this.#route(draft), draft.value);
    }
    const { topic, match } = this.#delivery.find(rawTopic);
    const recipients = match.own;
    const route = this.#outlet?.find(topic);
    if (!hasGroupsToChoose(recipients.groups, route, options)) {
      if (route === undefined || !hasUngroupedSubscriptions(route)) {
        if (recipients.receipt.local === 0) return emptyReceipt;
        return this.#deliverLocally(recipients, this.#toEvent(topic, this.#evaluate(value), options));
      }
      if (route.isPlain && hasNoOptionsToSend(options)) return this.#fanOut(topic, recipients, route, value);
    }
    return this.#dispatcher.dispatch({ topic, broadcast: false, recipients, route, options }, this.#evaluate(value));
  }

  /** Publishes an event to every subscription that shares at least one topic with the pattern. */
  broadcast(pattern: string, value: unknown, options: PublishOptions): Receipt {
    const patterns = parsePattern(pattern);
    // The hook gets each alternative in normal form, so that another spelling cannot bypass it.
    for (const { text } of patterns) this.#assertAllowed('broadcast', text);
    const recipients = this.#delivery.findOverlap(patterns).own;
    const route = this.#outlet?.findOverlap(patterns);
    const topic = pattern.startsWith('/') ? pattern : `/${pattern}`;
    return this.#dispatchIfSubscribed({ topic, broadcast: true, recipients, route, options }, value);
  }

  /**
   * Publishes an event, but skips the groups and subscriptions that `choose` selects, because the caller delivers it to
   * those itself. For example, an acknowledged device report reaches streams, rules and bridges through calls that are
   * retried, and they must not get it from the bus as well.
   */
  publishWithBypass(topic: string, value: unknown, options: PublishOptions, choose: ChooseBypassed): Receipt {
    const draft = this.#runHooks(topic, value, options);
    if (draft === undefined) return emptyReceipt;
    const evaluated = this.#evaluate(draft.value);
    return this.#dispatcher.dispatch(this.#route(draft, choose, evaluated), evaluated);
  }

  /**
   * Sends an event whose publisher waits for a confirmation. The observer gets the outcomes from other nodes, and its
   * barrier stays closed until the local handlers have finished.
   */
  startConfirmed(topic: string, value: unknown, options: PublishOptions, observer: PublishObserver): ObservedPublish {
    const draft = this.#runHooks(topic, value, options);
    if (draft === undefined) return nothingPublished;
    const evaluated = this.#evaluate(draft.value);
    return this.#dispatcher.dispatchObserved(this.#route(draft, observer.choose, evaluated, observer), evaluated);
  }

  /**
   * The shortcut of `startConfirmed`. Does nothing and returns `undefined` if the event involves hooks, groups or other
   * nodes.
   */
  tryLocalOnly(rawTopic: string, value: unknown, options: PublishOptions, done?: Barrier): Receipt | undefined {
    // A value may be given as a function, which could add subscriptions when it is called. The recipients that are
    // looked up below would then be out of date.
    if (this.#hasHooks || typeof value === 'function') return undefined;
    const { topic, match } = this.#delivery.find(rawTopic);
    const recipients = match.own;
    if (recipients.groups.length > 0 || this.#outlet?.find(topic).empty === false) return undefined;
    const event = this.#toEvent(topic, this.#evaluate(value), options);
    return recipients.receipt.local === 0 ? recipients.receipt : this.#deliverLocally(recipients, event, done);
  }

  /** True if an event on this topic would certainly not be sent to another node. */
  staysLocal(topic: string, options: PublishOptions): boolean {
    // A hook may change the topic.
    if (this.#deps.hooks.onPublish !== undefined) return false;
    const route = this.#outlet?.find(this.#delivery.find(topic).topic);
    return route === undefined || !(hasUngroupedSubscriptions(route) || hasGroupsToChoose([], route, options));
  }

  #deliverLocally(recipients: Recipients, event: SharedEvent, done?: Barrier): Receipt {
    const { receipt } = recipients;
    const local = this.#delivery.deliver(recipients, noMembers, event, done);
    return local === receipt.local ? receipt : { ...emptyReceipt, local, dropped: receipt.local - local };
  }

  #fanOut(topic: string, recipients: Recipients, route: Route, value: unknown): Receipt {
    const evaluated = this.#evaluate(value);
    // Send to other nodes first, so that events published by local handlers cannot overtake this one.
    const nodes = this.#outlet?.sendPlain(route, topic, evaluated) ?? 0;
    const { receipt } = route;
    const hasLocal = recipients.receipt.local > 0;
    if (!hasLocal && nodes === receipt.nodes) return receipt;
    const { local, dropped } = hasLocal
      ? this.#deliverLocally(recipients, this.#toEvent(topic, evaluated, noOptions))
      : emptyReceipt;
    return { local, nodes, groups: 0, dropped: dropped + receipt.nodes - nodes };
  }

  /** Dispatches an event, but does not evaluate its value if nobody has subscribed. */
  #dispatchIfSubscribed(event: RoutedEvent, value: unknown): Receipt {
    const { recipients, route } = event;
    const isSubscribed = route?.empty === false || recipients.receipt.local > 0 || recipients.groups.length > 0;
    return isSubscribed ? this.#dispatcher.dispatch(event, this.#evaluate(value)) : emptyReceipt;
  }

  /** Runs the hooks. They see the topic in normal form, and may change, drop or refuse the event. */
  #runHooks(topic: string, value: unknown, options: PublishOptions): Draft | undefined {
    const draft = { topic: this.#delivery.find(topic).topic, value, options };
    this.#assertAllowed('publish', draft.topic);
    if (this.#deps.hooks.onPublish === undefined) return draft;
    const changed = assertSynchronous('onPublish', this.#deps.hooks.onPublish(draft));
    if (changed === undefined || changed.options === options) return changed;
    return { ...changed, options: readEventOptions(draftOptions, 'publish', changed.options) };
  }

  #assertAllowed(action: 'publish' | 'broadcast', topic: string): void {
    assertAllowed(this.#deps.hooks, { action, topic, node: this.#deps.self.name });
  }

  /** Looks up the subscriptions of an event. `choose` selects those to skip, and is shown the evaluated `value`. */
  #route(draft: Draft, choose?: ChooseBypassed, value?: unknown, observer?: PublishObserver): RoutedEvent {
    const { topic, match } = this.#delivery.find(draft.topic);
    const { options, mark, later, subscriptions } =
      choose === undefined ? { options: draft.options } : applyBypass({ ...draft, topic, value }, choose);
    const recipients = match.own;
    const route = this.#outlet?.find(topic);
    return { topic, broadcast: false, recipients, route, options, observer, mark, later, bypassed: subscriptions };
  }

  /**
   * Calls a value that was given as a function. With `checkValues`, returns the value as another node would decode it.
   */
  #evaluate(value: unknown): unknown {
    const evaluated: unknown = typeof value === 'function' ? value() : value;
    return this.#deps.checkValues ? toReceived(evaluated) : evaluated;
  }

  #toEvent(topic: string, value: unknown, options: PublishOptions): SharedEvent {
    return new SharedEvent(topic, value, this.#dispatcher.metadataOf(options));
  }
}

const noMembers: readonly Subscriber[] = [];

/** Checks whether another node has a subscription outside groups. */
function hasUngroupedSubscriptions(route: Route): boolean {
  return !route.empty && (!route.isPlain || route.receipt.nodes > 0);
}

/** Checks whether the event has no headers, key or TTL to transmit. */
function hasNoOptionsToSend(options: PublishOptions): boolean {
  return options === noOptions || (options.headers ?? options.key ?? options.ttlMs) === undefined;
}
