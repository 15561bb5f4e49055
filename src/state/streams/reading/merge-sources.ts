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
  for (const { stream, edge: from, topics } of sources) {
    const isEvery = from === '*' && edge !== undefined && edge !== 'hub';
    if (from !== edge && !isEvery) continue;
    const known = topicsOf.get(stream);
    const isAll = topics === undefined || (topicsOf.has(stream) && known === undefined);
    topicsOf.set(stream, isAll ? undefined : [...new Set([...(known ?? []), ...topics])]);
  }
  return topicsOf;
}
