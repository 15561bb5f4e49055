import { segmentToText, type TopicPattern } from '../../base/topic.ts';
import type { BusEvent } from '../../cluster/bus/api.ts';

/**
 * Returns the unescaped captures of an event, in a new object. A capture is a named wildcard in a rule's `from`, which
 * becomes a variable of its expressions: for `/room/{room}`, the topic `/room/kitchen` gives `{ room: 'kitchen' }`.
 */
export type CaptureReader = (event: BusEvent) => Record<string, string>;

/**
 * Creates the capture reader for the patterns of a rule. With a single pattern it has a fast path: the bus has already
 * matched the topic, so the reader jumps from one wildcard to the next. `skip` is the number of literal characters
 * before a wildcard, counted from the previous one.
 */
export function createCaptureReader([pattern, ...others]: readonly TopicPattern[]): CaptureReader {
  if (pattern === undefined || others.length > 0) return unescapeCaptures;
  const segments = pattern.segments.slice(0, (pattern.captures.at(-1)?.index ?? -1) + 1);
  if (segments.includes('**')) return unescapeCaptures;
  const wildcards: { readonly skip: number; readonly name: string | undefined }[] = [];
  let skip = 1;
  for (const [index, segment] of segments.entries()) {
    if (segment === '*') wildcards.push({ skip, name: pattern.captures.find((one) => one.index === index)?.name });
    skip = segment === '*' ? 1 : skip + segment.length + 1;
  }
  return (event) => {
    const { topic } = event;
    if (needsSlowPath.test(topic)) return unescapeCaptures(event);
    const captures: Record<string, string> = {};
    let end = 0;
    for (const wildcard of wildcards) {
      const start = end + wildcard.skip;
      end = topic.indexOf('/', start);
      if (wildcard.name !== undefined) captures[wildcard.name] = topic.slice(start, end < 0 ? topic.length : end);
    }
    return captures;
  };
}

/** Matches topics that need the slow path: those with an escape sequence, and the pattern of a broadcast. */
const needsSlowPath = /[%*{,]/;

function unescapeCaptures({ topic, captures }: BusEvent): Record<string, string> {
  if (!topic.includes('%')) return { ...captures };
  return Object.fromEntries(Object.entries(captures).map(([name, segment]) => [name, segmentToText(segment)]));
}
