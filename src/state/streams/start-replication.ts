import { call, defineService } from '../../cluster/rpc/contract.ts';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.ts';
import { findAddress } from '../../base/address.ts';
import { bytesToHex } from '../../io/storage/machine/log-id.ts';
import type { Membership } from '../../cluster/membership/api.ts';
import type { Secrets } from '../../base/secrets.ts';
import { KeyLimit } from '../../base/time/rate-limit.ts';
import { traceTopicHeader } from '../../io/metrics/tracing.ts';
import { ReplicatedStreams } from './replication/replicated-streams.ts';
import { responseTimeoutMs, type ReplicationParts } from './replication/replication-context.ts';
import type {
  CheckedRange,
  ReplicationPeer,
  ReplicationRequest,
  ReplicationStart,
  ReplicationUpdate,
  DiskRequest,
  DropResponse,
  HeldRecords,
  ReplicaStatus,
  MergeOffer,
  RangeRequest,
  RecordingEnd,
  Removal,
  StandbyRequest,
  StreamIdentity,
} from './replication/replication-peer.ts';
import { markerWaitMs } from './replication/recording-handover.ts';

export interface ReplicationDeps extends Omit<
  ReplicationParts,
  'dataNodes' | 'hostOf' | 'peer' | 'newId' | 'publishMarkers' | 'fileWarnings' | 'arrivingFiles' | 'startedAtMs'
> {
  readonly rpc: RpcManager;
  readonly membership: Membership;
  readonly secrets: Secrets;
}

const replicationContract = defineService('scalebus.stream-copies', {
  version: '1.0.0',
  methods: {
    status: call<StreamIdentity, ReplicaStatus>(),
    open: call<ReplicationRequest, ReplicationStart>(),
    update: call<ReplicationUpdate>(),
    merge: call<MergeOffer>(),
    standBy: call<StandbyRequest>(),
    endRecording: call<RecordingEnd>(),
    read: call<RangeRequest, HeldRecords>(),
    check: call<RangeRequest, CheckedRange>(),
    tryDisk: call<DiskRequest>(),
    drop: call<Removal, DropResponse>(),
    dropLate: call<Removal>(),
  },
});

/**
 * Timeout of a merge call. It is long, because the first step of a merge reads everything that the leader has written
 * since the fork.
 */
const mergeTimeoutMs = 30_000;
/** Period of the rate limit for warnings about stored files that lack a replica. Each file is a stream. */
const fileWarningMs = 86_400_000;

/** Starts stream replication, so that this node can hold replicas and lead replicated streams. */
export async function startReplication({
  rpc,
  membership,
  secrets,
  ...parts
}: ReplicationDeps): Promise<ReplicatedStreams> {
  const client = rpc.client(replicationContract);
  const peer = (node: string, timeoutMs = responseTimeoutMs): ReplicationPeer => {
    const options = { node, timeoutMs };
    return {
      status: (identity) => client.status(identity, options),
      open: (request) => client.open(request, options),
      update: (update) => client.update(update, options),
      merge: (offer) => client.merge(offer, { node, timeoutMs: mergeTimeoutMs }),
      standBy: (request) => client.standBy(request, options),
      endRecording: (end) => client.endRecording(end, options),
      read: (request) => client.read(request, options),
      check: (request) => client.check(request, options),
      tryDisk: (request) => client.tryDisk(request, options),
      drop: (removal) => client.drop(removal, options),
      dropLate: (removal) => client.dropLate(removal, options),
    };
  };
  const memberOf = (node: string) => (node === parts.self ? membership.self : membership.findMember(node));
  const replicated = new ReplicatedStreams({
    ...parts,
    peer,
    startedAtMs: parts.clock.now(),
    publishMarkers: (topic) => publishMarkers(rpc, topic, parts.clock.wallMs()),
    dataNodes: () => parts.directory.dataNodes(),
    hostOf: (node) => findAddress(memberOf(node)?.address ?? '')?.host,
    // Allows each kind of warning once per period, and remembers up to 10 kinds.
    fileWarnings: new KeyLimit(fileWarningMs, 10),
    // A counter that all streams share: the bytes that new replicas of stored files are currently writing.
    arrivingFiles: { bytes: 0 },
    newId: () => bytesToHex(secrets.randomBytes(16), 0, 16),
  });
  parts.local.useReplicatedStreams(replicated);
  const handlers: ReplicationPeer = {
    status: (identity) => replicated.status(identity),
    open: (request) => replicated.open(request),
    update: (update) => replicated.update(update),
    merge: (offer) => replicated.merge(offer),
    standBy: (request) => replicated.standBy(request),
    endRecording: (end) => replicated.endRecording(end),
    read: (request) => replicated.read(request),
    check: (request) => replicated.check(request),
    tryDisk: (request) => replicated.tryDisk(request),
    drop: (removal) => replicated.drop(removal),
    dropLate: (removal) => replicated.dropLate(removal),
  };
  rpc.register(replicationContract, handlers, { id: 'node' });
  await replicated.start();
  return replicated;
}

/**
 * Makes every member publish a marker event on `topic`. A stream that records bus events uses the markers when it
 * changes its leader: the old leader records a member's events up to its marker, and the new leader those after it. The
 * markers are published through the `publish` call of the node service, because every member serves that call, even one
 * without streams. Returns all members, because one that does not respond may still have published its marker.
 */
async function publishMarkers(rpc: RpcManager, topic: string, timeMs: number): Promise<readonly string[]> {
  const value = { level: 'debug', text: 'a stream changes its leader', timeMs };
  const message = { topic, value, headers: { [traceTopicHeader]: '' } };
  const members = rpc.instances('scalebus.node').map(({ node }) => node);
  await Promise.allSettled(
    members.map((node) => rpc.invoke('scalebus.node', 'publish', message, { node, timeoutMs: markerWaitMs })),
  );
  return members;
}
