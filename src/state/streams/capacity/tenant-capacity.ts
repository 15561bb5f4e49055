import { weighPatterns } from '../../../cluster/access/pattern-size.ts';
import { ClusterError } from '../../../base/errors.ts';
import { listPartitions } from '../../../base/partition.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { shareOfHeap } from '../../../base/heap-table.ts';
import type { StreamDefinition } from '../api.ts';
import type { StreamDirectory } from '../stream-directory.ts';

/** Cache of the heap bytes of each definition's patterns. */
const weights = new WeakMap<StreamDefinition, number>();

/** A stream with the topic patterns that its new definition requests. */
interface RequestedStream {
  readonly name: string;
  readonly topics: readonly string[];
  /** Number of partitions. Each partition has all patterns. */
  readonly partitions?: number | undefined;
}

/**
 * Throws `too-large` if the patterns of a tenant's streams would exceed the tenant's share of the heap. Streams on all
 * nodes count, because every node routes by their patterns. A definition that does not grow always passes.
 */
export function checkTenantCapacity(
  directory: StreamDirectory,
  { name, topics, partitions }: RequestedStream,
  limitBytes: number,
): void {
  const tenant = findTenant(name);
  if (tenant === undefined) return;
  const ownNames = partitions === undefined ? [name] : listPartitions(name, partitions);
  let bytes = weighPatterns(topics) * ownNames.length;
  if (bytes <= ownNames.reduce((sum, one) => sum + weighStream(directory, one), 0)) return;
  for (const other of directory.names()) {
    if (!ownNames.includes(other) && findTenant(other) === tenant) bytes += weighStream(directory, other);
  }
  const bytesMax = shareOfHeap('tenantPatterns', limitBytes);
  if (bytes <= bytesMax) return;
  const [allowedKb, neededKb] = [bytesMax, bytes].map((one) => Math.round(one / 1000));
  const message = `topics: the patterns of the streams of a tenant may take ${allowedKb} kB of the heap, and would take ${neededKb} kB`;
  throw new ClusterError('too-large', `${message}: use wildcards for alternatives, or remove streams`, { ran: false });
}

function weighStream(directory: StreamDirectory, name: string): number {
  const definition = directory.find(name)?.definition;
  if (definition === undefined) return 0;
  const bytes = weights.get(definition) ?? weighPatterns(definition.topics ?? []);
  weights.set(definition, bytes);
  return bytes;
}
