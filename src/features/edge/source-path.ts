/**
 * Graph search over streams that copy records from other streams, their sources. A stream *feeds* another if its
 * records reach it. `SourcePaths` uses the search to detect cycles, which can span a hub and its edges.
 */

/** Identifies a stream in this cluster, in one of its edges or in its hub. */
export interface StreamLocation {
  readonly stream: string;
  /** Name of the edge that has the stream, `hub` for the hub of this cluster, or `undefined` for this cluster. */
  readonly edge: string | undefined;
}

/** A source of a stream. `through` lists the intermediate streams in the other cluster, nearest first. */
export interface FeedingStream extends StreamLocation {
  readonly through?: readonly string[];
}

/** Returns the direct sources of a stream. */
export type FindSources = (place: StreamLocation) => readonly FeedingStream[] | Promise<readonly FeedingStream[]>;

/** A stream whose records reach another one, with the path between them in readable form. */
export interface FoundFeeding extends StreamLocation {
  readonly path: readonly string[];
}

/** Maximum number of streams that a search visits. No sensible setup has more, and the limit keeps the search fast. */
const visitedStreamsMax = 10_000;

/**
 * Searches breadth-first for the streams that match `isMatch` and whose records reach `start`, directly or indirectly.
 * Each stream is visited once, so cycles elsewhere are harmless.
 */
export async function findFeeding(
  start: StreamLocation,
  find: FindSources,
  isMatch: (place: StreamLocation) => boolean,
): Promise<readonly FoundFeeding[]> {
  const found: FoundFeeding[] = [];
  const seen = new Set<string>();
  const queue: FoundFeeding[] = [{ ...start, path: [locationToString(start)] }];
  for (let next = queue.shift(); next !== undefined && seen.size < visitedStreamsMax; next = queue.shift()) {
    for (const { stream, edge, through = [] } of await find(next)) {
      const source = { stream, edge, path: [...next.path, ...through, locationToString({ stream, edge })] };
      if (seen.has(locationToString(source))) continue;
      seen.add(locationToString(source));
      if (isMatch(source)) found.push(source);
      else queue.push(source);
    }
  }
  return found;
}

/** Formats a stream for messages. */
export function locationToString({ stream, edge }: StreamLocation): string {
  if (edge === undefined) return stream;
  return edge === 'hub' ? `${stream} of the hub` : `${stream} of edge ${edge}`;
}
