import { after, type Clock } from '../../../base/clock.ts';
import { appendItem, noItems } from '../../../base/collections/append-item.ts';
import { ClusterError } from '../../../base/errors.ts';
import { parsePattern } from '../../../base/topic.ts';
import { type EventHead, handledCode } from '../machine/bus-frame.ts';
import type { BusCore } from '../bus-core.ts';
import type { BusMetrics } from '../bus-metrics.ts';
import { bypassHeader, groupOnlyMark } from '../bypass-mark.ts';
import { type EventMetadata, noHeaders, SharedEvent } from '../event.ts';
import { Barrier } from '../barrier.ts';
import type { ReceivedEvent } from '../lanes/in-lane.ts';
import type { Peer } from './peer.ts';
import type { Recipients, DeliveryPlan } from '../delivery-plan.ts';
import type { Subscriber } from '../subscriber.ts';

/**
 * Delivers events from other nodes to the subscriptions of this node. Decodes an event once, and only if it has a
 * recipient.
 *
 * Events arrive on *lanes*, the channels from a peer. The shared lane serves all ordinary subscriptions, and a
 * *lossless* subscription (`overflow: 'block'`) has a dedicated one. For each group, the publisher chooses one node. An
 * event lists the groups for which this node was chosen, and one local member of each gets it.
 */
export class Deliverer {
  readonly #core: BusCore;
  readonly #clock: Clock;
  readonly #metrics: BusMetrics;

  constructor(core: BusCore, clock: Clock, metrics: BusMetrics) {
    this.#core = core;
    this.#clock = clock;
    this.#metrics = metrics;
  }

  /**
   * Delivers one event. `lossless` is the subscription on whose dedicated lane it arrived, if any. Returns a
   * `handledCode`, the result that is reported to the publisher. If the publisher waits for the handlers, it can return
   * a `Barrier` instead: a countdown latch that opens when they are done.
   */
  deliver(peer: Peer, lossless: Subscriber | undefined, received: ReceivedEvent): Barrier | number {
    this.#metrics.received.add();
    // `isGuarded` is true if the application has an `allow` hook.
    if (this.#core.isGuarded && this.#isForbidden(peer, received.topic)) return handledCode.failed;
    const recipients = lossless === undefined ? this.#findRecipients(received) : undefined;
    const chosenSubscribers =
      lossless === undefined ? this.#chooseMembers(recipients, received) : selectIfAccepting(lossless, received);
    // `receipt.local` is the number of matching subscriptions outside groups.
    const hasNoRecipient =
      (recipients === undefined || recipients.receipt.local === 0) && chosenSubscribers.length === 0;
    if (hasNoRecipient) return this.#reportNoRecipient(received);
    const event = this.#decode(peer, received, lossless !== undefined);
    if (event === undefined) return handledCode.failed;
    // Confirmation mode 2 means that the publisher waits until the handlers have finished.
    const handlersDone = received.head.confirm === 2 ? new Barrier(received.head.isPaced) : undefined;
    this.#core.delivery.deliver(recipients ?? noRecipients, chosenSubscribers, event, handlersDone);
    // The delivery is complete unless this node was chosen for a group that no longer has a member here.
    if (lossless !== undefined || chosenSubscribers.length >= received.won.length) {
      // Release the barrier's initial count, so that it only waits for the handlers.
      handlersDone?.settle(true);
      return handlersDone ?? handledCode.done;
    }
    return this.#toPartialResult(handlersDone);
  }

  #reportNoRecipient({ won }: ReceivedEvent): number {
    this.#metrics.unwanted.add();
    // If the event was meant for a group, its last member here has left. Refuse, so that the sender chooses another
    // one.
    return won.length > 0 ? handledCode.refused : handledCode.unwanted;
  }

  /**
   * Creates the result for an event that some subscriptions got, although one of its groups has no member here. It was
   * not fully handled, but must not be sent again.
   */
  #toPartialResult(handlersDone: Barrier | undefined): Barrier | number {
    this.#metrics.unwanted.add();
    handlersDone?.failAsDropped();
    return handlersDone ?? handledCode.partial;
  }

  #isForbidden(peer: Peer, topic: string): boolean {
    const isForbidden = !this.#core.isAllowed({ action: 'publish', topic, node: peer.id.name });
    if (isForbidden) this.#metrics.forbidden.add();
    return isForbidden;
  }

  /**
   * Finds the subscriptions that match an event on the shared lane, and that accept events from other nodes. An event
   * marked with `groupOnlyMark` is a retry for another group member, so subscriptions outside groups already have it.
   */
  #findRecipients(received: ReceivedEvent): Recipients {
    const all = this.#findPlan(received)?.foreign ?? noRecipients;
    return received.head.headers?.[bypassHeader] === groupOnlyMark ? { ...noRecipients, groups: all.groups } : all;
  }

  #findPlan({ topic, head }: ReceivedEvent): DeliveryPlan | undefined {
    const { delivery } = this.#core;
    if (!head.broadcast) return delivery.find(topic).match;
    try {
      return delivery.findOverlap(parsePattern(topic));
    } catch {
      // A pattern with the syntax of a later release matches nothing here.
      return undefined;
    }
  }

  /** Chooses one local member of each group for which the publisher has chosen this node. */
  #chooseMembers(recipients: Recipients | undefined, { won, head, topic }: ReceivedEvent): readonly Subscriber[] {
    if (recipients === undefined || won.length === 0) return noSubscribers;
    let chosen: Subscriber[] = noItems;
    const names = won.length === 1 ? undefined : new Set(won);
    for (const group of recipients.groups) {
      if (!(names?.has(group.name) ?? group.name === won[0])) continue;
      const member = this.#core.delivery.chooseMember(group, head.key ?? topic);
      if (member !== undefined) chosen = appendItem(chosen, member);
    }
    return chosen;
  }

  /**
   * Returns `undefined`, and reports the error, if the value cannot be decoded. `hasReservedSpace` means that a
   * lossless subscription has reserved queue space for the event.
   */
  #decode(peer: Peer, received: ReceivedEvent, hasReservedSpace: boolean): SharedEvent | undefined {
    const { topic, head, bytes, valueStart, valueEnd } = received;
    try {
      const value = peer.vocabulary.decoder.decode(bytes, valueStart, valueEnd);
      if (head.ttlMs === undefined && head.headers === undefined && !hasReservedSpace) {
        return new SharedEvent(topic, value, peer.plainMetadata);
      }
      return new SharedEvent(topic, value, this.#toMetadata(peer.id.name, head, hasReservedSpace));
    } catch (error) {
      this.#reportUnreadable(topic, error);
      return undefined;
    }
  }

  /**
   * Builds the event's metadata. The internal `bypassHeader` lists subscriptions that must skip the event, and moves to
   * `mark` so that handlers do not see it.
   */
  #toMetadata(source: string, head: EventHead, hasReservedSpace: boolean): EventMetadata {
    const expiresAt = head.ttlMs === undefined ? undefined : after(this.#clock.now(), head.ttlMs);
    const { headers = noHeaders } = head;
    if (headers[bypassHeader] === undefined) {
      return { headers, source, expiresAt, isPromised: hasReservedSpace };
    }
    const { [bypassHeader]: mark, ...others } = headers;
    return { headers: others, source, expiresAt, isPromised: hasReservedSpace, mark };
  }

  #reportUnreadable(topic: string, thrown: unknown): void {
    this.#metrics.undecodable.add();
    const error = ClusterError.from(thrown, 'invalid-value');
    this.#core.reportFault({ kind: 'unreadable', subscription: undefined, topic, error });
  }
}

const noSubscribers: readonly Subscriber[] = [];

const noRecipients: Recipients = {
  plain: [],
  only: undefined,
  groups: [],
  tiered: false,
  receipt: { local: 0, nodes: 0, groups: 0, dropped: 0 },
};

/**
 * Returns the subscription if it accepts the event. The topic is checked again here, because peers route by hashes and
 * by patterns that may be outdated.
 */
function selectIfAccepting(subscriber: Subscriber, { topic, head }: ReceivedEvent): readonly Subscriber[] {
  // A stopped member must refuse, so that the sender chooses another one.
  if (subscriber.stopped) return noSubscribers;
  return head.broadcast || subscriber.filter.accepts(topic) ? [subscriber] : noSubscribers;
}
