import { matchesSegments, type TopicPattern, topicToSegments } from '../../base/topic.ts';
import type { BusEvent } from './api.ts';
import { traceTopicHeader } from '../../io/metrics/tracing.ts';

/**
 * Tracks the *followers*: the subscriptions in the cluster whose pattern begins with `/trace/` or `/logging/`. Nodes
 * publish their spans and log lines only while such a subscription exists; one to `/**` does not count. The bus reports
 * its own subscriptions and those of its peers here, and the node's telemetry checks what is followed.
 */
export class Followers {
  /** Called after each change. */
  onChange: (() => void) | undefined;
  readonly #patterns = new Map<object, readonly TopicPattern[]>();
  /** Prefixes of the topics whose traces are followed. Computed on first use after a change. */
  #tracedPrefixes: readonly string[] | undefined;

  /** Records the patterns of `owner`, which is a local subscription or one that a peer has announced. */
  set(owner: object, patterns: readonly TopicPattern[]): void {
    if (!patterns.some(isFollowing)) return this.delete(owner);
    this.#patterns.set(owner, patterns.filter(isFollowing));
    return this.#changed();
  }

  delete(owner: object): void {
    if (this.#patterns.size > 0 && this.#patterns.delete(owner)) this.#changed();
  }

  /** Checks whether any follower's pattern starts with `prefix`. */
  hasPrefix(prefix: string): boolean {
    return [...this.#patterns.values()].flat().some(({ text }) => text.startsWith(prefix));
  }

  /**
   * Returns false if certainly nobody follows the traces that begin with an event on this topic. For example, a
   * subscription to `/trace/room/{id}` follows the traces of `/room/1`. The prefixes have a leading slash, so a topic
   * that was written without one cannot be ruled out.
   */
  mayBeTraced(topic: string): boolean {
    this.#tracedPrefixes ??= [
      ...new Set([...this.#patterns.values()].flat().flatMap(({ text }) => tracedPrefixOf(text))),
    ];
    for (const prefix of this.#tracedPrefixes) if (topic.startsWith(prefix)) return true;
    return !topic.startsWith('/');
  }

  #changed(): void {
    this.#tracedPrefixes = undefined;
    this.onChange?.();
  }

  /** Checks whether any follower's pattern matches the topic of a span or a log line. */
  matches(topic: string): boolean {
    const segments = topicToSegments(topic);
    for (const patterns of this.#patterns.values()) {
      for (const pattern of patterns) if (matchesSegments(pattern.segments, segments)) return true;
    }
    return false;
  }
}

/** True for the topics of spans and log lines. */
export function isTelemetryTopic(topic: string): boolean {
  return topic.startsWith('/trace/') || topic.startsWith('/logging/');
}

/**
 * Checks whether this is one of the internal topics on which nodes report commands and alarms to the device history,
 * such as `/scalebus/history/boiler/b1/alarm`. A tenant or another prefix may precede it.
 */
export function isHistoryRecordTopic(topic: string): boolean {
  return namesHistoryTopics(topic) && /\/scalebus\/history\/(?:[^/]+\/[^/]+\/(?:command|alarm)|alarm)\/?$/.test(topic);
}

/** Checks whether a pattern names the internal topics of the device history explicitly. `/**` does not receive them. */
export function namesHistoryTopics(pattern: string): boolean {
  return pattern.includes('/scalebus/history/');
}

/**
 * Checks whether scalebus itself has published the event as a span, a log line or a record for the device history. Only
 * subscriptions that name such topics explicitly get it. Nodes mark these events with an empty `traceTopicHeader`,
 * which an application's own events on the same topics do not have.
 */
export function isForFollowers({ topic, headers }: Pick<BusEvent, 'topic' | 'headers'>): boolean {
  return headers[traceTopicHeader] === '' && (isTelemetryTopic(topic) || isHistoryRecordTopic(topic));
}

/**
 * Returns the literal topic prefix that a trace pattern follows: `/trace/room/*` gives `/room`. Other patterns give an
 * empty list.
 */
function tracedPrefixOf(pattern: string): readonly string[] {
  return pattern.startsWith('/trace/') ? [pattern.slice('/trace'.length).replace(/\/?[*{].*/s, '')] : [];
}

function isFollowing({ text }: TopicPattern): boolean {
  return isTelemetryTopic(text);
}
