import type { StreamDefinition } from '../api.js';

/**
 * Returns the streams that a definition collects from one location, each with its patterns; `undefined` means every
 * topic. `edge` selects the location: an edge, `hub`, or `undefined` for this cluster. Sources that name the same
 * stream are merged, because they would otherwise skip each other's records.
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
