import { ClusterError } from '../../core/errors.js';
import type { OfferedStream } from './hub-connection.js';
import { type FeedingStream, findFeeding, type FoundFeeding, placeToText, type StreamPlace } from './source-path.js';
import type { StreamDefinition } from '../../state/streams/api.js';

/** What one connected edge has. */
export interface EdgeOffer {
  readonly edge: string;
  readonly offered: readonly OfferedStream[];
}

/** Where the paths of records are looked up. */
export interface SourcePathsParts {
  readonly definitionOf: (stream: string) => StreamDefinition | undefined;
  /** What the edges of this cluster have that are connected now. */
  readonly offers: () => Promise<readonly EdgeOffer[]>;
  /** Asks the hub which streams of this cluster reach one of its own. Resolves with none while there is no hub. */
  readonly askHub: (stream: string) => Promise<readonly FeedingStream[]>;
}

/** Knows which streams feed which others, here, at the edges and at the hub, so that no record travels in a circle. */
export class SourcePaths {
  readonly #parts: SourcePathsParts;

  constructor(parts: SourcePathsParts) {
    this.#parts = parts;
  }

  /**
   * Throws `invalid-options` if a stream would get its own records back, and names the path. An edge or a hub that is away is asked when it is
   * back, before the first record is copied.
   */
  async check(stream: string, definition: StreamDefinition | undefined): Promise<void> {
    if (definition?.sources === undefined) return;
    const start = { stream, edge: undefined };
    const isStart = (place: StreamPlace): boolean => placeToText(place) === stream;
    const [loop] = await findFeeding(start, await this.#finder({ stream, definition }), isStart);
    if (loop === undefined) return;
    const path = loop.path.toReversed().join(' -> ');
    throw new ClusterError('invalid-options', `stream ${stream} would collect its own records: ${path}`);
  }

  /** For an edge that asks: its streams whose records reach a stream of this cluster. */
  async feedingOf(stream: string, edge: string): Promise<readonly FeedingStream[]> {
    const found = await findFeeding({ stream, edge: undefined }, await this.#finder({ asking: edge }), (place) => {
      return place.edge === edge;
    });
    return found.map((one) => ({ stream: one.stream, edge: undefined, through: between(one) }));
  }

  /** For the hub: those of its streams whose records reach a stream of this cluster. */
  async fromHub(stream: string): Promise<readonly FeedingStream[]> {
    if (this.#parts.definitionOf(stream)?.sources === undefined) return [];
    const found = await findFeeding({ stream, edge: undefined }, await this.#finder({}), isHub);
    return found.map((one) => ({ stream: one.stream, edge: undefined, through: between(one) }));
  }

  async #finder(asked: {
    readonly stream?: string;
    readonly definition?: StreamDefinition;
    readonly asking?: string;
  }): Promise<(place: StreamPlace) => readonly FeedingStream[] | Promise<readonly FeedingStream[]>> {
    const { definitionOf, askHub } = this.#parts;
    const offers = await this.#parts.offers();
    return ({ stream, edge }) => {
      if (edge === 'hub') return askHub(stream);
      if (edge !== undefined) {
        const offer = offers.find((one) => one.edge === edge && one.offered.some((its) => its.stream === stream));
        return offer?.offered.find((its) => its.stream === stream)?.from ?? [];
      }
      const definition = stream === asked.stream ? asked.definition : definitionOf(stream);
      return (definition?.sources ?? []).flatMap(({ stream: source, edge: from }): readonly FeedingStream[] => {
        if (from !== '*') return [{ stream: source, edge: from }];
        const edges = new Set(
          offers.flatMap((one) => (one.offered.some((its) => its.stream === source) ? [one.edge] : [])),
        );
        if (asked.asking !== undefined) edges.add(asked.asking);
        return Array.from(edges, (name) => ({ stream: source, edge: name }));
      });
    };
  }
}

function isHub({ edge }: StreamPlace): boolean {
  return edge === 'hub';
}

/** The streams between both ends of a path. */
function between({ path }: FoundFeeding): readonly string[] {
  return path.slice(1, -1);
}
