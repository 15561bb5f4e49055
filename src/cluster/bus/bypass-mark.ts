/**
 * The *mark*: a header with which the publishing node makes other nodes skip some of their subscriptions for one event.
 * In a cluster with data, a device report is delivered to the streams that record it by separate calls, which are
 * retried until it is stored. The report is also published for ordinary subscribers. The streams subscribe to the bus
 * too, and would get it twice without the mark.
 */
import { hashText } from '../../base/hash.ts';

/**
 * The header that lists the ids of the subscriptions to skip. It exists only between two nodes, and applications cannot
 * set it. Because of its `mqtt-` prefix, brokers neither accept it from clients nor pass it to them.
 */
export const bypassHeader = 'mqtt-bypass';

/**
 * The header value for an event that is handed to another member of a group. The receiving node delivers it only to
 * that group, because all other subscriptions have already received it.
 */
export const groupOnlyMark = 'group-only';

/**
 * Creates the value of `bypassHeader`. The mark begins with a hash of the topic, and is ignored on any other topic, so
 * that a copy of the header in another event skips nothing.
 */
export function createMark(topic: string, subscriptions: readonly string[]): string {
  return `${hashText(topic)}\n${subscriptions.join('\n')}\n`;
}

/** Checks whether the mark was created for this topic and lists the subscription. */
export function isBypassed(mark: string, topic: string, subscription: string | undefined): boolean {
  return subscription !== undefined && mark.includes(`\n${subscription}\n`) && mark.startsWith(`${hashText(topic)}\n`);
}
