import type { EventBus } from '../../../cluster/bus/event-bus.js';
import { after, type Clock } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { Message } from '../../../io/mqtt/machine/message.js';
import { findRecipient } from '../../../io/mqtt/machine/topic-filter.js';
import { findBusTopic, mqttPatterns } from '../../../io/mqtt/machine/topic-map.js';
import type { ClientReports } from '../client-reports.js';
import type { SlotRoutes } from '../machine/slot/slot-routes.js';

/** What the direct topics need. */
export interface DirectTopicsDeps {
  readonly bus: Pick<EventBus, 'explain'>;
  readonly clock: Clock;
  readonly reports: ClientReports;
  readonly routes: SlotRoutes;
  readonly p2p: boolean;
}

/** Finds the messages for one client. `{parent}/p2p/{clientId}` looks like an ordinary topic, so it is reported when subscribers miss such a message. */
export class DirectTopics {
  readonly #deps: DirectTopicsDeps;
  /** Asking the bus costs more than the message. */
  readonly #known = new BoundedMap<string, { readonly isWanted: boolean; readonly until: number }>(10_000);

  constructor(deps: DirectTopicsDeps) {
    this.#deps = deps;
  }

  /** The client that alone gets the message; `undefined` for an ordinary one. */
  findRecipient({ topic, retain, publisher }: Message): string | undefined {
    const recipient = findRecipient(topic, this.#deps.p2p);
    if (recipient !== undefined && !/^(?:\$tenant\/[^/]+\/)?\$p2p\//.test(topic) && (retain || this.#isWanted(topic))) {
      this.#deps.reports.add('hidden', publisher, why, topic);
    }
    return recipient;
  }

  #isWanted(topic: string): boolean {
    const now = this.#deps.clock.now();
    const known = this.#known.get(topic);
    if (known !== undefined && now < known.until) return known.isWanted;
    const isWanted = this.#hasSubscriber(topic);
    this.#known.set(topic, { isWanted, until: after(now, knownMs) });
    return isWanted;
  }

  #hasSubscriber(topic: string): boolean {
    const { bus, routes } = this.#deps;
    if (routes.findSlots(topic).length > 0 || routes.findGroups(topic).length > 0) return true;
    const busTopic = findBusTopic(topic);
    if (busTopic === undefined) return false;
    const { subscriptions, nodes } = bus.explain(busTopic);
    // Every broker takes the messages of programs in a group. Of other nodes only its pattern is known.
    return (
      subscriptions.some(({ group }) => group === undefined) ||
      nodes.some(({ because }) => because.some((pattern) => !mqttPatterns.includes(pattern)))
    );
  }
}

const knownMs = 1000;
const why = 'a message on {parent}/p2p/{clientId} goes only to that client and is not retained; p2p: false ends this';
