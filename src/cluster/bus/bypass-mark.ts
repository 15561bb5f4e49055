import { hashText } from '../../base/hash.js';

/**
 * The header that names the subscriptions which get an event in another way. It exists only between two nodes, and programs cannot set it.
 * With this prefix, brokers of every release neither take it from clients nor give it to them.
 */
export const bypassHeader = 'mqtt-bypass';

/** The mark of an event that is only for the groups that its node was chosen for. All other subscriptions have had it. */
export const groupOnlyMark = 'group-only';

/** A peer without this capability would ignore `groupOnlyMark`, and deliver the event twice. */
export const groupOnlyCapability = 'group-only-1';

/** It names the topic, because a rule on an older node sees the header and copies it to its outputs. */
export function createMark(topic: string, subscriptions: readonly string[]): string {
  return `${hashText(topic)}\n${subscriptions.join('\n')}\n`;
}

/** True if the mark was made for this topic and names the subscription. */
export function isBypassed(mark: string, topic: string, subscription: string | undefined): boolean {
  return subscription !== undefined && mark.includes(`\n${subscription}\n`) && mark.startsWith(`${hashText(topic)}\n`);
}
