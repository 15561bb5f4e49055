/** A stream on the way of records from one stream to another. */
export interface StreamPlace {
  readonly stream: string;
  /** The edge that has it; `hub` for the hub of this cluster; `undefined` for this cluster. */
  readonly edge: string | undefined;
}

/** A source of a stream. `through` are the streams of the other cluster between both, the nearest first. */
export interface FeedingStream extends StreamPlace {
  readonly through?: readonly string[];
}

/** Returns the streams that a stream collects. */
export type FindFeeding = (place: StreamPlace) => readonly FeedingStream[] | Promise<readonly FeedingStream[]>;

/** A stream whose records reach another one, with the way between both as a person reads it. */
export interface FoundFeeding extends StreamPlace {
  readonly path: readonly string[];
}

/** Streams that are looked at. More than that is no sensible plan, and the answer stays quick. */
const placesMax = 10_000;

/**
 * Returns the streams for which `isWanted` is true and whose records reach `start`, across any number of others. Each stream is looked at
 * once, so loops elsewhere do no harm.
 */
export async function findFeeding(
  start: StreamPlace,
  find: FindFeeding,
  isWanted: (place: StreamPlace) => boolean,
): Promise<readonly FoundFeeding[]> {
  const found: FoundFeeding[] = [];
  const seen = new Set<string>();
  const waiting: FoundFeeding[] = [{ ...start, path: [placeToText(start)] }];
  for (let next = waiting.shift(); next !== undefined && seen.size < placesMax; next = waiting.shift()) {
    for (const { stream, edge, through = [] } of await find(next)) {
      const place = { stream, edge, path: [...next.path, ...through, placeToText({ stream, edge })] };
      if (seen.has(placeToText(place))) continue;
      seen.add(placeToText(place));
      if (isWanted(place)) found.push(place);
      else waiting.push(place);
    }
  }
  return found;
}

/** A stream as messages name it. */
export function placeToText({ stream, edge }: StreamPlace): string {
  if (edge === undefined) return stream;
  return edge === 'hub' ? `${stream} of the hub` : `${stream} of edge ${edge}`;
}
