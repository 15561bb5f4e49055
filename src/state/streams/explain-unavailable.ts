/**
 * Tells an operator why a stream is unavailable, and how large it is. Only a leader reports the `StreamInfo` of a
 * stream, and full disks can leave it without one just when the operator looks for the stream that has filled them. So
 * the size comes from the files of its replicas.
 */
import type { FeatureHost } from '../../host/feature.ts';
import { listNames } from '../../host/node-health.ts';
import { nodesOf } from '../../host/operations/call-nodes.ts';
import type { StreamInfo } from './api.ts';
import { logName } from './definition.ts';
import { isDiskFull } from './replication/disk-monitor.ts';
import { type StreamFiles, streamContract } from './stream-contract.ts';

/** A node that has files of a stream. */
interface Replica {
  readonly node: string;
  readonly bytes: number;
  readonly isDiskFull: boolean;
}

/** A node that responds later is omitted, so that it does not delay the list. */
const timeoutMs = 2000;

/** Adds `reason` and `bytes` to the streams and partitions that are unavailable. */
export async function explainUnavailable(host: FeatureHost, infos: readonly StreamInfo[]): Promise<StreamInfo[]> {
  const names = infos
    .flatMap((info) => info.partitions ?? info)
    .flatMap(({ name, available }) => (available ? [] : name));
  const replicas = names.length === 0 ? undefined : await fetchReplicas(host, names);
  const explain = (info: StreamInfo): StreamInfo => {
    if (info.available) return info;
    if (info.partitions !== undefined) return withPartitions(info, info.partitions.map(explain));
    const own = replicas?.get(info.name) ?? [];
    const isOnline = info.home === host.name || host.clusterParts.links.findLink(info.home) !== undefined;
    const size = own.length > 0 && { bytes: Math.max(...own.map(({ bytes }) => bytes)) };
    return { ...info, ...size, reason: describeReason(info.home, isOnline, own) };
  };
  return infos.map(explain);
}

/** Measures the files that this node has of these streams. It opens no log, because the disk may refuse that. */
export async function measureFiles({ storage }: FeatureHost, streams: readonly string[]): Promise<StreamFiles> {
  const bytes: number[] = [];
  for (const stream of streams) bytes.push((await storage?.measureLog?.(logName(stream))) ?? 0);
  return { bytes, isDiskFull: await isDiskFull(storage?.readHeadroom) };
}

async function fetchReplicas({ rpc }: FeatureHost, streams: readonly string[]): Promise<Map<string, Replica[]>> {
  const replicas = new Map(streams.map((stream): [string, Replica[]] => [stream, []]));
  const fetch = async (node: string): Promise<void> => {
    const files = await rpc.client(streamContract).measureFiles({ streams }, { node, timeoutMs });
    for (const [index, stream] of streams.entries()) {
      const bytes = files.bytes[index] ?? 0;
      if (bytes > 0) replicas.get(stream)?.push({ node, bytes, isDiskFull: files.isDiskFull });
    }
  };
  // The list must work in a cluster that is in trouble, so it uses the responses that it gets.
  await Promise.allSettled(nodesOf(rpc, streamContract).map(fetch));
  return replicas;
}

function describeReason(leader: string, isOnline: boolean, replicas: readonly Replica[]): string {
  const fullNodes = replicas.flatMap((replica) => (replica.isDiskFull ? replica.node : []));
  const full = fullNodes.length === 0 ? undefined : `the disk is full on ${listNames(fullNodes)}`;
  if (leader === '') return full ?? 'no node serves it now';
  if (isOnline) return full ?? `its leader ${leader} runs, but does not serve it now: see scalebus status`;
  return `its leader ${leader} is offline${full === undefined ? '' : `, and ${full}`}`;
}

/** The size of the whole stream is given only if that of each partition is known. */
function withPartitions(info: StreamInfo, partitions: readonly StreamInfo[]): StreamInfo {
  const sizes = partitions.flatMap(({ bytes }) => bytes ?? []);
  const size = sizes.length === partitions.length && { bytes: sizes.reduce((sum, bytes) => sum + bytes, 0) };
  const reason = partitions.find(({ available }) => !available)?.reason;
  return { ...info, ...size, ...(reason !== undefined && { reason }), partitions };
}
