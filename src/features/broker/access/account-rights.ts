import { parsePattern, segmentToText } from '../../../core/topic.js';
import type { Access } from '../../../cluster/access/api.js';
import type { BrokerRights } from '../access.js';
import { findBusTopic } from '../../../io/mqtt/machine/topic-map.js';
import { rulesToRights, type TopicRule } from './topic-rules.js';

/** The rights of an account of the cluster. They name bus topics: `/mqtt/room/**` is `room/#`. */
export function accountToRights(access: Access, account: string): BrokerRights {
  const allows = (right: 'publish' | 'subscribe', topic: string): boolean => {
    const busTopic = findBusTopic(topic);
    return busTopic !== undefined && access.allows(account, right, busTopic);
  };
  const rules = (): readonly TopicRule[] =>
    access
      .rightsOf(account)
      .subscribe.flatMap((pattern) => parsePattern(pattern))
      .map(({ segments }) => ({ allows: true, action: 'subscribe', levels: segments.map(toLevel) }));
  return {
    mayPublish: (topic) => allows('publish', topic),
    maySubscribe: (filter, group) => rulesToRights(rules).maySubscribe(`mqtt/${filter}`, group),
    mayRead: (topic) => allows('subscribe', topic),
  };
}

function toLevel(segment: string): string {
  if (segment === '**') return '#';
  return segment === '*' ? '+' : segmentToText(segment);
}
