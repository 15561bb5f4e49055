import type { Access } from '../../cluster/access/api.js';
import { ClusterError } from '../../core/errors.js';
import type { FeatureHost } from '../../host/feature.js';
import { deflate } from '../../io/nodejs/deflate.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import type { StreamsExtension } from '../../state/streams/api/extension.js';
import { devicesOf, loadDevices } from '../devices/api/directory.js';
import { Collections } from './collections.js';
import type { EdgeAgent } from './edge-agent.js';
import { edgeContract, edgeOffersContract } from './edge-contract.js';
import { EdgeOffers } from './edge-offers.js';
import { edgeHandlers } from './edge-service.js';
import { FirstHolds, StoredPlan } from './edge-streams.js';
import { HubPort } from './hub-port.js';
import type { ResolvedEdgeOptions } from './options.js';
import type { FeedingStream } from './source-path.js';
import { type EdgeOffer, SourcePaths } from './source-paths.js';
import { startEdge } from './start-edge.js';
import { createGroupFinder } from './topic-groups.js';

/** The options of the node that edges and hubs read. */
export interface EdgeHostOptions {
  readonly access: Access;
  readonly edge: ResolvedEdgeOptions | undefined;
}

type EdgeHost = FeatureHost<EdgeHostOptions>;

/** Serves the streams of a node to edges, and sends them to the hub if this node is an edge. */
export function extend(host: EdgeHost): (streams: () => NodeStreams) => StreamsExtension {
  return (streams) => createExtension(host, streams);
}

function createExtension(host: EdgeHost, getStreams: () => NodeStreams): StreamsExtension {
  const { options, environment, storage } = host;
  const { bus, rpc, streamTable: table } = host.clusterParts;
  const { clock, logger } = environment;
  const plan = options.edge && storage && new StoredPlan(storage.state.table('edge'));
  const holds = plan && new FirstHolds(plan);
  const port = new HubPort();
  const offers = new EdgeOffers();
  const paths = new SourcePaths({
    definitionOf: (stream) => getStreams().definitionOf(stream),
    offers: () => findOffers(host, offers),
    askHub: (stream) => askHub(port, stream),
  });
  let collections: Collections | undefined;
  let agent: EdgeAgent | undefined;
  return {
    edge: options.edge?.name,
    hold: holds && ((log) => holds.add(log)),
    checkSources: (stream, definition) => paths.check(stream, definition),
    start: (codec) => {
      const streams = getStreams();
      const { local } = streams;
      followAccounts(host, () => serveEdges(host, { streams, paths, offers }));
      const random = environment.random.fork('collections');
      collections = local && new Collections({ streams, local, paths, hub: port, clock, random, logger });
      if (options.edge === undefined) return;
      const live = { node: host.name, table, groupsOf: createGroupFinder(bus, clock), devices: devicesOf(host) };
      const own = startEdge(options.edge, { ...live, environment, streams, bus, rpc, plan, holds, codec, paths, port });
      local?.showUpstreams((stream) => own.infoOf(stream));
      agent = own;
    },
    stop: () => {
      collections?.stop();
      agent?.stop();
    },
  };
}

/** Serves edges from the first account on. An edge whose account changes must connect again, so that it gets its new rights. */
function followAccounts({ clusterParts: { links }, options: { access } }: EdgeHost, serve: () => void): void {
  let isServing = access.accounts.size > 0;
  if (isServing) serve();
  access.listen((account) => {
    if (!isServing) serve();
    isServing = true;
    for (const link of links.links()) if (link.peer.account === account) link.close('closed');
  });
}

function serveEdges(
  host: EdgeHost,
  hub: { readonly streams: NodeStreams; readonly paths: SourcePaths; readonly offers: EdgeOffers },
): void {
  const { bus, rpc } = host.clusterParts;
  const { clock, logger, metrics, compressor = deflate } = host.environment;
  const handlers = edgeHandlers({
    ...hub,
    openDevices: async (edge) => (await loadDevices(host)).openEdge(edge),
    bus,
    rpc,
    access: host.options.access,
    logger,
    metrics,
    groupsOf: createGroupFinder(bus, clock),
    compressor,
  });
  rpc.register(edgeContract, handlers, { id: 'node' });
  rpc.register(edgeOffersContract, { list: () => hub.offers.list() }, { id: 'node' });
}

/** Time for questions about the paths of records. What does not answer is asked again before records are copied. */
const pathMs = 3000;

/** What the edges have that are connected to any node of this cluster. */
async function findOffers({ name, clusterParts: { rpc } }: EdgeHost, own: EdgeOffers): Promise<readonly EdgeOffer[]> {
  if (rpc.instances(edgeOffersContract).every(({ node }) => node === name)) return own.list();
  const answers = await rpc.callAll(edgeOffersContract, 'list', undefined, { timeoutMs: pathMs });
  return answers.flatMap((answer) => (answer.kind === 'value' ? answer.value : []));
}

async function askHub(port: HubPort, stream: string): Promise<readonly FeedingStream[]> {
  if (!port.isOpen) return [];
  try {
    return await port.client.feeding({ stream }, { timeoutMs: pathMs });
  } catch (error) {
    // The hub was lost, or does not let this edge follow the stream: then no record comes from there.
    if (error instanceof ClusterError) return [];
    throw error;
  }
}
