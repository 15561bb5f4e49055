import type { EventBus } from '../../../cluster/bus/event-bus.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { findRecipient } from '../../../io/mqtt/machine/topic-filter.ts';
import { findBusTopic, mqttPatterns } from '../../../io/mqtt/machine/topic-map.ts';
import type { ClientReports } from '../client-reports.ts';
import type { SlotRoutes } from '../machine/slot/slot-routes.ts';

export interface DirectTopicsDeps {
  readonly bus: Pick<EventBus, 'explain'>;
  readonly clock: Clock;
  readonly reports: ClientReports;
  readonly routes: SlotRoutes;
  readonly p2p: boolean;
}

/**
 * Recognizes direct messages, which go to a single client and to no subscribers. Their topic is `$p2p/{clientId}/…` or,
 * with the option `p2p`, `{parent}/p2p/{clientId}`. The second form looks like an ordinary topic and may be used by
 * accident, so such a message is reported as `hidden` if its topic has subscribers or it has the retain flag.
 */
export class DirectTopics {
  readonly #deps: DirectTopicsDeps;
  /** Caches whether a topic has subscribers, because querying the bus costs more than the message. */
  readonly #cache = new BoundedMap<string, { readonly isWanted: boolean; readonly until: number }>(10_000);

  constructor(deps: DirectTopicsDeps) {
    this.#deps = deps;
  }

  /** Returns the only client that gets the message, or `undefined` for an ordinary message. */
  findRecipient({ topic, retain, publisher }: Message): string | undefined {
    // The regular expression below excludes the explicit form `$p2p/…`, also below a tenant's topic prefix.
    const recipient = findRecipient(topic, this.#deps.p2p);
    if (
      recipient !== undefined &&
      !/^(?:\$tenant\/[^/]+\/)?\$p2p\//.test(topic) &&
      (retain || this.#hasSubscriberCached(topic))
    ) {
      this.#deps.reports.add('hidden', publisher, hiddenReason, topic);
    }
    return recipient;
  }

  #hasSubscriberCached(topic: string): boolean {
    const now = this.#deps.clock.now();
    const cached = this.#cache.get(topic);
    if (cached !== undefined && now < cached.until) return cached.isWanted;
    const hasSubscriber = this.#hasSubscriber(topic);
    this.#cache.set(topic, { isWanted: hasSubscriber, until: after(now, cacheMs) });
    return hasSubscriber;
  }

  #hasSubscriber(topic: string): boolean {
    const { bus, routes } = this.#deps;
    if (routes.findSlots(topic).length > 0 || routes.findGroups(topic).length > 0) return true;
    const busTopic = findBusTopic(topic);
    if (busTopic === undefined) return false;
    const { subscriptions, nodes } = bus.explain(busTopic);
    // Ignore bus groups, because all brokers are in a group that subscribes to every MQTT topic. For other nodes, the
    // bus reports only the matching patterns (`because`), so that group is recognized by its patterns.
    return (
      subscriptions.some(({ group }) => group === undefined) ||
      nodes.some(({ because }) => because.some((pattern) => !mqttPatterns.includes(pattern)))
    );
  }
}

const cacheMs = 1000;
const hiddenReason =
  'a message on {parent}/p2p/{clientId} goes only to that client and is not retained; p2p: false ends this';
