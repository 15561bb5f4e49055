import { findTopicError } from '../../../io/mqtt/machine/topic-filter.ts';

/** A parsed `$delayed/{time}/{topic}`. */
export interface DelayedTopic {
  readonly topic: string;
  readonly delayMs: number;
}

/** Whether a topic requests delayed publication. */
export function isDelayedTopic(topic: string): boolean {
  // Testing for the `$` first is a fast path for ordinary topics.
  return topic.charCodeAt(0) === 0x24 && topic.startsWith('$delayed/');
}

/**
 * Parses a delayed topic. As in EMQX, the time is in seconds, and a value above the maximum delay is a Unix time.
 * Returns `undefined` if the time or topic is invalid.
 */
export function findDelayedTopic(fullTopic: string, wallMs: number): DelayedTopic | undefined {
  const [, time, topic = ''] = /^\$delayed\/(\d{1,12})\/(.+)$/s.exec(fullTopic) ?? [];
  if (time === undefined || isDelayedTopic(topic) || findTopicError(topic) !== undefined) return undefined;
  const timeMs = Number(time) * 1000;
  const delayMs = timeMs <= delayMsMax ? timeMs : Math.ceil(timeMs - wallMs);
  return Math.abs(delayMs) <= delayMsMax ? { topic, delayMs: Math.max(0, delayMs) } : undefined;
}

/** About 497 days. */
const delayMsMax = 42_949_669_000;
