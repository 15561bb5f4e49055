import { matchesPattern, topicToSegments } from '../../../base/topic.ts';

/**
 * Returns a hint for the author of a rule that seems to do nothing, such as a likely mistake in a topic. `from` has the
 * rule's patterns and `counters` its statistics, in which `in` counts all events and `unknown` those that lacked a
 * field. `topics` is a sample of published topics, and `missingField` the last field that was missing from an event.
 */
export function findHint(
  from: readonly string[],
  counters: Readonly<Record<string, number>>,
  topics: readonly string[] = [],
  missingField?: string,
): string | undefined {
  const missingFieldHint = findMissingFieldHint(counters, missingField);
  if (missingFieldHint !== undefined) return missingFieldHint;
  const { in: eventCount = 0, late = 0 } = counters;
  if (eventCount === 0 && from.length > 0) {
    return `no event has come on ${from.join(', ')}${explainSilence(from, topics)}`;
  }
  if (eventCount === 0) return undefined;
  const noOutputHint = findNoOutputHint(counters);
  if (noOutputHint !== undefined) return noOutputHint;
  if (late > eventCount / 2) return 'most events were late; check that time gives milliseconds, or raise late';
  return findHintForPassed(counters);
}

/**
 * Returns a hint if no event has been evaluated. A rule that starts also evaluates the stored latest values of devices,
 * which count as evaluations but not in `in`. So a sum that equals `in` proves nothing by itself.
 */
function findNoOutputHint({
  in: eventCount = 0,
  filtered = 0,
  failed = 0,
  matched = 0,
  out: outputCount = 0,
  unknown: missingFieldCount = 0,
}: Readonly<Record<string, number>>): string | undefined {
  if (outputCount > 0 || matched > filtered + failed + missingFieldCount) return undefined;
  if (filtered === eventCount) return 'where was false for every event; scalebus rule tap shows the values';
  if (filtered + failed === eventCount) return 'no event has passed; see the last failure';
  return filtered + failed + missingFieldCount === eventCount
    ? 'no event had the fields that the alarm reads; check their names'
    : undefined;
}

/** Returns a hint if the rule has produced nothing because its events lack `field`. */
function findMissingFieldHint(
  counters: Readonly<Record<string, number>>,
  field: string | undefined,
): string | undefined {
  if (field === undefined) return undefined;
  const {
    in: eventCount = 0,
    filtered = 0,
    failed = 0,
    out: outputCount = 0,
    unknown: missingFieldCount = 0,
    matched = 0,
  } = counters;
  // The rule has produced no output, and every evaluation lacked a field. A new rule also evaluates the stored latest
  // values of devices. Those count in `matched` and `unknown` but are not events, so compare with the larger total.
  if (outputCount === 0 && missingFieldCount >= Math.max(eventCount - failed, matched)) {
    return `no event had the field ${field}; check its name`;
  }
  return eventCount > 0 && filtered === eventCount ? `no event has passed, and some lacked ${field}` : undefined;
}

/** Returns a hint for a rule that some events do pass. */
function findHintForPassed({
  behind: clockResetCount = 0,
  published,
  unheard: noSubscriberCount,
}: Readonly<Record<string, number>>): string | undefined {
  if (clockResetCount > 0) return 'the clock of a device was reset, so its events counted at their arrival';
  return published !== 0 && noSubscriberCount === published
    ? 'nobody subscribes to what the rule publishes'
    : undefined;
}

function explainSilence(from: readonly string[], topics: readonly string[]): string {
  if (from.some((text) => /(^|\/)[+#](\/|$)/.test(text))) {
    return '; + and # are wildcards of MQTT: write * and **, and /mqtt before the topic of an MQTT client';
  }
  if (from.some((text) => text !== text.normalize())) {
    return '; an accent in it is a separate character: type the topic again';
  }
  const patterns = from.map((text) => text.replaceAll(/^\/|\/$/g, ''));
  for (const [why, isNear] of nearMisses) {
    const topic = topics.find((one) => isNear(patterns, topicToSegments(one)));
    if (topic !== undefined) return `; but one came on ${topic}, ${why}`;
  }
  return '; scalebus top shows the topics in use';
}

type Strings = readonly string[];

/**
 * Common reasons why a pattern just misses a topic: the explanation, and a test that takes the patterns and the
 * segments of the topic.
 */
const nearMisses: readonly (readonly [string, (patterns: Strings, topic: Strings) => boolean])[] = [
  [
    'which differs in letter case or in the form of an accent',
    (patterns, topic) => matchesSome(patterns.map(foldCase), topic.map(foldCase)),
  ],
  ['which begins with /mqtt', (patterns, [first, ...rest]) => first === 'mqtt' && matchesSome(patterns, rest)],
  [
    'which is longer: end the pattern with /**',
    (patterns, topic) => patterns.some((pattern) => matchesPattern(`${pattern}/**`, topic)),
  ],
  [
    'which differs in one segment',
    (patterns, topic) =>
      patterns.some((pattern) =>
        pattern.split('/').some((_, at, all) => matchesPattern(all.with(at, '*').join('/'), topic)),
      ),
  ],
];

function matchesSome(patterns: Strings, topic: Strings): boolean {
  return patterns.some((pattern) => matchesPattern(pattern, topic));
}

function foldCase(text: string): string {
  return text.normalize().toLowerCase();
}
