import type { Clock } from '../../../base/clock.ts';
import { assert } from '../../../base/assert.ts';
import type {
  BusAudience,
  BusForwarding,
  BusSubscription,
  Forwarded,
  PublishOptions,
  RequestedPatterns,
} from '../api.ts';
import type { BusCore } from '../bus-core.ts';
import { noHeaders, SharedEvent } from '../event.ts';
import { hasGroupsToChoose } from '../group-election.ts';
import { Subscriber } from '../subscriber.ts';
import { SubscriptionHandle } from '../subscription.ts';
import type { ClusterOutlet, PlainExtras } from './cluster-outlet.ts';
import type { Peer } from './peer.ts';
import type { PeerRoute } from './routes.ts';
import { SharedConfirmation } from './shared-confirmation.ts';

export interface ForwardingDeps {
  readonly clock: Clock;
  readonly self: string;
  readonly core: BusCore;
  /** The part of the bus that sends to other nodes. */
  readonly outlet: ClusterOutlet;
  /** True if the application has a hook that must see each event, which rules out the fast path. */
  readonly isHooked: boolean;
}

/**
 * Fast paths of the bus for the MQTT broker, which subscribes on behalf of very many clients and needs a confirmation
 * for most events. `narrow` announces its patterns to other nodes in a compact form. `publish` shares one confirmation
 * among many events, and returns `undefined` without sending if the event needs the general `publish` of the bus.
 */
export class Forwarding implements BusForwarding {
  /** Tells the broker which subscriptions a topic reaches. */
  readonly audience: BusAudience;
  readonly #deps: ForwardingDeps;
  /**
   * The confirmations of this event loop turn, keyed by the set of nodes that must confirm, so that a stalled node
   * delays only its own events. The key is a single peer, or the joined names of several.
   */
  readonly #confirmations = new Map<Peer | string, SharedConfirmation>();

  constructor(deps: ForwardingDeps) {
    this.#deps = deps;
    this.audience = deps.core.audience;
  }

  /** Restricts what other nodes send to this subscription to the patterns that the caller adds to the returned set. */
  narrow(subscription: BusSubscription): RequestedPatterns {
    const subscriber = SubscriptionHandle.partOf(subscription);
    assert(subscriber instanceof Subscriber, 'a subscription of this bus');
    return this.#deps.outlet.narrow(subscriber);
  }

  /**
   * Publishes an event. The result has the number of local subscriptions and nodes that accepted it (`reached`) and,
   * with `isConfirmed`, a promise of the number of unconfirmed deliveries in the shared confirmation (`missing`).
   */
  publish(rawTopic: string, value: Uint8Array, options: PublishOptions, isConfirmed: boolean): Forwarded | undefined {
    const { core, outlet, self } = this.#deps;
    if (!this.#canUseFastPath(options)) return undefined;
    const { topic, match } = core.delivery.find(rawTopic);
    const route = outlet.find(topic);
    // The general path handles subscriptions with `overflow: 'block'`, which have dedicated channels (`lanes`), and
    // groups, for which a member must be chosen. `match.own` has the local recipients of an event from this node.
    if (route.lanes.length > 0 || hasGroupsToChoose(match.own.groups, route, options)) return undefined;
    const headers = options.headers ?? noHeaders;
    const peerCount = route.peers.length;
    const confirm = isConfirmed && peerCount > 0 ? this.#findConfirmation(route) : undefined;
    // To other nodes first: events that local handlers publish in response must not overtake this one.
    const nodes = peerCount === 0 ? 0 : outlet.sendPlain(route, topic, value, toExtras(headers, confirm));
    confirm?.count(peerCount, nodes);
    const local =
      match.own.receipt.local === 0
        ? 0
        : core.delivery.deliver(
            match.own,
            noSubscribers,
            new SharedEvent(topic, value, { headers, source: self, expiresAt: undefined }),
          );
    core.onPublished?.(topic);
    return { reached: local + nodes, missing: confirm?.missing };
  }

  #canUseFastPath({ key, ttlMs }: PublishOptions): boolean {
    const { core, outlet, isHooked } = this.#deps;
    return !isHooked && outlet.isRunning && core.tracing === undefined && key === undefined && ttlMs === undefined;
  }

  #findConfirmation({ peers }: PeerRoute): SharedConfirmation {
    const key = (peers.length === 1 ? peers[0] : undefined) ?? peers.map(({ id }) => id.name).join(' ');
    const current = this.#confirmations.get(key);
    if (current?.hasCapacity === true) return current;
    const { clock } = this.#deps;
    if (this.#confirmations.size === 0) clock.afterTurn(() => this.#confirmations.clear());
    const confirmation = new SharedConfirmation(clock);
    this.#confirmations.set(key, confirmation);
    return confirmation;
  }
}

function toExtras(headers: PlainExtras['headers'], confirm: PlainExtras['confirm']): PlainExtras | undefined {
  return headers === noHeaders && confirm === undefined ? undefined : { headers, confirm };
}

const noSubscribers: readonly Subscriber[] = [];
