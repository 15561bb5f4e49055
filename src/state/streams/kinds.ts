import { limitPatterns } from '../../cluster/access/pattern-size.ts';
import { toClusterPatterns } from '../../cluster/access/tenant-bus.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type {
  DataLoss,
  DocumentChange,
  DocumentKind,
  ResourceDocument,
  ResourceKind,
} from '../../host/resource-kind.ts';
import {
  checkDefinition,
  checkGroupName,
  checkPartitioned,
  checkSamePartitioning,
  checkStreamName,
  formatValue,
  readDefinition,
} from './definition.ts';
import type { FeatureHost, FeatureRef } from '../../host/feature.ts';
import { readDocument } from '../../config/read.ts';
import type { NodeStreams } from './node-streams.ts';
import { streamFields, type StreamSettings } from './options.ts';
import { checkTenantCapacity } from './capacity/tenant-capacity.ts';
import { checkTenantPatterns, checkTenantStream, checkTenantStreamCount, toClusterStream } from './tenant-calls.ts';
import { DeclaredStreams } from './declared-streams.ts';
import { findRetentionLoss } from './api/retention-loss.ts';
import type { StreamDefinition } from './api.ts';
import { toPublicDefinition } from './replication-settings.ts';
import { withoutUndefined } from '../../base/option-checks.ts';

const streamsRef: FeatureRef<{ readonly streams: NodeStreams }, unknown> = { name: 'streams' };

/** Returns the resource kinds of this feature. */
export function createKinds(host: FeatureHost): Record<string, ResourceKind> {
  return { stream: createStreamKind(host) };
}

/**
 * The code that checks and runs YAML resources of the kind `stream`, whose fields are the stream's definition. Starting
 * one creates the stream, or updates it if the definition differs. Deleting the document does not delete the stream,
 * because a rollback could not bring its records back.
 */
function createStreamKind(host: FeatureHost): ResourceKind {
  let declared: DeclaredStreams | undefined;
  const define = async (document: ResourceDocument): Promise<void> => {
    const { name } = document;
    const { streams } = await host.use(streamsRef);
    const fields = readSettings(host, document);
    try {
      // `defineIfAbsent` defines the stream. If that leaves the stream with another definition, it must be updated.
      if (await streams.defineIfAbsent(name, fields)) return;
    } catch (error) {
      if (readField(error, 'code') !== 'incompatible') throw error;
    }
    // Only the leader updates a stream. Otherwise a node with an old revision of the resource would change it back.
    const { home: leader } = await (await streams.open(name)).info();
    if (leader !== host.name) {
      throw new ClusterError('unavailable', `its leader ${leader} has not applied this definition`);
    }
    await streams.update(name, fields);
  };
  return {
    stage: 'storage',
    check: async (document) => {
      checkStream(document);
      const { name, tenant, isDraft } = document;
      const settings = readDocument(streamFields, document);
      // The remaining checks depend on the existing streams. They apply only to a document that is being applied (a
      // *draft*), so that a stored one always starts.
      if (isDraft !== true || (tenant === undefined && settings.partitions === undefined)) return;
      const { streams } = await host.use(streamsRef);
      const existingPartition = streams.partitions.find(name)[0]?.partition;
      if (existingPartition !== undefined || streams.definitionOf(name) !== undefined) {
        checkSamePartitioning(name, existingPartition, settings);
      } else if (settings.partitions !== undefined) streams.partitions.checkPossible(name);
      if (tenant === undefined) return;
      const { topics = [], partitions = existingPartition?.count } = settings;
      checkTenantPatterns(topics);
      limitPatterns(topics);
      const { directory, heapLimitBytes = Infinity } = streams.parts;
      checkTenantStreamCount(name, tenant, directory.names(), partitions);
      checkTenantCapacity(directory, { name, topics: toClusterPatterns(tenant, topics), partitions }, heapLimitBytes);
    },
    start: async (document) => {
      await define(document);
      const { streams } = await host.use(streamsRef);
      declared ??= new DeclaredStreams(host, streams);
      const { name } = document;
      const settings = readSettings(host, document);
      // Recreate the stream with its current partitioning, which the document may omit. Each partition stays listed as
      // a receiver of device reports, whose acknowledgements would otherwise wait for it forever.
      const { count: partitions, keyLevels } = streams.partitions.find(name)[0]?.partition ?? {};
      return declared.add(name, () =>
        streams.defineIfAbsent(name, { ...withoutUndefined({ partitions, keyLevels }), ...settings }),
      );
    },
    findLoss: (change) => findLoss(host, change),
    listenForRetry: (name, listener) => listenForLeader(host, name, listener),
  };
}

/**
 * Calls `listener` when a stream or one of its partitions gets a leader, or its leader announces another definition. A
 * new leader can apply the resource, and the other nodes wait until it has.
 */
function listenForLeader(host: FeatureHost, name: string, listener: () => void): Unlisten | undefined {
  const streams = host.find(streamsRef)?.streams;
  if (streams === undefined) return undefined;
  const { directory } = streams.parts;
  const describe = (one: string): string | undefined => {
    const place = directory.find(one);
    return place?.present === true ? `${place.home} ${formatValue(place.definition)}` : undefined;
  };
  const names = [name, ...streams.partitions.find(name).map((partition) => partition.name)];
  const lastSeen = new Map(names.map((one) => [one, describe(one)]));
  return directory.listen((changed) => {
    if (!lastSeen.has(changed)) return;
    const [before, now] = [lastSeen.get(changed), describe(changed)];
    lastSeen.set(changed, now);
    if (now !== undefined && now !== before) listener();
  });
}

/**
 * Returns the data that a change of the retention would delete. A new document counts too, because it may take over the
 * stream of a program or of a deleted document.
 */
async function findLoss(
  host: FeatureHost,
  { isCreated, before, after }: DocumentChange,
): Promise<DataLoss | undefined> {
  if (after === undefined) return undefined;
  const read = (document: ResourceDocument): StreamDefinition => readDefinition(readSettings(host, document));
  if (before !== undefined && !isCreated) return findRetentionLoss(read(before), read(after));
  const { streams } = await host.use(streamsRef);
  const existing = streams.definitionOf(after.name) ?? streams.partitions.find(after.name)[0]?.place.definition;
  return existing && findRetentionLoss(toPublicDefinition(existing), read(after));
}

/** Reads the stream's settings from its document. For a tenant, it converts them to cluster-wide topics and limits. */
function readSettings({ parts }: FeatureHost, document: ResourceDocument): StreamSettings {
  const settings = readDocument(streamFields, document);
  if (document.tenant === undefined) return settings;
  const tenant = parts.access.findTenant(document.tenant);
  if (tenant === undefined) throw new ClusterError('unavailable', `this node does not run tenant/${document.tenant}`);
  return toClusterStream(settings, tenant, settings.retention?.bytes);
}

function checkStream(document: ResourceDocument): void {
  const settings = readDocument(streamFields, document);
  if (document.tenant !== undefined) checkTenantStream(settings);
  checkStreamName('name', document.name);
  checkDefinition(settings);
  if (settings.partitions === undefined) return;
  checkGroupName(document.name);
  checkPartitioned(settings);
}

/** The validation of the kind `stream` that needs no running node. */
export const documentKinds: Record<string, DocumentKind> = { stream: { fields: streamFields, check: checkStream } };
