import { call, defineService } from '../../cluster/rpc/contract.js';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import { findAddress } from '../../base/address.js';
import { bytesToHex } from '../../io/storage/machine/log-id.js';
import type { Membership } from '../../cluster/membership/api.js';
import type { Secrets } from '../../base/secrets.js';
import { KeyLimit } from '../../base/time/rate-limit.js';
import { traceTopicHeader } from '../../io/metrics/tracing.js';
import { CopiedStreams } from './copies/copied-streams.js';
import { answerMs, type CopyParts } from './copies/copy-context.js';
import type {
  CheckedRange,
  CopyPeer,
  CopyRequest,
  CopyStart,
  CopyUpdate,
  DiskRequest,
  DropAnswer,
  HeldRecords,
  ReplicaStatus,
  MergeOffer,
  RangeRequest,
  RecordingEnd,
  Removal,
  StandbyRequest,
  StreamIdentity,
} from './copies/copy-peer.js';
import { markerWaitMs } from './copies/recording-handover.js';

export interface CopiesDeps extends Omit<
  CopyParts,
  'dataNodes' | 'hostOf' | 'peer' | 'newId' | 'publishMarkers' | 'fileWarnings' | 'arrivingFiles' | 'startedAtMs'
> {
  readonly rpc: RpcManager;
  readonly membership: Membership;
  readonly secrets: Secrets;
}

const copyContract = defineService('scalebus.stream-copies', {
  version: '1.0.0',
  methods: {
    status: call<StreamIdentity, ReplicaStatus>(),
    open: call<CopyRequest, CopyStart>(),
    update: call<CopyUpdate>(),
    merge: call<MergeOffer>(),
    standBy: call<StandbyRequest>(),
    endRecording: call<RecordingEnd>(),
    read: call<RangeRequest, HeldRecords>(),
    check: call<RangeRequest, CheckedRange>(),
    tryDisk: call<DiskRequest>(),
    drop: call<Removal, DropAnswer | undefined>(),
    dropLate: call<Removal>(),
  },
});

/**
 * Timeout of a merge call. It is long, because the first step of a merge reads everything that the leader has written
 * since the fork.
 */
const mergeMs = 30_000;
const fileWarningMs = 86_400_000;

/** Starts stream replication, so that this node can hold replicas and lead replicated streams. */
export async function startCopies({ rpc, membership, secrets, ...parts }: CopiesDeps): Promise<CopiedStreams> {
  const client = rpc.client(copyContract);
  const peer = (node: string, timeoutMs = answerMs): CopyPeer => {
    const options = { node, timeoutMs };
    return {
      status: (identity) => client.status(identity, options),
      open: (request) => client.open(request, options),
      update: (update) => client.update(update, options),
      merge: (offer) => client.merge(offer, { node, timeoutMs: mergeMs }),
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
  const copies = new CopiedStreams({
    ...parts,
    peer,
    startedAtMs: parts.clock.now(),
    publishMarkers: (topic) => publishMarkers(rpc, topic, parts.clock.wallMs()),
    dataNodes: () => parts.directory.dataNodes(),
    hostOf: (node) => findAddress(memberOf(node)?.address ?? '')?.host,
    fileWarnings: new KeyLimit(fileWarningMs, 10),
    arrivingFiles: { bytes: 0 },
    newId: () => bytesToHex(secrets.randomBytes(16), 0, 16),
  });
  parts.local.useReplicatedStreams(copies);
  const handlers: CopyPeer = {
    status: (identity) => copies.status(identity),
    open: (request) => copies.open(request),
    update: (update) => copies.update(update),
    merge: (offer) => copies.merge(offer),
    standBy: (request) => copies.standBy(request),
    endRecording: (end) => copies.endRecording(end),
    read: (request) => copies.read(request),
    check: (request) => copies.check(request),
    tryDisk: (request) => copies.tryDisk(request),
    drop: (removal) => copies.drop(removal),
    dropLate: (removal) => copies.dropLate(removal),
  };
  rpc.register(copyContract, handlers, { id: 'node' });
  await copies.start();
  return copies;
}

/**
 * Makes every member publish a marker event on `topic`, through a call that every release serves. Returns all members,
 * because one that does not respond may still have published its marker.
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
