import { matchesSegments, parsePattern, topicToSegments } from '../../../core/topic.js';

/** Says why a rule may have done nothing so far. `topics` are some that were published. */
export function findHint(
  from: readonly string[],
  counters: Readonly<Record<string, number>>,
  topics: readonly string[] = [],
): string | undefined {
  const { in: taken = 0, filtered = 0, failed = 0, late = 0 } = counters;
  if (taken === 0 && from.length > 0) return `no event has come on ${from.join(', ')}${explainSilence(from, topics)}`;
  if (taken === 0) return undefined;
  if (filtered === taken) return 'where was false for every event; scalebus rule tap shows the values';
  if (filtered + failed === taken) return 'no event has passed; see the last failure';
  if (late > taken / 2) return 'most events were late; check that time gives milliseconds, or raise late';
  return findHintForPassed(counters);
}

function findHintForPassed({ behind = 0, published, unheard }: Readonly<Record<string, number>>): string | undefined {
  if (behind > 0) return 'the clock of a device was reset, so its events counted at their arrival';
  return published !== 0 && unheard === published ? 'nobody subscribes to what the rule publishes' : undefined;
}

function explainSilence(from: readonly string[], topics: readonly string[]): string {
  if (from.some((text) => /(^|\/)[+#](\/|$)/.test(text))) {
    return '; + and # are wildcards of MQTT: write * and **, and /mqtt before the topic of an MQTT client';
  }
  if (from.some((text) => text !== text.normalize())) {
    return '; an accent in it is a separate character: type the topic again';
  }
  const patterns = from.flatMap((text) => parsePattern(text)).map(({ segments }) => segments);
  for (const [why, isNear] of nearMisses) {
    const topic = topics.find((one) => patterns.some((pattern) => isNear(pattern, topicToSegments(one))));
    if (topic !== undefined) return `; but one came on ${topic}, ${why}`;
  }
  return '; scalebus top shows the topics in use';
}

type Segments = readonly string[];

const nearMisses: readonly (readonly [string, (pattern: Segments, topic: Segments) => boolean])[] = [
  [
    'which differs in letter case or in the form of an accent',
    (pattern, topic) => matchesSegments(fold(pattern), fold(topic)),
  ],
  ['which begins with /mqtt', (pattern, topic) => matchesSegments(['mqtt', ...pattern], topic)],
  ['which is longer: end the pattern with /**', (pattern, topic) => matchesSegments([...pattern, '**'], topic)],
  [
    'which differs in one segment',
    (pattern, topic) => pattern.some((_, at) => matchesSegments(pattern.with(at, '*'), topic)),
  ],
];

function fold(segments: Segments): Segments {
  return segments.map((segment) => segment.normalize().toLowerCase());
}
