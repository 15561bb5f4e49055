import { after, type CancelTimer } from '../../../base/clock.ts';
import { ClusterError, errorText, readField } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { listPartitions, type Partition, partitionName } from '../../../base/partition.ts';
import type { StreamDefinition } from '../api.ts';
import { isDiskError } from '../replication/disk-monitor.ts';
import { checkGroupName, checkPartitioned, checkSamePartitioning } from '../definition.ts';
import { type StoredDefinition, partitionOf, replicateLike } from '../replication-settings.ts';
import type { LocalStreams } from '../local-streams.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import type { PlacedPartition } from '../stream-directory.ts';

export interface PartitionParts extends Pick<
  LocalStreamsParts,
  'self' | 'edge' | 'directory' | 'clock' | 'logger' | 'concerns'
> {
  /** The streams that this node leads. `undefined` on a node without a data directory. */
  readonly local: LocalStreams | undefined;
}

/** The node's operations on one ordinary stream. */
export interface OrdinaryStreams {
  /** Creates the stream, unless a node already has it. */
  create(name: string, definition: StoredDefinition): Promise<void>;
  change(name: string, definition: StoredDefinition): Promise<void>;
  remove(name: string): Promise<void>;
  /** Drops the stream from this node's directory if it was removed while this node was offline. */
  forgetRemoved(name: string): Promise<void>;
  /** Rejects with `unavailable` if this node does not know a stream that another one may have. */
  checkKnown(name: string): Promise<void>;
}

/** Interval between checks for a creation or removal that a crash has interrupted. */
const repairIntervalMs = 10_000;

/**
 * Creates and removes the partitions of streams. Each partition is an ordinary stream, and the partitioned stream (the
 * *group*) has no state of its own. Every partition has the whole definition, so any of them shows which others are
 * missing.
 *
 * Neither operation is atomic. While this node leads a partition, a timer checks for interrupted work and finishes it.
 * To distinguish a half-removed stream from a half-created one, a removal first marks one partition (`removedMs`), and
 * deletes that one last.
 */
export class PartitionedStreams {
  readonly #parts: PartitionParts;
  readonly #ordinaryStreams: OrdinaryStreams;
  /** For each stream whose repair has failed, the function that clears its warning. */
  readonly #warnings = new Map<string, () => void>();
  /** `undefined` before `start` and after `stop`, when no repair may run. */
  #unlisten: Unlisten | undefined;
  #cancelTimer: CancelTimer | undefined;

  constructor(parts: PartitionParts, ordinaryStreams: OrdinaryStreams) {
    this.#parts = parts;
    this.#ordinaryStreams = ordinaryStreams;
  }

  /** Starts the periodic repair. Call it only on a node with a data directory. */
  start(): void {
    this.#unlisten = this.#parts.directory.listen((name) => this.#scheduleRepair([name]));
    this.#scheduleRepair(this.#parts.local?.names() ?? []);
  }

  stop(): void {
    this.#unlisten?.();
    this.#unlisten = undefined;
    this.#cancelTimer?.();
  }

  /** Returns the reason why no stream can be partitioned now, if there is one. */
  findObstacle(): string | undefined {
    return this.#parts.edge === undefined ? undefined : 'an edge sends only streams without partitions to its hub';
  }

  /** Throws `incompatible` if there is an obstacle. */
  checkPossible(group: string): void {
    const obstacle = this.findObstacle();
    if (obstacle === undefined) return;
    throw new ClusterError('incompatible', `stream ${group} cannot have partitions, because ${obstacle}`);
  }

  /**
   * Returns the known partitions of a stream, or none if it has no partitions. The `place` of each is its directory
   * entry: its leader (`home`), its definition, and whether that leader serves it now (`present`).
   */
  find(name: string): readonly PlacedPartition[] {
    const { directory } = this.#parts;
    return directory.find(name) === undefined ? directory.findPartitions(name) : [];
  }

  /** The names of the partitions of a stream that this node does not know. */
  findMissing(group: string): readonly string[] {
    const names = listPartitions(group, this.find(group)[0]?.partition.count ?? 0);
    return names.filter((name) => this.#parts.directory.find(name) === undefined);
  }

  /** True if `name` is a partition that this node does not know, and its stream is not being removed. */
  isMissing(name: string): boolean {
    const group = /^(.+)\.part-\d+$/.exec(name)?.[1];
    return group !== undefined && this.findMissing(group).includes(name) && !this.isBeingRemoved(group);
  }

  isBeingRemoved(name: string): boolean {
    return this.find(name).some(hasRemovalMark);
  }

  /** Throws `invalid-options` for the name of a partition, which cannot be changed or removed on its own. */
  rejectPartitionName(name: string): void {
    const group = partitionOf(this.#parts.directory.find(name)?.definition ?? {})?.group;
    if (group === undefined) return;
    throw new ClusterError('invalid-options', `stream ${name} is a partition: define, update or remove ${group}`);
  }

  /**
   * Returns the ordinary streams that make up a stream, each with its own definition. Throws `invalid-options` if
   * `definition` has a different partitioning than the stream.
   */
  split(name: string, definition: StreamDefinition): readonly (readonly [string, StoredDefinition])[] {
    const partitioning = this.find(name)[0]?.partition;
    checkSamePartitioning(name, partitioning, definition);
    if (partitioning === undefined) return [[name, definition]];
    checkPartitioned(definition, partitioning.keyAfter);
    return Array.from({ length: partitioning.count }, (_, index) =>
      toPartition(definition, { ...partitioning, index }),
    );
  }

  /** Creates the first partition of a new stream. `createMissing` creates the others. */
  async createFirst(group: string, definition: StoredDefinition, count: number): Promise<void> {
    checkGroupName(group);
    checkPartitioned(definition, definition.keyAfter);
    this.checkPossible(group);
    const { directory } = this.#parts;
    const conflictingName = listPartitions(group, count).find((name) => {
      const place = directory.find(name);
      return place !== undefined && partitionOf(place.definition) === undefined;
    });
    if (conflictingName !== undefined) {
      throw new ClusterError(
        'invalid-options',
        `stream ${group} cannot have partitions: there is a stream ${conflictingName}`,
      );
    }
    const { keyLevels, keyAfter } = definition;
    await this.#ordinaryStreams.create(
      ...toPartition(definition, { group, index: 0, count, ...withoutUndefined({ keyLevels, keyAfter }) }),
    );
  }

  /** Creates the partitions that no node has. */
  async createMissing(group: string): Promise<void> {
    const [first] = this.find(group);
    if (first === undefined) return;
    const { definition } = first.place;
    const missing = this.split(group, { ...definition, ...replicateLike(definition) }).filter(
      ([name]) => !this.#parts.directory.find(name),
    );
    await awaitAllOrThrow(missing.map((partition) => this.#ordinaryStreams.create(...partition)));
  }

  /** Drops from the directory those partitions that were removed while this node was offline. */
  async forgetRemoved(group: string): Promise<void> {
    await Promise.all(this.find(group).map(({ name }) => this.#ordinaryStreams.forgetRemoved(name)));
  }

  async remove(group: string): Promise<void> {
    // Before starting a removal, make sure that no other node has a partition that this node does not know. That
    // partition would survive, and its leader's repair would then recreate all the others.
    const missing = this.isBeingRemoved(group) ? [] : this.findMissing(group);
    await awaitAllOrThrow(missing.map((one) => this.#ordinaryStreams.checkKnown(one)));
    const partitions = this.find(group);
    const marked = partitions.find(hasRemovalMark) ?? partitions.find(({ place }) => place.present);
    // The node of the marked partition may go offline during the removal, and resume it much later, when a new stream
    // has the same name. To spare that new stream, the mark is the creation time of the newest partition, and
    // partitions that were created after it are not removed.
    const removedMs = marked?.partition.removedMs ?? Math.max(...partitions.map(({ place }) => place.createdMs));
    if (marked !== undefined && !hasRemovalMark(marked)) await this.#markAsRemoved(marked, removedMs);
    const others = partitions.filter((one) => one !== marked && one.place.createdMs <= removedMs);
    await awaitAllOrThrow(others.map(({ name }) => this.#removeOne(name)));
    if (marked !== undefined) await this.#removeOne(marked.name);
  }

  async #markAsRemoved({ name, partition, place }: PlacedPartition, removedMs: number): Promise<void> {
    try {
      await this.#ordinaryStreams.change(name, { ...place.definition, partition: { ...partition, removedMs } });
    } catch (error) {
      // Continue without the mark on a disk error, because a removal is the way to free a full disk.
      if (!isDiskError(error) && readField(error, 'code') !== 'not-found') throw error;
    }
  }

  async #removeOne(name: string): Promise<void> {
    try {
      await this.#ordinaryStreams.remove(name);
    } catch (error) {
      // Another node may be removing the stream concurrently.
      if (readField(error, 'code') !== 'not-found') throw error;
    }
  }

  /** Takes the streams in `names` that are partitions led by this node, and returns the names of their groups. */
  #findLocallyLedGroups(names: readonly string[]): readonly string[] {
    return names.flatMap((name) => partitionOf(this.#parts.local?.definitionOf(name) ?? {})?.group ?? []);
  }

  /** Schedules a repair. The timer runs only while this node leads a partition. */
  #scheduleRepair(names: readonly string[]): void {
    const { clock } = this.#parts;
    if (this.#unlisten === undefined || this.#findLocallyLedGroups(names).length === 0) return;
    this.#cancelTimer ??= clock.setTimer(after(clock.now(), repairIntervalMs), () => void this.#repairAll());
  }

  async #repairAll(): Promise<void> {
    const { local, concerns } = this.#parts;
    for (const group of new Set([...this.#findLocallyLedGroups(local?.names() ?? []), ...this.#warnings.keys()])) {
      try {
        await this.#repair(group);
        this.#warnings.get(group)?.();
        this.#warnings.delete(group);
      } catch (error) {
        const message = `Not all of its partitions could be made or removed: ${errorText(error)}`;
        const remedy = 'Check the nodes that have its partitions. It is retried.';
        this.#warnings.set(group, concerns.raise({ kind: 'stopped', subject: `stream ${group}`, message, remedy }));
      }
    }
    this.#cancelTimer = undefined;
    this.#scheduleRepair(local?.names() ?? []);
  }

  /**
   * Finishes an interrupted creation or removal. Only one node does so: the leader of the marked partition, or else of
   * the first available one.
   */
  async #repair(group: string): Promise<void> {
    const partitions = this.find(group);
    const marked = partitions.find(hasRemovalMark);
    const coordinator = marked ?? partitions.find(({ place }) => place.present);
    if (coordinator?.place.home !== this.#parts.self || this.#unlisten === undefined) return;
    await this.forgetRemoved(group);
    if (this.isBeingRemoved(group)) {
      await this.remove(group);
      return;
    }
    if (this.#parts.local?.definitionOf(coordinator.name) === undefined || this.findMissing(group).length === 0) return;
    this.#parts.logger.warn('no node has some partitions of a stream, so they are made empty', { stream: group });
    await this.createMissing(group);
  }
}

/**
 * Chooses the leader of a new partition. The partitions of one stream are assigned round robin, starting at a node that
 * depends on the stream's name.
 */
export function chooseFirstLeader({ group, index }: Partition, nodes: readonly string[]): string | undefined {
  return nodes.toSorted()[(hashText(group) + index) % nodes.length];
}

function hasRemovalMark({ partition }: PlacedPartition): boolean {
  return partition.removedMs !== undefined;
}

/**
 * Returns the name and the definition of the ordinary stream that stores one partition. The partitioning options of the
 * whole stream are replaced with the field `partition`.
 */
function toPartition(
  { partitions: _partitions, keyLevels: _keyLevels, keyAfter: _keyAfter, ...given }: StoredDefinition,
  partition: Partition,
): readonly [string, StoredDefinition] {
  return [partitionName(partition.group, partition.index), { ...given, partition }];
}

/** Like `Promise.all`, but rejects only after all promises have settled. */
async function awaitAllOrThrow(all: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(all)) if (result.status === 'rejected') throw result.reason;
}
