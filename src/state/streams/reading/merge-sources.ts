import type { StreamDefinition } from '../api.ts';

/**
 * Returns the `sources` of a stream definition that are in one location. A source is another stream whose records are
 * copied into this one. The result maps the name of each source stream to the topic patterns to copy, or to `undefined`
 * for all topics.
 *
 * `edge` is the location: the name of an edge cluster, `'hub'` for the central cluster, or `undefined` for this
 * cluster. A source with `edge: '*'` applies to every edge.
 *
 * Sources that name the same stream are merged into one entry. The copying keeps only one position per source log, so
 * with two entries, each would move that position past the records of the other.
 */
export function mergeSources(
  { sources = [] }: StreamDefinition,
  edge: string | undefined,
): ReadonlyMap<string, readonly string[] | undefined> {
  const topicsOf = new Map<string, readonly string[] | undefined>();
  for (const { stream, edge: sourceEdge, topics } of sources) {
    const matchesWildcard = sourceEdge === '*' && edge !== undefined && edge !== 'hub';
    if (sourceEdge !== edge && !matchesWildcard) continue;
    const earlierTopics = topicsOf.get(stream);
    const hasAllTopics = topics === undefined || (topicsOf.has(stream) && earlierTopics === undefined);
    topicsOf.set(stream, hasAllTopics ? undefined : [...new Set([...(earlierTopics ?? []), ...topics])]);
  }
  return topicsOf;
}
