import { topicSegment } from '../../../core/topic.js';
import type { RuleValue } from '../api.js';

/** The key that `each` gave. */
export const stateKeyOf: RuleValue<string> = (message) => String(message.variables?.['key']);

/** Where the changes of an alarm are published without `to`. */
export function alarmTopic(rule: string, key: string): string {
  return `/alarm/${rule}/${topicSegment(key)}`;
}
