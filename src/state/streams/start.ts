import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import { canGenerate } from '../../io/codec/generate.js';
import { LayoutDecoder } from '../../io/codec/layout-decoder.js';
import { ClusterError } from '../../core/errors.js';
import type { FeedingStream } from '../../features/edge/source-path.js';
import type { Access } from '../../cluster/access/api.js';
import type { EventBus } from '../../cluster/bus/event-bus.js';
import type { LaneCodec } from '../../io/codec/api.js';
import type { Links } from '../../cluster/link/api.js';
import type { Log } from '../../io/storage/log.js';
import type { Membership } from '../../cluster/membership/api.js';
import type { Registry } from '../registry/api.js';
import type { NodeStorage } from '../../io/storage/api.js';
import type { StreamDefinition } from './api.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { LocalStreams } from './local-streams.js';
import { NodeStreams } from './node-streams.js';
import { StreamDirectory } from './stream-directory.js';
import type { StreamHost } from './stream-host.js';
import { deflate } from '../../io/nodejs/deflate.js';
import { Collections } from '../../features/edge/collections.js';
import { edgeContract, edgeOffersContract } from '../../features/edge/edge-contract.js';
import { EdgeOffers } from '../../features/edge/edge-offers.js';
import { edgeHandlers } from '../../features/edge/edge-service.js';
import { FirstHolds, StoredPlan } from '../../features/edge/edge-streams.js';
import type { Devices } from '../../features/devices/api.js';
import type { OpenEdgeDevices } from '../../features/devices/edge-states.js';
import { HubPort } from '../../features/edge/hub-port.js';
import { type EdgeOffer, SourcePaths } from '../../features/edge/source-paths.js';
import type { ResolvedEdgeOptions } from '../../features/edge/options.js';
import { RemoteStreams } from './remote-streams.js';
import { startCopies } from './start-copies.js';
import { type EdgeEnvironment, startEdge } from '../../features/edge/start.js';
import { streamContract } from './stream-contract.js';
import { streamHandlers } from './stream-service.js';
import { createGroupFinder } from '../../features/edge/topic-groups.js';

/** What the streams of a node take from it. */
export interface StreamsDeps {
  readonly parts: {
    readonly bus: EventBus;
    readonly rpc: RpcManager;
    readonly links: Links;
    readonly membership: Membership;
    readonly streamTable: SharedTable;
  };
  readonly options: {
    readonly access: Access;
    readonly codeGeneration: boolean;
    readonly edge: ResolvedEdgeOptions | undefined;
  };
  readonly environment: EdgeEnvironment;
  /** Without it, streams live on other nodes only. */
  readonly storage: NodeStorage | undefined;
  readonly codec: LaneCodec;
  readonly registry: Registry;
  readonly devices: Devices;
  readonly openDevices: OpenEdgeDevices;
}

/** The streams of a running node. */
export interface RunningStreams {
  readonly streams: NodeStreams;
  stop(): Promise<void>;
}

/** See `startStreams`. */
export type StartStreams = (deps: StreamsDeps) => Promise<RunningStreams>;

/** Opens the streams that live on this node, serves them to other nodes and to edges, and sends them to the hub if this node is an edge. */
export async function startStreams(deps: StreamsDeps): Promise<RunningStreams> {
  const { parts, options, environment, storage, codec } = deps;
  const plan = options.edge === undefined ? undefined : openPlan(storage);
  const holds = plan === undefined ? undefined : new FirstHolds(plan);
  const port = new HubPort();
  const offers = new EdgeOffers();
  const paths = new SourcePaths({
    definitionOf: (stream) => streams.definitionOf(stream),
    offers: () => findOffers(parts, offers),
    askHub: (stream) => askHub(port, stream),
  });
  const self = parts.links.self.name;
  const directory = new StreamDirectory(self, parts.streamTable, storage?.state.table('stream homes'));
  const streams = createStreams(deps, { holds, paths, directory });
  await streams.start();
  const { local } = streams;
  if (local !== undefined) parts.rpc.register(streamContract, streamHandlers(local), { id: 'node' });
  followAccounts(deps, () => serveEdges(deps, { streams, paths, offers }));
  const { clock, logger, secrets } = environment;
  const shared = {
    self,
    directory,
    clock,
    logger,
    secrets,
    bus: parts.bus,
    rpc: parts.rpc,
    membership: parts.membership,
  };
  const copies =
    local === undefined || storage === undefined
      ? undefined
      : await startCopies({ ...shared, local, logs: storage.logs, store: storage.state, registry: deps.registry });
  const collections =
    local === undefined
      ? undefined
      : new Collections({
          streams,
          local,
          paths,
          hub: port,
          clock,
          random: environment.random.fork('collections'),
          logger,
        });
  const live = { node: self, table: parts.streamTable, groupsOf: createGroupFinder(parts.bus, clock) };
  const edge = { ...live, environment, streams, bus: parts.bus, rpc: parts.rpc, plan, holds, codec, paths, port };
  const agent = options.edge === undefined ? undefined : startEdge(options.edge, { ...edge, devices: deps.devices });
  if (agent !== undefined) {
    local?.showUpstreams((stream) => agent.infoOf(stream));
  }
  const stop = async (): Promise<void> => {
    collections?.stop();
    agent?.stop();
    try {
      await copies?.stop();
    } finally {
      await streams.stop();
    }
  };
  return { streams, stop };
}

/** Serves edges from the first account on. An edge whose account changes must connect again, so that it gets its new rights. */
function followAccounts({ parts: { links }, options: { access } }: StreamsDeps, serve: () => void): void {
  let isServing = access.accounts.size > 0;
  if (isServing) serve();
  access.listen((account) => {
    if (!isServing) serve();
    isServing = true;
    for (const link of links.links()) if (link.peer.account === account) link.close('closed');
  });
}

function serveEdges(
  { parts, options, environment, openDevices }: StreamsDeps,
  hub: { readonly streams: NodeStreams; readonly paths: SourcePaths; readonly offers: EdgeOffers },
): void {
  const { access } = options;
  const { clock, logger, metrics, compressor = deflate } = environment;
  const groupsOf = createGroupFinder(parts.bus, clock);
  parts.rpc.register(
    edgeContract,
    edgeHandlers({
      ...hub,
      openDevices,
      bus: parts.bus,
      rpc: parts.rpc,
      access,
      logger,
      metrics,
      groupsOf,
      compressor,
    }),
    {
      id: 'node',
    },
  );
  parts.rpc.register(edgeOffersContract, { list: () => hub.offers.list() }, { id: 'node' });
}

/** Time for questions about the paths of records. What does not answer is asked again before records are copied. */
const pathMs = 3000;

/** What the edges have that are connected to any node of this cluster. */
async function findOffers(
  { rpc, links }: Pick<StreamsDeps['parts'], 'rpc' | 'links'>,
  own: EdgeOffers,
): Promise<readonly EdgeOffer[]> {
  if (rpc.instances(edgeOffersContract).every(({ node }) => node === links.self.name)) return own.list();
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

function openPlan(storage: NodeStorage | undefined): StoredPlan | undefined {
  return storage === undefined ? undefined : new StoredPlan(storage.state.table('edge'));
}

function createStreams(
  { parts, options, environment, storage, codec }: StreamsDeps,
  {
    holds,
    paths,
    directory,
  }: { readonly directory: StreamDirectory; readonly holds: FirstHolds | undefined; readonly paths: SourcePaths },
): NodeStreams {
  const { bus, rpc, links } = parts;
  const { clock, logger, metrics } = environment;
  const self = links.self.name;
  const edge = options.edge?.name;
  const shared = { self, edge, directory, codec, clock, logger };
  const hold = holds === undefined ? undefined : { hold: (log: Log) => holds.add(log) };
  const findHome = (stream: string): StreamHost | undefined => {
    return directory.find(stream) === undefined ? undefined : streams.hostOf(stream);
  };
  const local =
    storage === undefined
      ? undefined
      : new LocalStreams({ ...shared, ...hold, findHome, metrics, logs: storage.logs, store: storage.state, bus });
  const client = rpc.client(streamContract);
  const hosts = new Map<string, StreamHost>();
  const findHost = (node: string): StreamHost | undefined => {
    if (links.findLink(node) === undefined) return undefined;
    const host = hosts.get(node) ?? new RemoteStreams(client, node);
    hosts.set(node, host);
    return host;
  };
  const checkSources = (stream: string, definition: StreamDefinition): Promise<void> => paths.check(stream, definition);
  const decoder = new LayoutDecoder(codec, options.codeGeneration && canGenerate());
  const streams = new NodeStreams({ ...shared, bus: parts.bus, decoder, local, findHost, checkSources });
  return streams;
}
