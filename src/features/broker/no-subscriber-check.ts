import type { BusAudience } from '../../cluster/bus/api.ts';
import type { Clock } from '../../base/clock.ts';
import type { Message } from '../../io/mqtt/machine/message.ts';
import type { DurablePublisher } from '../../state/sinks/api.ts';
import type { BusRoutes } from './bus-routes.ts';
import type { BrokerCluster } from './cluster/broker-cluster.ts';

/** A connection's cached result for the topic of its last message. */
export interface LastTopic {
  lastTopic: string | undefined;
  /**
   * The revision at which `hasNoReceivers` was computed, or -1 if it was not. The revision is a sum of counters, which
   * grows whenever the receivers of some topic may have changed.
   */
  lastRevision: number;
  /** True if no connected client, bus subscriber, stream, rule or bridge receives the topic. */
  hasNoReceivers: boolean;
}

export interface NoSubscriberCheckDeps {
  readonly clock: Clock;
  /** Knows the subscribers on the event bus. */
  readonly busSubscribers: BusAudience;
  /**
   * Passes messages to the streams, rules and bridges (the _sinks_) that must have them before they are acknowledged.
   */
  readonly durablePublisher: DurablePublisher | undefined;
  readonly busRoutes: BusRoutes;
  readonly cluster: BrokerCluster;
}

/**
 * Detects MQTT messages that nobody would receive, so that `SessionEntry.publish` can skip routing them. That is common
 * for device reports, whose consumers subscribe to the decoded event instead of the MQTT topic.
 */
export class NoSubscriberCheck {
  readonly #deps: NoSubscriberCheckDeps;

  constructor(deps: NoSubscriberCheckDeps) {
    this.#deps = deps;
  }

  /**
   * True if routing would have no effect and return `noSubscribers`. A topic is checked only when it occurs twice in a
   * row, because otherwise the check does not pay off.
   */
  hasNoSubscribers({ topic, retain, properties, expiresAt }: Message, last: LastTopic): boolean {
    // Messages with properties must be routed, because routing refuses properties that are too large.
    if (retain || properties !== undefined || expiresAt !== undefined) return false;
    if (topic !== last.lastTopic) {
      last.lastTopic = topic;
      last.lastRevision = -1;
      return false;
    }
    const { clock, busSubscribers: audience, durablePublisher, busRoutes, cluster } = this.#deps;
    const sinksRevision = durablePublisher === undefined ? 0 : durablePublisher.revision;
    // The revision is undefined while the list of sinks may be outdated.
    if (sinksRevision === undefined) return false;
    const revision = audience.revision + busRoutes.revision + sinksRevision;
    if (revision !== last.lastRevision) {
      last.hasNoReceivers = busRoutes.hasNoSubscribers(topic);
      last.lastRevision = revision;
    }
    // Persistent sessions and shared subscriptions are checked every time. `findSlots` returns the session partitions
    // that may have a subscriber. Its result cannot be cached, because it also detects that this process was paused and
    // may have missed new subscriptions.
    return (
      last.hasNoReceivers &&
      cluster.findSlots(topic, clock.now()).length === 0 &&
      cluster.routes.findGroups(topic).length === 0
    );
  }
}
