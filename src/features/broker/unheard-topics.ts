import type { BusAudience } from '../../cluster/bus/api.js';
import type { Clock } from '../../base/clock.js';
import type { Message } from '../../io/mqtt/machine/message.js';
import type { DurablePublisher } from '../../state/sinks/api.js';
import type { BusRoutes } from './bus-routes.js';
import type { BrokerCluster } from './cluster/broker-cluster.js';

/** What a connection remembers of the topic of its last message. */
export interface LastTopic {
  lastTopic: string | undefined;
  /** The revision at which `isUnheard` was found; -1 if it was not. */
  lastRevision: number;
  isUnheard: boolean;
}

/** What `UnheardTopics` needs. */
export interface UnheardTopicsDeps {
  readonly clock: Clock;
  readonly audience: BusAudience;
  readonly durablePublisher: DurablePublisher | undefined;
  readonly busRoutes: BusRoutes;
  readonly cluster: BrokerCluster;
}

/** Finds the messages that need no routing, because nobody would get them. The report of a device mostly is one: its readers take the decoded event. */
export class UnheardTopics {
  readonly #deps: UnheardTopicsDeps;

  constructor(deps: UnheardTopicsDeps) {
    this.#deps = deps;
  }

  /** True if routing would have no effect, and give `noSubscribers`. Only a topic that comes twice in a row is worth the question. */
  has({ topic, retain, properties, expiresAt }: Message, last: LastTopic): boolean {
    // Routing refuses properties that are too large.
    if (retain || properties !== undefined || expiresAt !== undefined) return false;
    if (topic !== last.lastTopic) {
      last.lastTopic = topic;
      last.lastRevision = -1;
      return false;
    }
    const { clock, audience, durablePublisher, busRoutes, cluster } = this.#deps;
    const ofSinks = durablePublisher === undefined ? 0 : durablePublisher.revision;
    if (ofSinks === undefined) return false;
    const revision = audience.revision + busRoutes.revision + ofSinks;
    if (revision !== last.lastRevision) {
      last.isUnheard = busRoutes.isUnheard(topic);
      last.lastRevision = revision;
    }
    // A pause of this process puts all slots in doubt, so their answer is never kept.
    return (
      last.isUnheard &&
      cluster.findSlots(topic, clock.now()).length === 0 &&
      cluster.routes.findGroups(topic).length === 0
    );
  }
}
