import type { Message } from '../../../../io/mqtt/machine/message.ts';
import type { Qos } from '../../../../io/mqtt/machine/packets.ts';
import { matchesFilter } from '../../../../io/mqtt/machine/topic-filter.ts';
import { lesserQos } from '../router.ts';
import type { Session, Subscription } from '../session.ts';
import type { DeliveryTerms } from './records.ts';

/**
 * Computes the _terms_ on which a persistent session receives a message: its QoS, retain flag and subscription
 * identifiers. `subscriptions` are the session's subscriptions that were found for the topic. The session gets the
 * message once, at their highest QoS and with the identifiers of all matching subscriptions (MQTT 5, 3.3.4).
 */
export function findTerms(session: Session, subscriptions: readonly Subscription[], message: Message): DeliveryTerms {
  let qos: Qos = 0;
  let keepsRetainFlag = false;
  let ids: number[] | undefined;
  for (const subscription of subscriptions) {
    if (subscription.qos > qos) qos = subscription.qos;
    keepsRetainFlag ||= subscription.retainAsPublished;
    if (subscription.id !== undefined) (ids ??= []).push(subscription.id);
  }
  // Add the identifiers of matching QoS 0 subscriptions. `subscriptions` includes those only with the broker option
  // `queueQos0`.
  for (const subscription of session.subscriptions.values()) {
    if (
      subscription.id === undefined ||
      !matchesAtQos0(subscription, message) ||
      subscriptions.includes(subscription)
    ) {
      continue;
    }
    keepsRetainFlag ||= subscription.retainAsPublished;
    (ids ??= []).push(subscription.id);
  }
  return {
    qos: lesserQos(qos, message.qos),
    retain: message.retain && keepsRetainFlag,
    subscriptionIds: ids?.toSorted((left, right) => left - right),
    shared: undefined,
  };
}

function matchesAtQos0({ qos, group, filter }: Subscription, { topic }: Message): boolean {
  return qos === 0 && group === undefined && matchesFilter(filter, topic);
}
