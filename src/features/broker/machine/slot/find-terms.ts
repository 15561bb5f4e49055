import type { Message } from '../../../../io/mqtt/machine/message.js';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.js';
import { bestQos, lesserQos } from '../router.js';
import type { Session, Subscription } from '../session.js';
import type { DeliveryTerms } from './records.js';

/** A session gets a message once, at the best quality of service and with the identifiers of all matching subscriptions (MQTT 5, 3.3.4). */
export function findTerms(session: Session, subscriptions: readonly Subscription[], message: Message): DeliveryTerms {
  const matching = [...subscriptions];
  // Subscriptions at QoS 0 are in the tree only with `queueQos0`.
  for (const one of session.subscriptions.values()) {
    if (one.qos === 0 && one.id !== undefined && one.group === undefined && matchesFilter(one.filter, message.topic)) {
      if (!matching.includes(one)) matching.push(one);
    }
  }
  const ids = matching.map(({ id }) => id).filter((id) => id !== undefined);
  return {
    qos: lesserQos(bestQos(matching), message.qos),
    retain: message.retain && matching.some(({ retainAsPublished }) => retainAsPublished),
    subscriptionIds: ids.length === 0 ? undefined : ids.toSorted((left, right) => left - right),
    shared: undefined,
  };
}
