/**
 * Implements `scalebus lose`. Some data stays unavailable while a node is down, because only that node may have its
 * latest changes. If the node will never return, an operator declares it lost. That writes a marker to the registry,
 * and the cluster continues without those changes.
 *
 * Two kinds of data can wait: streams, whose `home` is their leader, and the keyed state of placement. There, a role is
 * one kind of state, such as the objects of a type, and a slot is a group of its keys.
 */
import { ClusterError } from '../../base/errors.ts';
import { isNodeName } from '../../base/ids.ts';
import { optionError } from '../../base/option-checks.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callEachNode } from '../../host/operations/call-nodes.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import { placement } from '../../state/placement/feature.ts';
import { lostNodePath, lostNodesPath, watchLostNodes } from '../../state/registry/api/lost-nodes.ts';
import { registry } from '../../state/registry/feature.ts';
import { findStrictStreams } from '../../state/streams/api/strict-replicas.ts';
import { streams } from '../../state/streams/feature.ts';
import {
  type LossReport,
  type LossRequest,
  operationsContract,
} from '../../host/operations-service/operations-contract.ts';
import { describeRole } from './weak-points.ts';
import { findLostSlots } from '../../state/placement/api/lost-slots.ts';
import { perNode } from '../../host/host-of.ts';

/** The nodes that are declared lost. Only a node with a data directory tracks them. */
const lostNodesOf = perNode('lost nodes for backups', (): { names: ReadonlySet<string> } => ({ names: new Set() }));

/**
 * Reports which data waits for a node that is down. With `yes`, it also declares the node permanently lost, and the
 * cluster stops waiting.
 */
export async function loseNode(host: FeatureHost, { node, yes }: LossRequest): Promise<LossReport> {
  if (!isNodeName(node)) throw optionError('node', 'give the name of a node', node);
  refuseMember(host, node);
  const { answers, missing } = await callEachNode(host.rpc, wiresOf(operationsContract).waitsFor, node, {});
  const registryClient = host.api(registry);
  const lostSlots = await findLostSlots(
    registryClient,
    new Set([node, ...(await registryClient.children(lostNodesPath))]),
  );
  // The nodes have listed the streams whose leader was `node`. But a strict stream, which needs a majority of its
  // replicas, can also be stopped because `node` was its follower. And after a restart of all nodes, none may remember
  // who led it. So look up the strict streams of `node` in the registry, and keep those that have no available leader.
  const stoppedStreams = (await findStrictStreams(registryClient, node))
    .filter((name) => host.find(streams)?.directory.find(name)?.present !== true)
    .map((name) => describeRecords(name, node));
  const lostData = [
    ...new Set([...answers.flatMap(({ answer }) => answer), ...stoppedStreams].toSorted()),
    ...lostSlots.map(
      ({ role, slots }) => `${slots.length} slots of ${describeRole(role)}, which have no other replica`,
    ),
  ];
  const unresponsive = missing.map((one) => one.node);
  if (!yes) return { node, isLost: false, givesUp: lostData, unasked: unresponsive };
  refuseMember(host, node);
  await registryClient.put(lostNodePath(node), JSON.stringify({ atMs: host.parts.clock.wallMs() }));
  host.parts.logger.warn('a node was declared lost for good', { node, givesUp: lostData });
  return { node, isLost: true, givesUp: lostData, unasked: unresponsive };
}

/** Describes the data that, as far as this node knows, would be lost if `node` never came back. */
export function describeDataWaitingFor(host: FeatureHost, node: string): readonly string[] {
  const directory = host.find(streams)?.directory;
  const ofStreams = [...(directory?.names() ?? [])].flatMap((name) => {
    const place = directory?.find(name);
    // `present` is false while the leader of the stream is unavailable.
    return place?.present === false && place.home === node ? describeRecords(name, node) : [];
  });
  const ofRoles = (host.find(placement)?.placement.info() ?? []).flatMap(({ role, waiting }) =>
    waiting.nodes.includes(node) ? `the changes of ${describeRole(role)} that only ${node} has` : [],
  );
  return [...ofStreams, ...ofRoles];
}

/**
 * Describes the data that waits for absent nodes that are not declared lost, such as `stream orders (on c)`. A backup
 * would be missing this data.
 */
export function describeUnavailableData(host: FeatureHost): readonly string[] {
  if (host.storage === undefined) return [];
  const directory = host.find(streams)?.directory;
  const members = new Set([host.name, ...host.clusterParts.membership.members().map(({ name }) => name)]);
  const isAwaited = (node: string): boolean => !members.has(node) && !lostNodesOf(host).names.has(node);
  const ofStreams = [...(directory?.names() ?? [])].flatMap((name) => {
    const leader = directory?.find(name)?.home;
    return leader === undefined || !isAwaited(leader) ? [] : `stream ${name} (on ${leader})`;
  });
  const ofRoles = (host.find(placement)?.placement.info() ?? []).flatMap(({ role, waiting }) =>
    waiting.nodes.filter(isAwaited).map((node) => `${describeRole(role)} (on ${node})`),
  );
  return [...ofStreams, ...ofRoles];
}

/**
 * Tracks which nodes are declared lost, and deletes the marker of this node if it has one. That happens if a lost node
 * comes back, or a new node reuses its name. If the marker stayed, the cluster would give up this node's data at its
 * next short absence.
 */
export function clearOwnLostMarker(host: FeatureHost): void {
  if (host.storage === undefined) return;
  const { logger } = host.parts;
  const registryClient = host.api(registry);
  const failed = (error: unknown): void => {
    if (host.state !== 'running') return;
    const text = `this node may still count as lost: check with scalebus registry get ${lostNodePath(host.name)}`;
    logger.warn(text, { error });
  };
  registryClient.whenPresent(() => {
    const unwatch = watchLostNodes(registryClient, onChange, failed);
    host.stopRequested.listen(unwatch);
  });
  function onChange(lost: ReadonlySet<string>): void {
    lostNodesOf(host).names = lost;
    if (!lost.has(host.name)) return;
    logger.warn('this node was declared lost and is back; what the cluster gave up does not return');
    registryClient.delete(lostNodePath(host.name)).catch(failed);
  }
}

function describeRecords(stream: string, node: string): string {
  return `the records of stream ${stream} that only ${node} has`;
}

function refuseMember(host: FeatureHost, node: string): void {
  if (!host.members().some(({ name }) => name === node)) return;
  throw new ClusterError('conflict', `${node} is a member: only a node that is down can be declared lost`);
}
