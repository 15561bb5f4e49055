import { ClusterError } from '../../base/errors.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import { edgeOffersContract } from './edge-contract.ts';
import type { HubPort } from './hub-port.ts';
import {
  type FeedingStream,
  findFeeding,
  type FindSources,
  type FoundFeeding,
  locationToString,
  type StreamLocation,
} from './source-path.ts';
import type { StreamDefinition } from '../../state/streams/api.ts';
import type { EdgeOffer } from './hub-connection.ts';

/**
 * Timeout of the queries about the sources of streams. A node that does not respond is skipped, because the check for
 * cycles is repeated before records are copied.
 */
const queryTimeoutMs = 3000;

/**
 * Prevents cycles among streams that copy records from other streams, their sources. A stream *feeds* another if its
 * records reach it, directly or indirectly.
 *
 * A cycle can span this cluster, its edges (remote clusters that connect to it) and its hub (the cluster that it
 * connects to). The search queries the hub for its part. For the edges, it uses the offer that each sends when it
 * connects: the list of its streams, each with the streams of this cluster that feed it.
 */
export class SourcePaths {
  /** Offers of the edges that are connected to this node. */
  readonly offers = new Set<EdgeOffer>();
  readonly #host: FeatureHost;
  readonly #hub: HubPort;
  readonly #streams: () => NodeStreams;

  constructor(host: FeatureHost, hub: HubPort, streams: () => NodeStreams) {
    this.#host = host;
    this.#hub = hub;
    this.#streams = streams;
  }

  /**
   * Throws `invalid-options`, with the path, if a stream would collect its own records. An unreachable edge or hub is
   * checked when it is back, before the first record is copied.
   */
  async check(stream: string, definition: StreamDefinition | undefined): Promise<void> {
    if (definition?.sources === undefined) return;
    const start = { stream, edge: undefined };
    const isStart = (place: StreamLocation): boolean => locationToString(place) === stream;
    const [cycle] = await findFeeding(start, await this.#createSourceFinder({ stream, definition }), isStart);
    if (cycle === undefined) return;
    const path = cycle.path.toReversed().join(' -> ');
    throw new ClusterError('invalid-options', `stream ${stream} would collect its own records: ${path}`);
  }

  /** On a hub: lists the streams of an edge whose records reach a stream of this cluster. */
  async listFeedingEdgeStreams(stream: string, edge: string): Promise<readonly FeedingStream[]> {
    const found = await findFeeding(
      { stream, edge: undefined },
      await this.#createSourceFinder({ callingEdge: edge }),
      (place) => {
        return place.edge === edge;
      },
    );
    // The result is from the edge's point of view, where `edge: undefined` means its own cluster.
    return found.map((one) => ({ stream: one.stream, edge: undefined, through: intermediateStreams(one) }));
  }

  /** On an edge: lists the streams of the hub whose records reach a stream of this cluster. */
  async listFeedingHubStreams(stream: string): Promise<readonly FeedingStream[]> {
    if (this.#streams().definitionOf(stream)?.sources === undefined) return [];
    const found = await findFeeding({ stream, edge: undefined }, await this.#createSourceFinder({}), isHub);
    // The result is for the hub, where `edge: undefined` means its own cluster.
    return found.map((one) => ({ stream: one.stream, edge: undefined, through: intermediateStreams(one) }));
  }

  /**
   * Creates the function that lists the direct sources of a stream.
   *
   * With `stream` and `definition`, it uses that definition instead of the stored one, so that a change can be checked
   * before it is stored. A source with `edge: '*'` stands for all edges that have offered such a stream. The edge in
   * `callingEdge` is always counted among them, because it may not have sent its offer yet.
   */
  async #createSourceFinder(query: {
    readonly stream?: string;
    readonly definition?: StreamDefinition;
    readonly callingEdge?: string;
  }): Promise<FindSources> {
    const offers = await this.#allOffers();
    return ({ stream, edge }) => {
      // `edge` says where the stream is: 'hub' for the hub, the name of an edge, or `undefined` for this cluster.
      if (edge === 'hub') return this.#queryHub(stream);
      if (edge !== undefined) {
        const offer = offers.find(
          (edgeOffer) =>
            edgeOffer.edge === edge && edgeOffer.offered.some((offeredStream) => offeredStream.stream === stream),
        );
        return offer?.offered.find((offeredStream) => offeredStream.stream === stream)?.from ?? [];
      }
      const definition = stream === query.stream ? query.definition : this.#streams().definitionOf(stream);
      return (definition?.sources ?? []).flatMap(({ stream: source, edge: sourceEdge }): readonly FeedingStream[] => {
        if (sourceEdge !== '*') return [{ stream: source, edge: sourceEdge }];
        const edges = new Set(
          offers.flatMap((edgeOffer) =>
            edgeOffer.offered.some((offeredStream) => offeredStream.stream === source) ? [edgeOffer.edge] : [],
          ),
        );
        if (query.callingEdge !== undefined) edges.add(query.callingEdge);
        return Array.from(edges, (name) => ({ stream: source, edge: name }));
      });
    };
  }

  /** Collects the offers of the edges that are connected to any node of this cluster. */
  async #allOffers(): Promise<readonly EdgeOffer[]> {
    const { rpc } = this.#host.clusterParts;
    if (rpc.instances(edgeOffersContract).every(({ node }) => node === this.#host.name)) return [...this.offers];
    const responses = await rpc.callAll(edgeOffersContract, 'list', undefined, { timeoutMs: queryTimeoutMs });
    return responses.flatMap((response) => (response.kind === 'value' ? response.value : []));
  }

  /** Fetches the streams of this cluster whose records reach a stream of the hub. */
  async #queryHub(stream: string): Promise<readonly FeedingStream[]> {
    try {
      return await this.#hub.client.feeding({ stream }, { timeoutMs: queryTimeoutMs });
    } catch (error) {
      // The hub is unreachable, or does not let this edge follow the stream. Either way, no record comes from there.
      if (error instanceof ClusterError) return [];
      throw error;
    }
  }
}

function isHub({ edge }: StreamLocation): boolean {
  return edge === 'hub';
}

/** Returns the intermediate streams of a path. */
function intermediateStreams({ path }: FoundFeeding): readonly string[] {
  return path.slice(1, -1);
}
