/** How many nodes keep a stream and whether it is strict: what a program gives, what the nodes' option `copies` adds, and what the stream has. */
import { ClusterError } from '../../base/errors.js';
import { optionError } from '../../base/option-checks.js';
import { withoutUndefined } from '../../base/option-checks.js';
import type { Partition } from '../../base/partition.js';
import { findLacking } from '../../host/capabilities.js';
import type { Copies, CopiesOption } from '../../host/copies.js';
import type { StreamDefinition } from './api.js';

/** A definition as nodes store it. */
export interface KeptDefinition extends StreamDefinition {
  /** `copies` and `strict` come from the option of the nodes, and grow with it. */
  readonly inherited?: true;
  /** Set for a partition, in place of `partitions` and `keyLevels`. The other fields are those of the whole stream. */
  readonly partition?: KeptPartition;
  /** Beside `partitions`, until the partitions are made; see `Partition.keyAfter`. */
  readonly keyAfter?: readonly string[];
}

/** A partition as nodes store it. */
export interface KeptPartition extends Partition {
  /** The whole stream is being removed: all partitions whose `createdMs` is not later than this. */
  readonly removedMs?: number;
}

/** See `KeptDefinition.partition`. */
export function partitionOf(definition: KeptDefinition): KeptPartition | undefined {
  return definition.partition;
}

/** Another node with a data folder; see `DataNode`. */
interface OtherNode {
  readonly name: string;
  readonly copies: CopiesOption | undefined;
  readonly isCurrent: boolean;
}

/** What a definition gets if it does not say it. */
interface Defaults {
  /** The definition that the stream has, if it exists. */
  readonly known?: KeptDefinition | undefined;
  /** The option `copies` of the nodes. */
  readonly usual: Copies | undefined;
}

/** See `KeptDefinition.inherited`. */
export function isInherited(definition: KeptDefinition): boolean {
  return definition.inherited === true;
}

/** Completes `copies` and `strict`. A field that is left out keeps the value that the stream has. Throws `invalid-options`. */
export function resolveKeeping(given: KeptDefinition, { known, usual }: Defaults): KeptDefinition {
  const rest = withoutKeeping(given);
  if (!isInherited(given) && (given.copies !== undefined || given.strict !== undefined)) {
    return checkSync({ ...rest, ...completeOwn(given, known ?? {}, usual) });
  }
  if (known !== undefined) return checkSync({ ...rest, ...keepingOf(known) });
  return usual === undefined ? rest : inherit(rest, usual);
}

function completeOwn(given: StreamDefinition, known: StreamDefinition, usual: Copies | undefined): StreamDefinition {
  const strict = given.strict ?? (known.strict === true && given.copies !== 1);
  const copies = given.copies ?? largest(known.copies, usual, strict ? 2 : 1);
  if (strict) return { copies, strict };
  // A stored 1 keeps the option of the nodes from adding replicas.
  return copies > 1 || usual !== undefined || known.copies === 1 ? { copies } : {};
}

function checkSync(definition: KeptDefinition): KeptDefinition {
  const { strict, sync } = definition;
  if (strict !== true || sync === undefined || isInherited(definition)) return definition;
  throw optionError('sync', "give 'always' for a strict stream", sync);
}

function largest(...values: readonly (1 | Copies | undefined)[]): 1 | Copies {
  return ([3, 2] as const).find((one) => values.includes(one)) ?? 1;
}

/** The definition with the replicas of the nodes' option. */
export function inherit(definition: StreamDefinition, copies: Copies): KeptDefinition {
  return { ...withoutKeeping(definition), copies, strict: true, inherited: true };
}

/** Like `inherit`, for the time in which the first follower is filled: a strict stream would give no receipts until then. */
export function inheritCopiesOnly(definition: StreamDefinition, copies: Copies): KeptDefinition {
  return { ...withoutKeeping(definition), copies, inherited: true };
}

/** True for the result of `inheritCopiesOnly`. */
export function awaitsStrict(definition: KeptDefinition): boolean {
  return isInherited(definition) && definition.strict !== true;
}

/** True if a stream has no value of its own, and less than the option of the nodes gives. */
export function isBelow(definition: KeptDefinition, usual: Copies): boolean {
  if (awaitsStrict(definition)) return true;
  return definition.copies === undefined || (isInherited(definition) && definition.copies < usual);
}

/** True if both have as many replicas and are equally strict. */
export function isKeptAlike(left: StreamDefinition, right: StreamDefinition): boolean {
  return (left.copies ?? 1) === (right.copies ?? 1) && (left.strict === true) === (right.strict === true);
}

/** The definition without `copies` and `strict`. */
export function withoutKeeping(definition: KeptDefinition): KeptDefinition {
  const { topics, sources, retention, whenFull, sync, partition } = definition;
  return withoutUndefined({ topics, sources, retention, whenFull, sync, partition });
}

function keepingOf({ copies, strict, inherited }: KeptDefinition): KeptDefinition {
  return withoutUndefined({ copies, strict, inherited });
}

/** The definition as programs see it. */
export function toShown(definition: KeptDefinition): StreamDefinition {
  const { copies, strict } = definition;
  const { partition, ...rest } = withoutKeeping(definition);
  const { count: partitions, keyLevels } = partition ?? {};
  return { ...rest, ...withoutUndefined({ copies, strict, partitions, keyLevels }) };
}

/** The definition that a program of an earlier release would give for this stream. Such a release knows no third replica and no defaults. */
export function toEarlier(definition: KeptDefinition): StreamDefinition {
  if (isInherited(definition) || definition.copies === 1) return withoutKeeping(definition);
  return definition.copies === 3 ? { ...definition, copies: 2 } : definition;
}

/** What a receipt of the stream waits for. */
export function syncOf({ sync = 'always', strict }: StreamDefinition): NonNullable<StreamDefinition['sync']> {
  return strict === true ? 'always' : sync;
}

/** The replication factor that all these nodes have, or the smallest of them. */
export function findCommonCopies(options: readonly (CopiesOption | undefined)[]): Copies | undefined {
  if (options.length === 0 || options.includes(undefined) || options.includes(1)) return undefined;
  return options.includes(2) ? 2 : 3;
}

/** The replicas of a new stream. A node without a data folder has no `own`, and follows the others. Earlier releases could keep none of them. */
export function findUsualCopies(
  own: Pick<OtherNode, 'copies'> | undefined,
  others: readonly OtherNode[],
): Copies | undefined {
  if (findLacking(others, ({ isCurrent }) => isCurrent).length > 0) return undefined;
  return findCommonCopies((own === undefined ? others : [own]).map(({ copies }) => copies));
}

/** Throws `incompatible` while a node could misread a change of `copies` or `strict`. */
export function checkChangeable(stream: string, nodes: readonly OtherNode[]): void {
  const [old] = findLacking(nodes, ({ isCurrent }) => isCurrent);
  if (old === undefined) return;
  const text = `copies and strict of stream ${stream} cannot change while node ${old} has an earlier release: update it`;
  throw new ClusterError('incompatible', text);
}
