/** Matches the messages that are pulled from RocketMQ to the subscriptions of a bridge, by topic and tag. */
import type { ReceivedMessage } from '../../../api/bridge.ts';
import { isSystemProperty, type PulledMessage, unpack } from './messages.ts';
import { type Queue, queueToString } from './routes.ts';

/** An item of `subscription`. */
export interface Subscription {
  /** The topic name as written in the file. */
  readonly name: string;
  /** The topic name with its namespace. */
  readonly topic: string;
  readonly tags: readonly string[] | undefined;
}

/** The settings of a consumer group. */
export interface GroupSettings {
  readonly group: string;
  readonly start: 'earliest' | 'latest';
  readonly subscriptions: readonly Subscription[];
}

const tagHeader = 'rocketmq-tag';

/** Returns the topic to which Java members of the group send messages that they could not handle. */
export function retryTopicOf({ group }: GroupSettings): string {
  return `%RETRY%${group}`;
}

/** Returns the tag filter that the broker applies to a topic. */
export function filterOf({ subscriptions }: GroupSettings, topic: string): string {
  const tags = subscriptions.filter((one) => one.topic === topic).flatMap((one) => one.tags ?? ['*']);
  return tags.length === 0 || tags.includes('*') ? '*' : [...new Set(tags)].join(' || ');
}

/**
 * Unpacks messages lazily, and yields each one for every subscription that matches. Tags are compared again, because
 * the broker compares only their hashes.
 */
export function* toReceived(
  settings: GroupSettings,
  queue: Queue,
  pulled: readonly PulledMessage[],
): Generator<ReceivedMessage> {
  const isRetry = queue.topic === retryTopicOf(settings);
  for (const packed of pulled) {
    for (const { offset, body: payload, properties, unreadable } of unpack(packed)) {
      const topic = (isRetry ? properties.get('RETRY_TOPIC') : undefined) ?? queue.topic;
      const tag = properties.get('TAGS');
      const key = properties.get('__SHARDINGKEY') ?? properties.get('KEYS');
      const headers = Object.fromEntries([...properties].filter(([name]) => !isSystemProperty(name)));
      if (tag !== undefined) headers[tagHeader] = tag;
      const message = {
        payload,
        headers,
        id: properties.get('UNIQ_KEY') ?? `${queueToString(queue)}/${offset}`,
        ...(key === undefined ? {} : { key }),
        ...(unreadable === undefined ? {} : { unreadable }),
      };
      const matching = [...settings.subscriptions.entries()].filter(
        ([, one]) => one.topic === topic && (one.tags?.includes(tag ?? '') ?? true),
      );
      for (const [route, { name }] of matching) yield { ...message, route, topic: name };
      // `route` is the index of the subscription. The bridge counts a message with -1 as filtered.
      if (matching.length === 0) yield { ...message, route: -1, topic };
    }
  }
}
