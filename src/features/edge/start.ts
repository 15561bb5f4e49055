import type { Access } from '../../cluster/access/api.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { LaneCodec } from '../../io/codec/api.ts';
import type { StreamInfo } from '../../state/streams/api.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import type { StreamsExtension } from '../../state/streams/api/extension.ts';
import { SourceFollowers } from './collections.ts';
import { EdgeDirectory, hasStoredEdges } from './directory/edge-directory.ts';
import type { EdgeAgent } from './edge-agent.ts';
import { edgeContract, edgeOffersContract } from './edge-contract.ts';
import { edgeHandlers } from './edge-service.ts';
import { InitialHolds, isOffered, StoredPlan } from './edge-streams.ts';
import { HubPort } from './hub-port.ts';
import type { ResolvedEdgeOptions } from './options.ts';
import { closeSilentLinks } from './silent-links.ts';
import { SourcePaths } from './source-paths.ts';
import { startEdge } from './start-edge.ts';
import { followLabels } from '../devices/api/follow-labels.ts';

/** The node options that edges and hubs read. */
export interface EdgeHostOptions {
  readonly access: Access;
  readonly edge: ResolvedEdgeOptions | undefined;
}

type EdgeHost = FeatureHost<EdgeHostOptions>;

/**
 * Extends the streams of a node with the copying of records between streams and clusters. An edge is a cluster at a
 * remote site, and its hub is the central cluster. A node can have three roles:
 * - As a hub, it serves the edges that connect to it.
 * - With the `edge` option, it sends its own streams to a hub.
 * - It fills its streams whose definition names other streams as sources. Such a stream collects their records.
 */
export function createExtension(host: EdgeHost): (streams: () => NodeStreams) => StreamsExtension {
  return (streams) => createStreamsExtension(host, streams);
}

function createStreamsExtension(host: EdgeHost, getStreams: () => NodeStreams): StreamsExtension {
  const { options, environment, storage } = host;
  const { clock, logger } = environment;
  // The stored list of the streams that the hub collects. It exists only on an edge with a data directory.
  const storedPlan = options.edge && storage && new StoredPlan(storage.state.table('edge'));
  // Keeps retention from deleting records until the hub has decided whether it collects their stream.
  const retentionHolds = storedPlan && new InitialHolds(storedPlan);
  // Gives access to the current connection to the hub.
  const port = new HubPort();
  // Detects cycles among streams that copy from each other.
  const cycleCheck = new SourcePaths(host, port, getStreams);
  // Runs the local streams that copy (collect) records from other streams.
  let followers: SourceFollowers | undefined;
  let agent: EdgeAgent | undefined;
  let directory: EdgeDirectory | undefined;
  return {
    edge: options.edge?.name,
    hold: retentionHolds && ((log, stream) => (isOffered(stream) ? retentionHolds.add(log) : undefined)),
    checkSources: (stream, definition) => cycleCheck.check(stream, definition),
    start: (codec) => {
      const streams = getStreams();
      const { local } = streams;
      watchAccounts(host, () => (directory = serveEdges(host, streams, cycleCheck, codec)));
      const health = healthOf(host);
      followers =
        local && new SourceFollowers({ streams, local, paths: cycleCheck, hub: port, clock, logger, concerns: health });
      agent =
        options.edge &&
        startEdge(host, options.edge, {
          streams,
          plan: storedPlan,
          holds: retentionHolds,
          codec,
          paths: cycleCheck,
          port,
        });
      local?.setTransferInfoProvider((stream) => describeTransfers(stream, agent, followers));
    },
    stop: () => {
      followers?.stop();
      agent?.stop();
      directory?.stop();
    },
  };
}

/**
 * Returns the transfer status for the info of a stream: its progress towards the hub, and the sources that are stuck.
 */
async function describeTransfers(
  stream: string,
  agent: EdgeAgent | undefined,
  collections: SourceFollowers | undefined,
): Promise<Pick<StreamInfo, 'upstream' | 'stoppedSources'>> {
  const upstream = (await agent?.infoOf(stream)) ?? [];
  const stoppedSources = collections?.stoppedSourcesOf(stream) ?? [];
  return { ...(upstream.length > 0 && { upstream }), ...(stoppedSources.length > 0 && { stoppedSources }) };
}

/**
 * Starts serving edges once the first account exists, because an edge needs one to log in. `revocations` fires for each
 * change of an account. The account's links are then closed, so that the edge reconnects with its new permissions.
 */
function watchAccounts(host: EdgeHost, serve: () => void): void {
  const [{ links }, { access }] = [host.clusterParts, host.options];
  // A hub that has lost its last account must still report that the edge was removed.
  let isServing = access.accounts.size > 0 || hasStoredEdges(host);
  if (isServing) serve();
  access.revocations.listen((account) => {
    if (!isServing) serve();
    isServing = true;
    links.closeAccount(account);
  });
}

function serveEdges(host: EdgeHost, streams: NodeStreams, paths: SourcePaths, codec: LaneCodec): EdgeDirectory {
  const { rpc } = host.clusterParts;
  const directory = new EdgeDirectory(host);
  // An account may select its devices by label, so the hub must keep the labels up to date.
  void followLabels(host);
  rpc.register(edgeContract, edgeHandlers(host, streams, { paths, directory }, codec), { id: 'node' });
  const checkLinks = (edge: string): void => closeSilentLinks(host, edge);
  // Lets the other hub nodes list the streams that this node's edges offer, and have it close dead links of an edge.
  rpc.register(edgeOffersContract, { list: () => [...paths.offers], checkLinks }, { id: 'node' });
  return directory;
}
