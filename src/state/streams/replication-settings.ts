/**
 * Resolves the replication settings of a stream from three sources: the definition that a program gives, the existing
 * stream, and the number of replicas of the nodes (their option `copies`, or what follows from the voters).
 *
 * There are two settings. `copies` is the number of replicas, including the leader. `strict` means that the stream
 * never has two leaders, and acknowledges an append only when a follower has it too.
 */
import { optionError } from '../../base/option-checks.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { Partition } from '../../base/partition.ts';
import type { ReplicationFactor, ReplicationOption } from '../../host/replication-factor.ts';
import type { StreamDefinition } from './api.ts';

/** A stream definition with the internal fields that nodes store. */
export interface StoredDefinition extends StreamDefinition {
  /** Set if `copies` and `strict` come from the nodes, and are raised with their number of replicas. */
  readonly inherited?: true;
  /** Set for a partition, in place of `partitions` and `keyLevels`. The other fields are those of the whole stream. */
  readonly partition?: StoredPartition;
  /**
   * Topic prefixes that are skipped when the partition key is taken from a topic. It accompanies `partitions` until the
   * partitions are created.
   */
  readonly keyAfter?: readonly string[];
}

/** A partition with the internal fields that nodes store. */
export interface StoredPartition extends Partition {
  /**
   * Set while the whole stream is being removed. The removal covers all partitions whose `createdMs` is not later than
   * this.
   */
  readonly removedMs?: number;
}

/** Returns the partition that a definition describes, if any. */
export function partitionOf(definition: StoredDefinition): StoredPartition | undefined {
  return definition.partition;
}

/** A node with a data directory. `copies` is its number of replicas. */
interface StoringNode {
  readonly copies: ReplicationOption | undefined;
}

/** The sources of the values that a definition omits. */
interface Defaults {
  /** The definition of the existing stream, if any. */
  readonly existing?: StoredDefinition | undefined;
  /** The replication factor of the nodes. `undefined` if they keep one replica. */
  readonly defaultReplicas: ReplicationFactor | undefined;
}

/** Returns true if `copies` and `strict` come from the nodes. */
export function isInherited(definition: StoredDefinition): boolean {
  return definition.inherited === true;
}

/**
 * Fills in `copies` and `strict`. An omitted field keeps the value of the existing stream. Throws `invalid-options`.
 */
export function resolveReplication(
  requested: StoredDefinition,
  { existing, defaultReplicas }: Defaults,
): StoredDefinition {
  const base = withoutReplication(requested);
  if (!isInherited(requested) && (requested.copies !== undefined || requested.strict !== undefined)) {
    return checkSync({ ...base, ...completeExplicit(requested, existing ?? {}, defaultReplicas) });
  }
  if (existing !== undefined) return checkSync({ ...base, ...replicationOf(existing) });
  return defaultReplicas === undefined ? base : inherit(base, defaultReplicas);
}

/**
 * Completes a definition that gives only one of `copies` and `strict`. A stream that is given followers becomes strict,
 * unless its `sync` rules that out. A strict stream has at least two replicas.
 */
function completeExplicit(
  requested: StreamDefinition,
  existing: StreamDefinition,
  defaultReplicas: ReplicationFactor | undefined,
): StreamDefinition {
  const hasOwnFollowers = (existing.copies ?? 1) > 1 && !isInherited(existing);
  const isStrictByDefault = existing.strict === true || (!hasOwnFollowers && requested.sync === undefined);
  const strict = requested.strict ?? (isStrictByDefault && requested.copies !== 1);
  const copies = requested.copies ?? largestReplicaCount(existing.copies, defaultReplicas, strict ? 2 : 1);
  if (strict) return { copies, strict };
  // Storing `copies: 1` explicitly prevents the nodes from adding replicas.
  return copies > 1 || defaultReplicas !== undefined || existing.copies === 1 ? { copies } : {};
}

/**
 * Throws if a definition asks for `strict` together with a `sync` other than `always`. A validated definition omits
 * `sync: 'always'`, so any value here is a weaker one. A stream that only inherits `strict` from the nodes may
 * keep its weaker value, because `syncOf` overrides it.
 */
function checkSync(definition: StoredDefinition): StoredDefinition {
  const { strict, sync } = definition;
  if (strict !== true || sync === undefined || isInherited(definition)) return definition;
  throw optionError('sync', "give 'always' for a strict stream", sync);
}

function largestReplicaCount(...values: readonly (1 | ReplicationFactor | undefined)[]): 1 | ReplicationFactor {
  return ([3, 2] as const).find((one) => values.includes(one)) ?? 1;
}

/** Returns the definition as a strict stream with the replication factor of the nodes. */
export function inherit(definition: StreamDefinition, copies: ReplicationFactor): StoredDefinition {
  return { ...withoutReplication(definition), copies, strict: true, inherited: true };
}

/**
 * Like `inherit`, but not strict yet. Used while the first follower catches up, because a strict stream would
 * acknowledge no append until then.
 */
export function inheritReplicasOnly(definition: StreamDefinition, copies: ReplicationFactor): StoredDefinition {
  return { ...withoutReplication(definition), copies, inherited: true };
}

/** Returns true for a result of `inheritReplicasOnly`, which has yet to become strict. */
export function awaitsStrict(definition: StoredDefinition): boolean {
  return isInherited(definition) && definition.strict !== true;
}

/** Returns true if a stream has no explicit replication settings, and weaker ones than the nodes give. */
export function isBelowDefault(definition: StoredDefinition, defaultReplicas: ReplicationFactor): boolean {
  if (awaitsStrict(definition)) return true;
  return definition.copies === undefined || (isInherited(definition) && definition.copies < defaultReplicas);
}

/** Returns true if both definitions have the same `copies` and `strict`. */
export function hasSameReplication(left: StreamDefinition, right: StreamDefinition): boolean {
  return (left.copies ?? 1) === (right.copies ?? 1) && (left.strict === true) === (right.strict === true);
}

/**
 * Returns the `copies` and `strict` with which a new stream is replicated like an existing one. A stored definition
 * omits `strict: false`, which a new one must spell out.
 */
export function replicateLike(existing: StoredDefinition): StreamDefinition {
  const { copies, strict = false } = existing;
  return copies === undefined || isInherited(existing) ? {} : { copies, strict };
}

/** The definition without `copies` and `strict`. */
export function withoutReplication(definition: StoredDefinition): StoredDefinition {
  const { topics, sources, retention, whenFull, sync, partition } = definition;
  return withoutUndefined({ topics, sources, retention, whenFull, sync, partition });
}

function replicationOf({ copies, strict, inherited }: StoredDefinition): StoredDefinition {
  return withoutUndefined({ copies, strict, inherited });
}

/** Returns the definition in its public form, without internal fields. */
export function toPublicDefinition(definition: StoredDefinition): StreamDefinition {
  const { copies, strict } = definition;
  const { partition, ...rest } = withoutReplication(definition);
  const { count: partitions, keyLevels } = partition ?? {};
  return { ...rest, ...withoutUndefined({ copies, strict, partitions, keyLevels }) };
}

/** Returns the effective `sync` setting, which is `always` for a strict stream. */
export function syncOf({ sync = 'always', strict }: StreamDefinition): NonNullable<StreamDefinition['sync']> {
  return strict === true ? 'always' : sync;
}

/** Returns the smallest replication factor of these nodes, or `undefined` if one of them does not replicate. */
export function findCommonReplicationFactor(
  options: readonly (ReplicationOption | undefined)[],
): ReplicationFactor | undefined {
  if (options.length === 0 || options.includes(undefined) || options.includes(1)) return undefined;
  return options.includes(2) ? 2 : 3;
}

/**
 * Returns the default replication factor of a new stream. A node without a data directory passes no `localNode`, and
 * follows the other nodes.
 */
export function findDefaultReplicationFactor(
  localNode: StoringNode | undefined,
  others: readonly StoringNode[],
): ReplicationFactor | undefined {
  return findCommonReplicationFactor((localNode === undefined ? others : [localNode]).map(({ copies }) => copies));
}
