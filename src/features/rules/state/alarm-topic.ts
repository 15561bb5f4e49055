import { topicSegment } from '../../../base/topic.js';
import type { RuleValue } from '../api.js';
import { toOwnName } from '../../../base/tenant-names.js';

/** The key that `each` gave. */
export const stateKeyOf: RuleValue<string> = (message) => String(message.variables?.['key']);

/** Where the changes of an alarm are published without `to`. The rule of a tenant publishes on the tenant's bus. */
export function alarmTopic(rule: string, key: string): string {
  return `/alarm/${toOwnName(rule)}/${topicSegment(key)}`;
}
