import { topicSegment } from '../../../base/topic.ts';
import type { RuleValue } from '../api.ts';
import { toOwnName } from '../../../base/tenant-names.ts';

/**
 * Returns the key under which a stateful rule keeps the state for a message, such as a device id. The rule's `each`
 * expression has computed it.
 */
export const stateKeyOf: RuleValue<string> = (message) => String(message.variables?.['key']);

/**
 * Returns the topic on which alarm changes are published if the rule has no `to`. A tenant's rule publishes on the
 * tenant's bus.
 */
export function alarmTopic(rule: string, key: string): string {
  return `/alarm/${toOwnName(rule)}/${topicSegment(key)}`;
}
