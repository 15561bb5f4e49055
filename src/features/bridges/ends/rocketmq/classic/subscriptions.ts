import type { ReceivedMessage } from '../../../api/bridge.js';
import { isSystemProperty, type Stored, unpack } from './messages.js';
import { type Queue, queueToText } from './routes.js';

/** An item of `subscription`. */
export interface Subscription {
  /** As the file has it. */
  readonly name: string;
  /** With the namespace. */
  readonly topic: string;
  readonly tags: readonly string[] | undefined;
}

/** What a consumer group reads. */
export interface GroupSettings {
  readonly group: string;
  readonly start: 'earliest' | 'latest';
  readonly subscriptions: readonly Subscription[];
}

const tagHeader = 'rocketmq-tag';

/** The topic to which Java's members of a group give back the messages that they could not handle. */
export function retryTopicOf({ group }: GroupSettings): string {
  return `%RETRY%${group}`;
}

/** The tags that the broker selects in a topic. */
export function filterOf({ subscriptions }: GroupSettings, topic: string): string {
  const tags = subscriptions.filter((one) => one.topic === topic).flatMap((one) => one.tags ?? ['*']);
  return tags.length === 0 || tags.includes('*') ? '*' : [...new Set(tags)].join(' || ');
}

/** Unpacks messages one by one, for each subscription that wants them. The broker has compared only the hashes of the tags. */
export function* toReceived(
  settings: GroupSettings,
  queue: Queue,
  pulled: readonly Stored[],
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
        id: properties.get('UNIQ_KEY') ?? `${queueToText(queue)}/${offset}`,
        ...(key === undefined ? {} : { key }),
        ...(unreadable === undefined ? {} : { unreadable }),
      };
      const wanting = [...settings.subscriptions.entries()].filter(
        ([, one]) => one.topic === topic && (one.tags?.includes(tag ?? '') ?? true),
      );
      for (const [route, { name }] of wanting) yield { ...message, route, topic: name };
      // The bridge counts it as filtered.
      if (wanting.length === 0) yield { ...message, route: -1, topic };
    }
  }
}
