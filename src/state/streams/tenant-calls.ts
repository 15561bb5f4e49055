/**
 * Confines a tenant to its own streams. A tenant uses stream names and topics of its own, which have a tenant prefix in
 * the cluster. Each `TenantCall` here adds the prefixes to the input of one operation, and strips them from its output.
 * The checks limit what a tenant may define.
 */
import type { Tenant } from '../../cluster/access/tenant.ts';
import { findOwnTopic, toClusterPatterns, toClusterTopic } from '../../cluster/access/tenant-bus.ts';
import { ClusterError } from '../../base/errors.ts';
import { tenantSegmentsMax } from '../../base/limits.ts';
import { listPartitions } from '../../base/partition.ts';
import { findOwnName, findTenant } from '../../base/tenant-names.ts';
import { countPatternSegments } from '../../base/topic.ts';
import { readName, type TenantCall, unchanged } from '../../host/operations/tenant-call.ts';
import type { AppendReceipt, StreamInfo } from './api.ts';
import type { StreamSettings } from './options.ts';
import { type AppendRequest, checkPatternCount, type StreamItem, type StreamQuery } from './stream-access.ts';

/** Throws `invalid-options` if the definition of a tenant's stream has sources. */
export function checkTenantStream({ sources = [] }: StreamSettings): void {
  if (sources.length > 0) throw new ClusterError('invalid-options', 'sources: the stream of a tenant has only topics');
}

/** Throws `too-large` if a new definition or a query of a tenant has too many patterns. */
export function checkTenantPatterns(topics: readonly string[] = []): void {
  if (topics.reduce((sum, topic) => sum + countPatternSegments(topic), 0) <= tenantSegmentsMax) return;
  const text = `topics: with all alternatives, the patterns of a tenant can have ${tenantSegmentsMax} segments: use wildcards`;
  throw new ClusterError('too-large', text);
}

const streamsMax = 200;

/**
 * Throws `too-large` if a new stream would exceed the tenant's limit of streams. Each partition counts. The limit on
 * resources is not enough, because a stream outlives its document.
 */
export function checkTenantStreamCount(
  name: string,
  tenant: string,
  names: ReadonlySet<string>,
  partitions?: number,
): void {
  const added = (partitions === undefined ? [name] : listPartitions(name, partitions)).filter((one) => !names.has(one));
  const count = [...names].filter((one) => findTenant(one) === tenant).length;
  if (added.length === 0 || count + added.length <= streamsMax) return;
  throw new ClusterError('too-large', `name: a tenant can have ${streamsMax} streams: see scalebus stream remove`);
}

/**
 * Converts a tenant's settings to those of the stream in the cluster: maps its topics, and sets its size limit to the
 * smaller of `bytes` and the tenant's maximum.
 */
export function toClusterStream(
  settings: StreamSettings,
  { name, streamBytesMax }: Tenant,
  bytes = Infinity,
): StreamSettings {
  const retention = { ...settings.retention, bytes: Math.min(bytes, streamBytesMax) };
  return { ...settings, topics: toClusterPatterns(name, settings.topics ?? []), retention };
}

/** Replaces the stream name in a tenant's request with its name in the cluster. */
export function toClusterStreamName<Input extends { readonly stream: string }>(input: Input, tenant: string): Input {
  return { ...input, stream: readName(tenant, input.stream) };
}

/** `list` for a tenant. */
export const listOfTenant: TenantCall<void, readonly StreamInfo[]> = {
  input: unchanged,
  output: (infos, tenant) => infos.flatMap((info) => toTenantInfo(info, tenant) ?? []),
};

/** `info` for a tenant. */
export const infoOfTenant: TenantCall<{ readonly stream: string }, StreamInfo> = {
  input: toClusterStreamName,
  output: toTenantInfo,
};

/** `append` for a tenant. */
export const appendOfTenant: TenantCall<AppendRequest, AppendReceipt> = {
  input: ({ topic = '', ...input }, tenant) => ({
    ...toClusterStreamName(input, tenant),
    ...(topic !== '' && { topic: toClusterTopic(tenant, topic) }),
  }),
  output: unchanged,
};

/**
 * `read` for a tenant. It may read all records of its stream, including those that a program has appended on a topic
 * outside the tenant.
 */
export const readOfTenant: TenantCall<StreamQuery, StreamItem> = {
  input: ({ topics, ...input }, tenant) => {
    checkPatternCount({ topics });
    checkTenantPatterns(topics);
    return {
      ...toClusterStreamName(input, tenant),
      ...(topics !== undefined && { topics: toClusterPatterns(tenant, topics) }),
    };
  },
  output: (item, tenant) => {
    if ('gap' in item) return item;
    const { event } = item;
    return { event: { ...event, topic: findOwnTopic(tenant, event.topic) ?? event.topic } };
  },
};

/**
 * Converts the info of a stream to the tenant's names and topics, without `upstream`. Returns `undefined` if the stream
 * is not the tenant's.
 */
function toTenantInfo(
  { upstream: _upstream, reason: _reason, ...info }: StreamInfo,
  tenant: string,
): StreamInfo | undefined {
  const name = findOwnName(tenant, info.name);
  if (name === undefined) return undefined;
  const topics = info.definition.topics?.flatMap((pattern) => findOwnTopic(tenant, pattern) ?? []);
  const partitions = info.partitions?.flatMap((one) => toTenantInfo(one, tenant) ?? []);
  const definition = { ...info.definition, ...(topics && { topics }) };
  return { ...info, name, definition, ...(partitions && { partitions }) };
}
