/**
 * Graph search over streams that copy records from other streams, their sources. A stream *feeds* another if its
 * records reach it. `SourcePaths` uses the search to detect cycles, which can span a hub and its edges.
 */

/** Identifies a stream in this cluster, in one of its edges or in its hub. */
export interface StreamPlace {
  readonly stream: string;
  /** Name of the edge that has the stream, `hub` for the hub of this cluster, or `undefined` for this cluster. */
  readonly edge: string | undefined;
}

/** A source of a stream. `through` lists the intermediate streams in the other cluster, nearest first. */
export interface FeedingStream extends StreamPlace {
  readonly through?: readonly string[];
}

/** Returns the direct sources of a stream. */
export type FindFeeding = (place: StreamPlace) => readonly FeedingStream[] | Promise<readonly FeedingStream[]>;

/** A stream whose records reach another one, with the path between them in readable form. */
export interface FoundFeeding extends StreamPlace {
  readonly path: readonly string[];
}

/** Maximum number of streams that a search visits. No sensible setup has more, and the limit keeps the search fast. */
const placesMax = 10_000;

/**
 * Searches breadth-first for the streams that match `isMatch` and whose records reach `start`, directly or indirectly.
 * Each stream is visited once, so cycles elsewhere are harmless.
 */
export async function findFeeding(
  start: StreamPlace,
  find: FindFeeding,
  isMatch: (place: StreamPlace) => boolean,
): Promise<readonly FoundFeeding[]> {
  const found: FoundFeeding[] = [];
  const seen = new Set<string>();
  const waiting: FoundFeeding[] = [{ ...start, path: [placeToString(start)] }];
  for (let next = waiting.shift(); next !== undefined && seen.size < placesMax; next = waiting.shift()) {
    for (const { stream, edge, through = [] } of await find(next)) {
      const place = { stream, edge, path: [...next.path, ...through, placeToString({ stream, edge })] };
      if (seen.has(placeToString(place))) continue;
      seen.add(placeToString(place));
      if (isMatch(place)) found.push(place);
      else waiting.push(place);
    }
  }
  return found;
}

/** Formats a stream for messages. */
export function placeToString({ stream, edge }: StreamPlace): string {
  if (edge === undefined) return stream;
  return edge === 'hub' ? `${stream} of the hub` : `${stream} of edge ${edge}`;
}
