import { after, type CancelTimer } from '../../../base/clock.js';
import { ClusterError, errorText, readField } from '../../../base/errors.js';
import { hashText } from '../../../base/hash.js';
import type { Unlisten } from '../../../base/listeners.js';
import { withoutUndefined } from '../../../base/option-checks.js';
import { listPartitions, type Partition, partitionName } from '../../../base/partition.js';
import type { StreamDefinition } from '../api.js';
import { isDiskError } from '../copies/disk-trouble.js';
import { checkGroupName, checkPartitioned, checkSameKey } from '../definition.js';
import { type KeptDefinition, partitionOf } from '../keeping.js';
import type { LocalStreams } from '../local-streams.js';
import type { LocalStreamsParts } from '../stream-context.js';
import type { PlacedPartition } from '../stream-directory.js';

/** What the partitioned streams of a node are built on. */
export interface PartitionParts extends Pick<
  LocalStreamsParts,
  'self' | 'edge' | 'directory' | 'clock' | 'logger' | 'concerns'
> {
  readonly local: LocalStreams | undefined;
  /** A member whose release knows no partitions. */
  readonly findEarlierMember?: () => string | undefined;
}

/** What a node does with one ordinary stream. */
export interface SingleStreams {
  /** Makes the stream, unless a node has it. */
  create(name: string, definition: KeptDefinition): Promise<void>;
  change(name: string, definition: KeptDefinition): Promise<void>;
  remove(name: string): Promise<void>;
  forgetRemoved(name: string): Promise<void>;
  /** Rejects with `unavailable` if this node does not know a stream that another one may have. */
  checkKnown(name: string): Promise<void>;
}

/** The time between two looks for work that a crash has interrupted. */
const repairMs = 10_000;

/**
 * Makes and removes the partitions of streams. A partitioned stream has no state of its own: each partition has the whole definition, so any of them
 * says which others are missing. A removal first marks one partition and deletes that one last, so that its rest is never taken for a half-made stream.
 */
export class PartitionedStreams {
  readonly #parts: PartitionParts;
  readonly #single: SingleStreams;
  /** What clears the warning of each stream whose repair has failed. */
  readonly #concerns = new Map<string, () => void>();
  #unlisten: Unlisten | undefined;
  #cancelTimer: CancelTimer | undefined;

  constructor(parts: PartitionParts, single: SingleStreams) {
    this.#parts = parts;
    this.#single = single;
  }

  /** Only on a node with a data folder. */
  start(): void {
    this.#unlisten = this.#parts.directory.listen((name) => this.#planRepair([name]));
    this.#planRepair(this.#parts.local?.names() ?? []);
  }

  stop(): void {
    this.#unlisten?.();
    this.#unlisten = undefined;
    this.#cancelTimer?.();
  }

  /** Why no stream can get partitions now. */
  findObstacle(): string | undefined {
    if (this.#parts.edge !== undefined) return 'an edge sends only streams without partitions to its hub';
    // Such a node would write each report to all partitions.
    const earlier = this.#parts.findEarlierMember?.();
    return earlier === undefined ? undefined : `node ${earlier} has an earlier release: update it`;
  }

  /** Throws `incompatible` if there is an obstacle. */
  checkPossible(group: string): void {
    const obstacle = this.findObstacle();
    if (obstacle === undefined) return;
    throw new ClusterError('incompatible', `stream ${group} cannot have partitions, because ${obstacle}`);
  }

  /** The known partitions of a stream. Empty if it has none. */
  find(name: string): readonly PlacedPartition[] {
    const { directory } = this.#parts;
    return directory.find(name) === undefined ? directory.findPartitions(name) : [];
  }

  /** The names of the partitions of a stream that this node does not know. */
  findMissing(group: string): readonly string[] {
    const names = listPartitions(group, this.find(group)[0]?.partition.count ?? 0);
    return names.filter((name) => this.#parts.directory.find(name) === undefined);
  }

  /** True for a partition that this node does not know, of a stream that goes on. */
  isMissing(name: string): boolean {
    const group = /^(.+)\.part-\d+$/.exec(name)?.[1];
    return group !== undefined && this.findMissing(group).includes(name) && !this.isBeingRemoved(group);
  }

  isBeingRemoved(name: string): boolean {
    return this.find(name).some(isMarked);
  }

  /** Throws `invalid-options` for the name of a partition, which cannot change or go alone. */
  checkWhole(name: string): void {
    const group = partitionOf(this.#parts.directory.find(name)?.definition ?? {})?.group;
    if (group === undefined) return;
    throw new ClusterError('invalid-options', `stream ${name} is a partition: define, update or remove ${group}`);
  }

  /** The ordinary streams that make up a stream, each with its form of a definition. Throws `invalid-options` for other partitions than the stream has. */
  split(name: string, given: StreamDefinition): readonly (readonly [string, KeptDefinition])[] {
    const known = this.find(name)[0]?.partition;
    checkSameKey(name, known, given);
    if (known === undefined) return [[name, given]];
    checkPartitioned(given, known.keyAfter);
    return Array.from({ length: known.count }, (_, index) => toPartition(given, { ...known, index }));
  }

  /** Makes the first partition of a new stream. `complete` makes the others. */
  async begin(group: string, given: KeptDefinition, count: number): Promise<void> {
    checkGroupName(group);
    checkPartitioned(given, given.keyAfter);
    this.checkPossible(group);
    const { directory } = this.#parts;
    const taken = listPartitions(group, count).find((name) => {
      const place = directory.find(name);
      return place !== undefined && partitionOf(place.definition) === undefined;
    });
    if (taken !== undefined) {
      throw new ClusterError('invalid-options', `stream ${group} cannot have partitions: there is a stream ${taken}`);
    }
    const { keyLevels, keyAfter } = given;
    await this.#single.create(
      ...toPartition(given, { group, index: 0, count, ...withoutUndefined({ keyLevels, keyAfter }) }),
    );
  }

  /** Makes the partitions that no node has. */
  async complete(group: string): Promise<void> {
    const [first] = this.find(group);
    if (first === undefined) return;
    const missing = this.split(group, first.place.definition).filter(([name]) => !this.#parts.directory.find(name));
    await finishAll(missing.map((partition) => this.#single.create(...partition)));
  }

  /** See `NodeStreams.forgetRemoved`. */
  async forgetRemoved(group: string): Promise<void> {
    await Promise.all(this.find(group).map(({ name }) => this.#single.forgetRemoved(name)));
  }

  async remove(group: string): Promise<void> {
    // A partition that is left would make the others again.
    const missing = this.isBeingRemoved(group) ? [] : this.findMissing(group);
    await finishAll(missing.map((one) => this.#single.checkKnown(one)));
    const known = this.find(group);
    const marked = known.find(isMarked) ?? known.find(({ place }) => place.present);
    // A marked partition may return after a long time, when another stream has the name.
    const removedMs = marked?.partition.removedMs ?? Math.max(...known.map(({ place }) => place.createdMs));
    if (marked !== undefined && !isMarked(marked)) await this.#mark(marked, removedMs);
    const others = known.filter((one) => one !== marked && one.place.createdMs <= removedMs);
    await finishAll(others.map(({ name }) => this.#removeOne(name)));
    if (marked !== undefined) await this.#removeOne(marked.name);
  }

  async #mark({ name, partition, place }: PlacedPartition, removedMs: number): Promise<void> {
    try {
      await this.#single.change(name, { ...place.definition, partition: { ...partition, removedMs } });
    } catch (error) {
      // A removal is the way to free a full disk.
      if (!isDiskError(error) && readField(error, 'code') !== 'not-found') throw error;
    }
  }

  async #removeOne(name: string): Promise<void> {
    try {
      await this.#single.remove(name);
    } catch (error) {
      // Another node removes the stream too.
      if (readField(error, 'code') !== 'not-found') throw error;
    }
  }

  #findGroups(names: readonly string[]): readonly string[] {
    return names.flatMap((name) => partitionOf(this.#parts.local?.definitionOf(name) ?? {})?.group ?? []);
  }

  /** The timer runs only while this node leads a partition. */
  #planRepair(names: readonly string[]): void {
    const { clock } = this.#parts;
    if (this.#unlisten === undefined || this.#findGroups(names).length === 0) return;
    this.#cancelTimer ??= clock.setTimer(after(clock.now(), repairMs), () => void this.#repairAll());
  }

  async #repairAll(): Promise<void> {
    const { local, concerns } = this.#parts;
    for (const group of new Set([...this.#findGroups(local?.names() ?? []), ...this.#concerns.keys()])) {
      try {
        await this.#repair(group);
        this.#concerns.get(group)?.();
        this.#concerns.delete(group);
      } catch (error) {
        const message = `Not all of its partitions could be made or removed: ${errorText(error)}`;
        const remedy = 'Check the nodes that have its partitions. It is retried.';
        this.#concerns.set(group, concerns.raise({ kind: 'stopped', subject: `stream ${group}`, message, remedy }));
      }
    }
    this.#cancelTimer = undefined;
    this.#planRepair(local?.names() ?? []);
  }

  /** The leader of the marked partition acts, or else that of the first one. */
  async #repair(group: string): Promise<void> {
    const known = this.find(group);
    const marked = known.find(isMarked);
    const first = marked ?? known.find(({ place }) => place.present);
    if (first?.place.home !== this.#parts.self || this.#unlisten === undefined) return;
    await this.forgetRemoved(group);
    if (this.isBeingRemoved(group)) return this.remove(group);
    if (this.#parts.local?.definitionOf(first.name) === undefined || this.findMissing(group).length === 0) return;
    this.#parts.logger.warn('no node has some partitions of a stream, so they are made empty', { stream: group });
    await this.complete(group);
  }
}

/** The leader of a new partition. Those of one stream go round robin, and streams begin at different nodes. */
export function chooseFirstLeader({ group, index }: Partition, nodes: readonly string[]): string | undefined {
  return nodes.toSorted()[(hashText(group) + index) % nodes.length];
}

function isMarked({ partition }: PlacedPartition): boolean {
  return partition.removedMs !== undefined;
}

function toPartition(
  { partitions: _partitions, keyLevels: _keyLevels, keyAfter: _keyAfter, ...given }: KeptDefinition,
  partition: Partition,
): readonly [string, KeptDefinition] {
  return [partitionName(partition.group, partition.index), { ...given, partition }];
}

/** Like `Promise.all`, but rejects only when nothing runs any more. */
async function finishAll(all: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(all)) if (result.status === 'rejected') throw result.reason;
}
