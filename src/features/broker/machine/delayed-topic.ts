import { findTopicFault } from '../../../io/mqtt/machine/topic-filter.js';

/** `$delayed/{time}/{topic}`, taken apart. */
export interface DelayedTopic {
  readonly topic: string;
  readonly delayMs: number;
}

/** Says whether a topic asks for a delay. */
export function isDelayedTopic(topic: string): boolean {
  return topic.charCodeAt(0) === 0x24 && topic.startsWith('$delayed/');
}

/** As in EMQX, the time is a number of seconds. One above the longest delay is a Unix time. `undefined` if the time or the topic is not valid. */
export function findDelayedTopic(whole: string, wallMs: number): DelayedTopic | undefined {
  const [, time, topic = ''] = /^\$delayed\/(\d{1,12})\/(.+)$/s.exec(whole) ?? [];
  if (time === undefined || isDelayedTopic(topic) || findTopicFault(topic) !== undefined) return undefined;
  const timeMs = Number(time) * 1000;
  const delayMs = timeMs <= delayMsMax ? timeMs : Math.ceil(timeMs - wallMs);
  return Math.abs(delayMs) <= delayMsMax ? { topic, delayMs: Math.max(0, delayMs) } : undefined;
}

/** About 497 days. */
const delayMsMax = 42_949_669_000;
