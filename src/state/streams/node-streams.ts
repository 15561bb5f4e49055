/**
 * The entry point to streams on one node: it defines, opens, lists and removes them, wherever they are stored.
 *
 * The _directory_ is each node's table of all streams. A stream's entry there is its _place_: its leader (`home`), its
 * definition, and whether that leader announces the stream now (`present`). Only the place of a replicated stream has a
 * `term`. A _strict_ stream elects its leader through the registry, which therefore lists its replicas.
 *
 * A stream that records topics also has a _sink entry_ in the registry, which makes the
 * acknowledgement of a device report wait until the stream has stored it.
 */
import { time } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';
import type { Time } from '../../config/units.ts';
import { runUnlessAborted, onAbort } from '../../base/abort-listener.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { type FailureClass, isFailover } from '../../base/failures.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { partitionName } from '../../base/partition.ts';
import { findRendezvous } from '../../base/rendezvous.ts';
import { retry } from '../../base/time/retry.ts';
import { endsInTime, sleep, waitFor, waitUntil, within } from '../../base/time/waiting.ts';
import { lacksSinksIn040 } from '../../host/upgrade-from-0.4.ts';
import type { Codec } from '../../io/codec/api.ts';
import type {
  EventStream,
  LaterOptions,
  StreamDefinition,
  StreamSettings,
  StreamInfo,
  StreamOpenOptions,
  Streams,
} from './api.ts';
import { ExclusiveTurns } from './consumers/exclusive-turns.ts';
import { isDiskError } from './replication/disk-monitor.ts';
import type { Sinks } from '../sinks/api.ts';
import { checkAppendOptions, publishAtOptions } from './append-options.ts';
import { AppendQueue, type StoreBatch } from './append-queue.ts';
import { createBacklogStreams } from './backlog-streams.ts';
import { checkSameDefinition, checkStreamName, readDefinition, formatValue } from './definition.ts';
import { SinkAppender } from './sink-appender.ts';
import type { LocalStreams } from './local-streams.ts';
import type { ReplicatedScheduler } from './replicated-scheduler.ts';
import { LeaderConflicts } from './leader-conflicts.ts';
import {
  hasSameReplication,
  type StoredDefinition,
  partitionOf,
  resolveReplication,
  toPublicDefinition,
  withoutReplication,
} from './replication-settings.ts';
import { listDifferingFields, raiseDefinition } from './raise-definition.ts';
import { mergeSources } from './reading/merge-sources.ts';
import { ReadingCapacity } from './reading/reading-capacity.ts';
import { NodeStream } from './node-stream.ts';
import { openOptions } from './options.ts';
import { PartitionedStream } from './partitions/partitioned-stream.ts';
import { chooseFirstLeader, PartitionedStreams } from './partitions/partitioned-streams.ts';
import type { LocalStreamsParts, NodeStreamParts } from './stream-context.ts';
import type { StreamDirectory } from './stream-directory.ts';
import type { StreamHost } from './stream-host.ts';

export interface NodeStreamsParts
  extends
    Pick<NodeStreamParts, 'bus' | 'concerns' | 'contexts' | 'isUnresponsive' | 'versionMismatches'>,
    Pick<LocalStreamsParts, 'defaultReplicationFactor' | 'owners'> {
  readonly self: string;
  /** The name of this node as an edge, a remote site that uploads to a central hub. `undefined` on other nodes. */
  readonly edge: string | undefined;
  readonly directory: StreamDirectory;
  /** The durable publisher, which delivers device reports to streams and manages their sink entries. */
  readonly sinks: Pick<Sinks, 'mayBeListed' | 'remove' | 'removeListed' | 'serveStreams'>;
  /** The streams that this node leads. `undefined` on a node without a data directory. */
  readonly local: LocalStreams | undefined;
  /** Returns the streams of another node, or `undefined` while it has no link. */
  readonly findHost: (node: string) => StreamHost | undefined;
  /** Returns the nodes that serve streams, including those that are still opening theirs. */
  readonly listStreamNodes?: () => readonly string[];
  /** Returns true if a peer is still starting, and so cannot be queried about streams yet. */
  readonly hasStartingPeer?: () => boolean;
  /** Resolves with true if all nodes that the registry lists for a strict stream are declared lost. */
  readonly areReplicasLost?: (stream: string) => Promise<boolean>;
  /** Resolves with a node that the registry lists for a strict stream, and that is not declared lost. */
  readonly findListedNode?: (stream: string) => Promise<string | undefined>;
  /** The replicated scheduler for `publishAt`. Set only on a node that keeps several replicas. */
  readonly scheduler?: Pick<ReplicatedScheduler, 'schedule'> | undefined;
  /** Rejects when a stream would collect its own records. */
  readonly checkSources?: (stream: string, definition: StreamDefinition) => Promise<void>;
  /** Aborted when the shutdown of the node begins. */
  readonly stopping?: AbortSignal;
  readonly codec: Codec;
  readonly decoder: NodeStreamParts['decoder'];
  readonly heapLimitBytes?: number | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: NodeStreamParts['metrics'];
}

/** A stream of the hub (`target`) that collects a stream of an edge (`stream`). */
export interface Collector {
  readonly stream: string;
  readonly target: string;
  readonly topics: readonly string[] | undefined;
}

/**
 * The result of querying a node about a stream.
 *
 * - `none`: it does not have the stream.
 * - `remembers`: it knows the stream but has no records, and may have missed the removal too.
 * - `creates`: it is about to create the stream; see `LocalStreams.declareCreationIntent`.
 * - `may-have-it`: it has the stream, or its response does not rule that out.
 * - `has-partitions`: it has partitions under that name.
 * - `awayLeader`: it knows an offline leader of this partition.
 */
type StreamPresence =
  | 'none'
  | 'remembers'
  | 'creates'
  | 'may-have-it'
  | 'has-partitions'
  | { readonly awayLeader: string };

/**
 * How long to wait until a new stream is in the directory of this node and of every peer. A slower peer learns it
 * later.
 */
const announceWaitMs = 2000;
/** Timeout of one round of queries, to the nodes or the registry, about a stream that this node does not know. */
const queryTimeoutMs = 2000;
/**
 * How long `open` keeps querying while a node that may have the stream starts or stops. The wait is short, because a
 * program may expect `not-found` in order to define the stream itself.
 */
const replicaWaitMs = 5000;
/**
 * How long `open` keeps querying while another node creates the stream, which may wait for the registry and its
 * replicas.
 */
const creatorWaitMs = 15_000;
/** How long a call waits for the registry to say whether all replicas of a leaderless stream are declared lost. */
const registryWaitMs = 250;
const pollIntervalMs = 100;
const timeField = time();

/**
 * Implements the `Streams` API on any node. It looks up the leader of a stream in the `StreamDirectory`, and forwards
 * each request to that node's `StreamHost`, local or remote.
 *
 * The directory is eventually consistent, so it can be wrong in both directions:
 *
 * - It can miss a stream whose nodes are starting or offline. Before this class creates a stream or reports
 *   `not-found`, it therefore queries the other nodes. For `not-found`, it also checks the registry, which lists strict
 *   streams.
 * - It can still list a stream that was removed while this node was offline. `forgetRemoved` checks with the leader.
 *
 * Nodes that create the same stream concurrently exclude each other in `#create`. If two unreplicated streams get the
 * same name anyway, as in a network partition, `LeaderConflicts` merges them.
 *
 * A stream with partitions consists of ordinary streams, one for each partition, which `partitions` manages.
 */
export class NodeStreams implements Streams {
  readonly partitions: PartitionedStreams;
  /** A hook with which a resource recreates its stream before `remove` resolves. It never rejects. */
  afterRemoval: ((name: string) => Promise<void>) | undefined;
  /** Names of the streams that `remove` is removing now, which must not be recreated yet. */
  readonly #removing = new Set<string>();
  readonly #parts: NodeStreamsParts;
  readonly #handles = new Map<string, NodeStream>();
  readonly #partitionedHandles = new Map<string, PartitionedStream>();
  readonly #streamParts: NodeStreamParts;
  readonly #startedAtMs: number;
  #isStopped = false;
  #conflicts: LeaderConflicts | undefined;
  #unlisten: Unlisten = () => undefined;
  #unlistenPartitions: Unlisten | undefined;

  constructor(parts: NodeStreamsParts) {
    this.#parts = parts;
    const { self, edge, codec, decoder, clock, logger } = parts;
    this.#startedAtMs = clock.now();
    // Only the place of a replicated stream has a `term`.
    const isReplicated = (stream: string): boolean => parts.directory.find(stream)?.term !== undefined;
    this.#streamParts = {
      exclusiveTurns: new ExclusiveTurns(parts.clock),
      bus: parts.bus,
      contexts: parts.contexts,
      concerns: parts.concerns,
      versionMismatches: parts.versionMismatches,
      self,
      edge,
      codec,
      decoder,
      heapLimitBytes: parts.heapLimitBytes,
      readingCapacity:
        parts.heapLimitBytes === undefined ? undefined : new ReadingCapacity(clock, parts.heapLimitBytes),
      clock,
      logger,
      metrics: parts.metrics,
      isReplicated,
      canHaveTwoLeaders: (stream) => isReplicated(stream) && this.definitionOf(stream)?.strict !== true,
      hostOf: (stream) => this.hostOf(stream),
      leaderOf: (stream) => parts.directory.find(stream)?.home,
      isUnresponsive: parts.isUnresponsive,
    };
    this.partitions = new PartitionedStreams(parts, {
      create: (name, definition) => this.#create(name, definition),
      change: (name, definition) => this.#change(name, definition),
      remove: (name) => this.#removeOne(name),
      forgetRemoved: (name) => this.forgetRemoved(name),
      checkKnown: (name) => this.#checkKnown(name),
    });
    const { append, appendToBacklog } = new SinkAppender(this.#streamParts);
    parts.sinks.serveStreams({
      append,
      backlogs: createBacklogStreams(this, appendToBacklog),
      replicasOf: (stream) => {
        // While a leader is offline, the directory may not know its last followers.
        const localReplica = parts.local?.holdsReplica(stream) === true ? [parts.self] : [];
        return [...new Set([...parts.directory.replicasOf(stream), ...localReplica])];
      },
      isRemoved: (stream, id) =>
        parts.local?.isRemoved(stream, id) === true &&
        !parts.directory.find(stream) &&
        parts.owners?.isDeclared(stream) !== true,
    });
  }

  /** The memory budget that all readers of the node share. */
  get readingCapacity(): ReadingCapacity | undefined {
    return this.#streamParts.readingCapacity;
  }

  /** Opens the streams that are stored on this node, and announces them to the other nodes. */
  async start(): Promise<void> {
    const { local, directory } = this.#parts;
    if (local === undefined) return;
    await local.start();
    const conflicts = new LeaderConflicts({ ...this.#parts, local });
    this.#conflicts = conflicts;
    this.#unlisten = directory.listen((name) => void conflicts.check(name));
    for (const name of local.names()) await conflicts.check(name);
    this.partitions.start();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#unlisten();
    this.#unlistenPartitions?.();
    this.partitions.stop();
    this.#conflicts?.stop();
    this.#parts.directory.stop();
    await this.#parts.local?.stop();
  }

  async define(name: string, definition: StreamSettings = {}): Promise<EventStream> {
    try {
      if (await this.defineIfAbsent(name, definition)) return this.#getHandle(name);
    } catch (error) {
      // Another version of the program may have created the stream a moment ago.
      if (readField(error, 'code') !== 'incompatible' || !(await this.#waitForPlace(name))) throw error;
    }
    // The stream exists with another definition, so change each of its partitions. `info` shows the definition of the
    // first one, so that one changes last.
    for (const [partName, partDefinition] of this.partitions.split(name, readDefinition(definition)).toReversed()) {
      await this.#raiseDefinition(partName, partDefinition);
    }
    return this.#getHandle(name);
  }

  /**
   * Like `define`, but never merges. It applies `copies` and `strict` as `update` does, and rejects other differences
   * with `incompatible`.
   */
  async defineExactly(name: string, definition: StreamSettings = {}): Promise<EventStream> {
    if (await this.defineIfAbsent(name, definition)) return this.#getHandle(name);
    for (const [partName, partDefinition] of this.partitions.split(name, readDefinition(definition)).toReversed()) {
      await this.#change(partName, partDefinition);
    }
    return this.#getHandle(name);
  }

  /**
   * Merges a definition into that of an existing stream, adopting only the settings that make it retain more. Warns if
   * the two still differ.
   */
  async #raiseDefinition(name: string, requested: StreamDefinition): Promise<void> {
    const { directory, defaultReplicationFactor: usualCopies, logger } = this.#parts;
    const { definition: current = {}, present = false } = directory.find(name) ?? {};
    const raised = raiseDefinition(current, requested);
    const resolved = resolveReplication(raised, { existing: current, defaultReplicas: usualCopies?.() });
    const isSame =
      formatValue(withoutReplication(resolved)) === formatValue(withoutReplication(current)) &&
      hasSameReplication(resolved, current);
    // The definitions may differ only in whether `copies` and `strict` are given explicitly or come from the node's
    // default. That change is not urgent, so skip it while the leader is offline, rather than fail.
    if (!isSame || (present && formatValue(resolved) !== formatValue(current))) {
      await this.#checkSources(name, raised);
      await this.#change(name, raised, true);
      logger.info('a program has raised the definition of a stream', {
        stream: name,
        definition: formatValue(toPublicDefinition(resolved)),
      });
    }
    const fields = listDifferingFields(resolved, requested).join(', ');
    // Warn only once for a partitioned stream.
    if (fields === '' || (partitionOf(current)?.index ?? 0) > 0) return;
    logger.warn('a stream keeps other values than this program defines: call streams.update to change them', {
      stream: name,
      fields,
      definition: formatValue(toPublicDefinition(resolved)),
    });
  }

  /**
   * Creates a stream unless it exists, and never changes an existing one. Resolves with true if the stream then has
   * this definition, and with false if it has other values of `copies` or `strict`. Rejects with `incompatible` for
   * other differences.
   *
   * `keyAfter` applies to new partitions: it lists topic prefixes that are skipped when the partition key is taken from
   * a topic.
   */
  async defineIfAbsent(name: string, definition: StreamSettings, keyAfter?: readonly string[]): Promise<boolean> {
    checkStreamName('the name of a stream', name);
    const requested = readDefinition(definition);
    const { partitions } = this;
    await this.#forgetIfRemoved(name);
    partitions.rejectPartitionName(name);
    if (partitions.isBeingRemoved(name)) await partitions.remove(name);
    if (!this.#isKnown(name)) await this.#create(name, { ...requested, ...withoutUndefined({ keyAfter }) });
    if (!this.#isKnown(name)) return true;
    const all = partitions.split(name, requested);
    await partitions.createMissing(name);
    return all.every(([one, partDefinition]) => this.#isDefinedAs(one, partDefinition));
  }

  #isDefinedAs(name: string, definition: StreamDefinition): boolean {
    const { directory, defaultReplicationFactor: usualCopies } = this.#parts;
    const place = directory.find(name);
    if (place === undefined) return true;
    const current = place.definition;
    checkSameDefinition(name, current, definition);
    const requested = resolveReplication(definition, { existing: current, defaultReplicas: usualCopies?.() });
    // While the leader is offline, compare only the values of `copies` and `strict`, and not whether they are explicit
    // or come from the node's default. That change can wait until the leader is back.
    return place.present ? formatValue(requested) === formatValue(current) : hasSameReplication(requested, current);
  }

  async update(name: string, definition: StreamSettings): Promise<EventStream> {
    const requested = readDefinition(definition);
    const stream = await this.open(name);
    this.partitions.rejectPartitionName(name);
    const all = this.partitions.split(name, requested);
    await this.#checkSources(name, requested);
    // `info` shows the definition of the first partition, so that one changes last.
    for (const [one, partDefinition] of all.toReversed()) await this.#change(one, partDefinition);
    return stream;
  }

  /** Returns true if the stream has this definition. Omitted `copies` and `strict` match any value. */
  hasDefinition(name: string, definition: StreamSettings): boolean {
    const requested = readDefinition(definition);
    if (!this.#isKnown(name)) return false;
    return this.partitions.split(name, requested).every(([one, partDefinition]) => {
      const current = this.definitionOf(one);
      return (
        formatValue(
          resolveReplication(partDefinition, {
            existing: current,
            defaultReplicas: this.#parts.defaultReplicationFactor?.(),
          }),
        ) === formatValue(current)
      );
    });
  }

  /** Sends a new definition to the leader. With `onlyRaises`, the leader lowers no setting. */
  async #change(name: string, definition: StreamDefinition, onlyRaises = false): Promise<void> {
    const { directory, clock } = this.#parts;
    const untilMs = clock.now() + replicaWaitMs;
    // Retry, because programs that start together request the same change, and the stream is closed while one of them
    // runs.
    const classify = (error: unknown): FailureClass => {
      const isClosed = isFailover(error) && directory.find(name)?.present === true;
      return isClosed && !this.#isStopped ? 'unknown' : 'final';
    };
    const plan = { budget: 'streams', pause: pollIntervalMs, untilMs, isIdempotent: true, classify };
    return retry(clock, plan, () => this.hostOf(name).update(name, definition, onlyRaises));
  }

  /** Returns the streams that collect any of the streams that an edge offers. */
  collectorsOf(edge: string, offered: readonly string[]): readonly Collector[] {
    const { directory } = this.#parts;
    const names = new Set(offered);
    const found: Collector[] = [];
    for (const target of directory.names()) {
      const definition = directory.find(target)?.definition ?? {};
      for (const [stream, topics] of mergeSources(definition, edge)) {
        if (names.has(stream)) found.push({ stream, target, topics });
      }
    }
    return found;
  }

  definitionOf(name: string): StreamDefinition | undefined {
    return this.#parts.directory.find(name)?.definition;
  }

  /** Calls `listener` when a stream is created, removed or moved. */
  listen(listener: () => void): Unlisten {
    return this.#parts.directory.listen(listener);
  }

  /** The streams that this node leads; `undefined` without a data directory. */
  get local(): LocalStreams | undefined {
    return this.#parts.local;
  }

  /** The dependencies, exposed for modules that work at the leader of a stream. */
  get parts(): NodeStreamsParts {
    return this.#parts;
  }

  async open(name: string, options?: StreamOpenOptions): Promise<EventStream> {
    checkStreamName('the name of a stream', name);
    await this.#forgetIfRemoved(name);
    // Programs may write `names.map(streams.open)`, which passes an index as the second argument. Ignore it.
    const waitMs =
      options === undefined || typeof options === 'number' ? 0 : await this.#waitUntilDefined(name, options);
    const possibleHolder = (await this.#waitForReplicas(name)) ?? (await this.#findListedNode(name));
    if (this.partitions.isBeingRemoved(name)) throw new ClusterError('not-found', `stream ${name} is being removed`);
    // This node may know only the first partitions of a new stream so far.
    const missing = this.partitions.findMissing(name);
    if (missing.length > 0) await Promise.all(missing.map((one) => this.#waitForPlace(one)));
    if (this.#isKnown(name)) return this.#getHandle(name);
    if (possibleHolder !== undefined) throw createNotServedError(name, possibleHolder);
    const waited = waitMs > 0 ? ` within the wait of ${waitMs} ms` : '';
    throw new ClusterError('not-found', `no node defined a stream ${name}${waited}; streams are listed by list()`);
  }

  /** Waits until the stream is defined or the wait expires. Returns the configured wait, in milliseconds. */
  async #waitUntilDefined(name: string, options: StreamOpenOptions): Promise<number> {
    const { waitMs, signal: abort } = openOptions.read('streams.open', options);
    const { clock, directory, stopping } = this.#parts;
    const signals = [abort, stopping].filter((signal) => signal !== undefined);
    const isDefined = (): boolean => this.#isKnown(name) && !this.partitions.isBeingRemoved(name);
    const findAborted = (): AbortSignal | undefined => signals.find(({ aborted }) => aborted);
    await waitUntil(
      clock,
      waitMs,
      () => isDefined() || findAborted() !== undefined,
      (check) => directory.listen(check),
      ...signals.map((signal) => (check: () => void) => onAbort(signal, check)),
    );
    const aborted = findAborted();
    if (aborted !== undefined && !isDefined()) throw ClusterError.from(aborted.reason, 'cancelled');
    return waitMs;
  }

  async list(): Promise<readonly StreamInfo[]> {
    await Promise.all(Array.from(this.#parts.directory.names(), (name) => this.forgetRemoved(name)));
    const all = Array.from(this.#parts.directory.names(), (name) => {
      return partitionOf(this.definitionOf(name) ?? {})?.group ?? name;
    });
    const names = [...new Set(all)].toSorted();
    return Promise.all(names.map((name) => this.#findPartitioned(name)?.sumInfo() ?? this.#infoOf(name)));
  }

  async publishAt(at: Time, topic: string, value: unknown, options?: LaterOptions): Promise<void> {
    const atMs = readArgument('at', timeField, at);
    const { headers = {}, signal } = publishAtOptions.read('streams.publishAt', options);
    checkAppendOptions({ topic });
    const { local, scheduler, directory } = this.#parts;
    if (local === undefined) {
      throw new ClusterError(
        'unavailable',
        'this node has no data directory to keep the event in: give the option data',
      );
    }
    // The first node of a rolling upgrade has no second node for a replica.
    const others = directory.dataNodes();
    const replicated = others.length > 0 && others.every(lacksSinksIn040) ? undefined : scheduler;
    await runUnlessAborted(signal, () => (replicated ?? local.scheduler).schedule({ topic, value, headers }, atMs));
  }

  async remove(name: string): Promise<void> {
    this.partitions.rejectPartitionName(name);
    await this.partitions.forgetRemoved(name);
    this.#removing.add(name);
    try {
      await (this.partitions.find(name).length > 0 ? this.partitions.remove(name) : this.#removeOne(name));
    } finally {
      this.#removing.delete(name);
    }
    await this.afterRemoval?.(name);
  }

  /** Returns true if this node knows no such stream, and is not removing it. */
  isMissing(name: string): boolean {
    return !this.#isKnown(name) && !this.#removing.has(name);
  }

  async #removeOne(name: string): Promise<void> {
    if (!(await this.#removeOrphan(name))) {
      await this.forgetRemoved(name);
      const listed = await this.#findListedNode(name);
      // An earlier removal may have left the stream's sink entry, for which reports still wait.
      if (this.#parts.directory.find(name) === undefined) {
        await this.#parts.sinks.removeListed('stream', name);
        if (listed !== undefined) throw createNotServedError(name, listed);
      }
      await this.hostOf(name).remove(name);
    }
    this.#parts.directory.forget(name);
    this.#handles.delete(name);
    // Keep the sink entry of a declared stream, so that reports wait until its resource has recreated it.
    if (this.#parts.owners?.isDeclared(name) !== true) await this.#parts.sinks.remove('stream', name);
  }

  /**
   * Removes a replicated stream that has no leader, by calling its replicas directly. A stream gets no leader while its
   * replicas are full, or if it is strict and a recreated registry does not know it. Returns false if no replica
   * removed it.
   */
  async #removeOrphan(name: string): Promise<boolean> {
    const { directory, local, findHost } = this.#parts;
    const place = directory.find(name);
    if (place?.present !== false || place.term === undefined) return false;
    const hosts = [local, ...directory.dataNodes().map((node) => findHost(node.name))].filter(
      (host) => host !== undefined,
    );
    const results = await Promise.allSettled(hosts.map((host) => host.remove(name)));
    const errors = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
    if (errors.length < results.length) return true;
    const diskError = errors.find(isDiskError);
    if (diskError !== undefined) throw ClusterError.from(diskError, 'disk-failed');
    return false;
  }

  async #checkKnown(name: string): Promise<void> {
    const possibleHolder = (await this.#waitForReplicas(name)) ?? (await this.#findListedNode(name));
    if (possibleHolder !== undefined && !this.#isKnown(name)) throw createNotServedError(name, possibleHolder);
  }

  #isKnown(name: string): boolean {
    return this.#parts.directory.find(name) !== undefined || this.partitions.find(name).length > 0;
  }

  async #forgetIfRemoved(name: string): Promise<void> {
    await this.forgetRemoved(name);
    if (this.#parts.directory.find(name) === undefined) await this.partitions.forgetRemoved(name);
  }

  #getHandle(name: string): EventStream {
    return this.#findPartitioned(name) ?? this.#getSingleHandle(name);
  }

  #findPartitioned(name: string): PartitionedStream | undefined {
    const key = this.partitions.find(name)[0]?.partition;
    if (key === undefined) return undefined;
    const cached = this.#partitionedHandles.get(name);
    // `checkSamePartitioning` returns false, and invalidates the handle, if the stream was recreated with other
    // partitions.
    if (cached?.checkSamePartitioning(key) === true) return cached;
    const access = {
      getHandle: (one: string) => this.#getSingleHandle(one),
      infoOf: (one: string) => this.#infoOf(one),
    };
    const stream = new PartitionedStream(key, this.#streamParts, access);
    this.#partitionedHandles.set(name, stream);
    this.#unlistenPartitions ??= this.#parts.directory.listen((one) => {
      const partition = partitionOf(this.definitionOf(one) ?? {});
      if (partition !== undefined) this.#partitionedHandles.get(partition.group)?.checkSamePartitioning(partition);
    });
    return stream;
  }

  #getSingleHandle(name: string): NodeStream {
    const cached = this.#handles.get(name);
    if (cached !== undefined) return cached;
    const stream = new NodeStream(name, this.#streamParts);
    this.#handles.set(name, stream);
    return stream;
  }

  /**
   * Creates a stream, unless it turns out to exist. A node announces its intent before it queries the others, so of two
   * concurrent creators at least one sees the other. A node withdraws while one with a smaller name announces the same
   * stream. This is the mutual exclusion algorithm of Burns and Lamport.
   */
  async #create(name: string, definition: StoredDefinition): Promise<void> {
    const { self, local } = this.#parts;
    if (local !== undefined) await this.#waitForStartingPeers(name);
    let withdrawIntent = local?.declareCreationIntent(name);
    // Runs after each round of queries, with the other nodes that intend to create the stream. It withdraws this node's
    // intent if one of them has a smaller name, and announces it otherwise. It returns whether the round counts, which
    // is so only if the intent was announced while the round ran.
    const updateIntent = (creators: readonly string[]): boolean => {
      if (local === undefined) return true;
      const wasAnnounced = withdrawIntent !== undefined;
      withdrawIntent?.();
      withdrawIntent = creators.some((node) => node < self) ? undefined : local.declareCreationIntent(name);
      return wasAnnounced;
    };
    try {
      // A node that is starting may have the stream.
      const possibleHolder = await this.#waitForReplicas(name, updateIntent);
      if (!this.#isKnown(name)) await this.#createNew(name, definition, possibleHolder);
    } finally {
      withdrawIntent?.();
    }
  }

  /**
   * Waits for peers that are starting and cannot be queried yet, because they may create the same stream. That is
   * needed only right after this node's own start. A peer that starts later already knows this node, and queries it
   * before creating anything.
   */
  async #waitForStartingPeers(name: string): Promise<void> {
    const { clock } = this.#parts;
    while (clock.now() < this.#startedAtMs + replicaWaitMs && this.#parts.hasStartingPeer?.() === true) {
      if (this.#isStopped || this.#isKnown(name)) return;
      await sleep(clock, pollIntervalMs);
    }
  }

  /** Creates a stream that the directory does not list. `possibleHolder` is a node that may still have it, if any. */
  async #createNew(name: string, requested: StoredDefinition, possibleHolder: string | undefined): Promise<void> {
    const { local, defaultReplicationFactor: usualCopies } = this.#parts;
    const defaultReplicas = usualCopies?.();
    // If the stream may exist on another node, only an unreplicated stream is created anyway, because two of those are
    // merged later. A partition never is: an empty one would make the results of the whole stream incomplete.
    const mustWait = defaultReplicas !== undefined || requested.strict === true || requested.partition !== undefined;
    if (possibleHolder !== undefined && mustWait) throw createNotServedError(name, possibleHolder);
    if (requested.partitions !== undefined) {
      await this.partitions.createFirst(name, requested, requested.partitions);
      return;
    }
    const definition = resolveReplication(requested, { defaultReplicas });
    const leader = this.#chooseLeader(name, definition);
    if (leader === undefined) {
      throw new ClusterError(
        'unavailable',
        `stream ${name} is new, and no running node has a data directory for it: give the option data (--data FOLDER), or start a node that has one`,
      );
    }
    await this.#checkSources(name, definition);
    await leader.create(name, definition);
    if (local !== undefined) await this.whenKnownToPeers();
    await this.#waitForPlace(name);
    await this.#conflicts?.check(name);
  }

  /** Waits briefly until the directory lists the stream. Resolves with false if it does not. */
  async #waitForPlace(name: string): Promise<boolean> {
    const { clock, directory } = this.#parts;
    const isKnown = (): boolean => this.#isKnown(name);
    await waitUntil(clock, announceWaitMs, isKnown, (done) => directory.listen(done));
    return isKnown();
  }

  /**
   * Chooses the first leader of a new stream: this node if it has a data directory, and otherwise
   * another one by rendezvous hashing. Partitions are spread over all nodes.
   */
  #chooseLeader(name: string, definition: StreamDefinition): StreamHost | undefined {
    const { self, local, directory, findHost } = this.#parts;
    const partition = partitionOf(definition);
    if (partition === undefined && local !== undefined) return local;
    const nodes = directory.dataNodes().flatMap((node) => (node.isLeaving ? [] : [node.name]));
    const linked = nodes.filter((node) => findHost(node) !== undefined);
    const leader =
      partition === undefined
        ? linked[findRendezvous(name, linked)]
        : chooseFirstLeader(partition, local === undefined ? linked : [self, ...linked]);
    return leader === undefined || leader === self ? local : findHost(leader);
  }

  async #checkSources(name: string, definition: StreamDefinition): Promise<void> {
    if (definition.sources === undefined) return;
    for (const { stream, edge } of definition.sources) {
      if (edge === undefined && this.partitions.find(stream).length > 0) {
        throw createPartitionedError('invalid-options', stream);
      }
    }
    await this.#parts.checkSources?.(name, definition);
  }

  /** Resolves with true once every peer knows the streams that this node leads, or with false if one is slow. */
  whenKnownToPeers(): Promise<boolean> {
    return waitFor(this.#parts.clock, announceWaitMs, (done) => this.#parts.directory.whenKnown(done));
  }

  /**
   * Drops a stream from the directory if it was removed while this node was offline, which is the case if its leader
   * says that there is no such stream.
   */
  async forgetRemoved(name: string): Promise<void> {
    const { self, directory, local } = this.#parts;
    const place = directory.find(name);
    if (place === undefined || place.present || place.home === self || local?.holdsReplica(name) === true) return;
    const areReplicasLost = place.definition.strict === true && (await this.#areReplicasLost(name));
    const presence = areReplicasLost ? 'none' : await this.#queryNode(name, place.home);
    if (presence !== 'none' && presence !== 'creates' && presence !== 'has-partitions') return;
    // The leader may have lost its disk, while another node has a replica and has not taken over yet.
    const others = place.term === undefined ? [] : directory.dataNodes();
    const results = await Promise.all(others.map((node) => this.#queryNode(name, node.name)));
    if (!results.includes('may-have-it')) directory.forgetLeader(name);
  }

  /**
   * Returns true if all replicas of a strict stream are declared lost. Returns false if the registry is slow or
   * unavailable, so that the stream stays known.
   */
  async #areReplicasLost(name: string): Promise<boolean> {
    const { areReplicasLost: isGivenUp, clock, logger } = this.#parts;
    try {
      return (
        isGivenUp !== undefined && (await within(clock, registryWaitMs, isGivenUp(name), 'the registry is silent'))
      );
    } catch (error) {
      logger.debug('the registry did not respond for a stream', { stream: name, error });
      return false;
    }
  }

  /**
   * Returns a node that the registry lists for an unknown stream. A node that has just started does not know a stream
   * whose replicas are all offline.
   */
  async #findListedNode(name: string): Promise<string | undefined> {
    const { findListedNode, defaultReplicationFactor: usualCopies, directory, clock, logger } = this.#parts;
    if (findListedNode === undefined || this.#isKnown(name)) return undefined;
    try {
      const listed = await within(clock, queryTimeoutMs, findListedNode(name), 'the registry is silent');
      // The listed node may have defined the stream a moment ago.
      return listed === undefined ? undefined : ((await this.#waitForReplicas(name)) ?? listed);
    } catch (error) {
      // With several replicas, fail, because the stream may exist. With one, carry on as if the registry listed nothing,
      // so that a program on the far side of a network partition can define the stream again.
      if (usualCopies?.() !== undefined && directory.find(name) === undefined) {
        throw createRegistrySilentError(name, error);
      }
      logger.debug('the registry did not respond for a stream', { stream: name, error });
      return undefined;
    }
  }

  /**
   * Waits until a stream is known, or no node may have it. Returns a node that still may have it when the wait expires.
   * After each round of queries, `isRoundValid` gets the nodes that are about to create the stream. If it returns
   * false, the round is repeated.
   */
  async #waitForReplicas(
    name: string,
    isRoundValid?: (creators: readonly string[]) => boolean,
  ): Promise<string | undefined> {
    const { clock } = this.#parts;
    const startMs = clock.now();
    while (!this.#isKnown(name)) {
      const { holders: replicas, creators } = await this.#findUnlistedReplicas(name);
      const waitMs = creators.length > 0 ? creatorWaitMs : replicas.length > 0 ? replicaWaitMs : 0;
      const isDone = clock.now() >= startMs + (isRoundValid?.(creators) === false ? creatorWaitMs : waitMs);
      if (isDone || this.#isStopped) return replicas[0] ?? creators[0];
      await sleep(clock, pollIntervalMs);
    }
    return undefined;
  }

  /**
   * Queries all linked nodes for a stream that the directory does not list, as on a node that is starting or a replica
   * without a leader. A node that does not respond in time counts as offline.
   */
  async #findUnlistedReplicas(name: string): Promise<Record<'holders' | 'creators', readonly string[]>> {
    const { self, listStreamNodes: servers, findHost, clock } = this.#parts;
    const nodes = (servers?.() ?? []).filter((node) => node !== self && findHost(node) !== undefined);
    const replicas: string[] = [];
    const creators: string[] = [];
    const queries = nodes.map(async (node) => {
      const presence = await this.#queryNode(name, node);
      if (presence === 'may-have-it' || presence === 'has-partitions') replicas.push(node);
      if (typeof presence === 'object') replicas.push(presence.awayLeader);
      if (presence === 'creates') creators.push(node);
    });
    await endsInTime(clock, queryTimeoutMs, Promise.all(queries));
    return { holders: replicas, creators };
  }

  async #queryNode(name: string, node: string): Promise<StreamPresence> {
    try {
      await this.#parts.findHost(node)?.info(name);
      return 'may-have-it';
    } catch (error) {
      const details = readField(error, 'details');
      const awayLeader = readField(details, 'awayLeader');
      const isOther = typeof awayLeader === 'string' && awayLeader !== this.#parts.self;
      if (isOther && this.#parts.findHost(awayLeader) === undefined) return { awayLeader };
      if (readField(details, 'hasPartitions') === true) return 'has-partitions';
      if (readField(error, 'code') === 'not-found') return 'none';
      if (readField(details, 'isCreating') === true) return 'creates';
      return readField(details, 'hasRecords') === false ? 'remembers' : 'may-have-it';
    }
  }

  async #infoOf(name: string): Promise<StreamInfo> {
    const place = this.#parts.directory.find(name);
    const unavailableInfo = {
      name,
      home: place?.home ?? '',
      available: false,
      definition: toPublicDefinition(place?.definition ?? {}),
    };
    try {
      return await this.hostOf(name).info(name);
    } catch (error) {
      if (error instanceof ClusterError) return unavailableInfo;
      throw error;
    }
  }

  /** Creates a queue for a writer that has its own limits and retries. */
  createAppendQueue(name: string, store: StoreBatch): AppendQueue {
    return new AppendQueue(name, this.#streamParts, { store });
  }

  /** Returns the host of a stream's leader. Throws `not-found` or `unavailable`. */
  hostOf(name: string): StreamHost {
    const { self, local, directory, findHost } = this.#parts;
    if (local?.definitionOf(name) !== undefined) return local;
    if (this.#isStopped) throw new ClusterError('stopped', `node ${self} was stopped`);
    const place = directory.find(name);
    if (place === undefined) throw this.#explainUnknown(name);
    const host = place.home === self ? local : findHost(place.home);
    if (host !== undefined && place.present) return host;
    const state = host === undefined ? 'is offline' : 'runs, but does not serve it now';
    throw new ClusterError('unavailable', `node ${place.home}, the leader of stream ${name}, ${state}`);
  }

  #explainUnknown(name: string): ClusterError {
    if (this.#isKnown(name)) return createPartitionedError('not-found', name);
    // After `not-found`, a consumer would continue without this partition forever.
    if (this.partitions.isMissing(name)) return new ClusterError('unavailable', `no node serves stream ${name} now`);
    return new ClusterError('not-found', `there is no stream ${name}`);
  }
}

function createRegistrySilentError(stream: string, cause: unknown): ClusterError {
  const text = `this node cannot tell whether there is a stream ${stream}, because the registry does not answer`;
  return new ClusterError('unavailable', text, { cause });
}

function createPartitionedError(code: 'not-found' | 'invalid-options', stream: string): ClusterError {
  return new ClusterError(code, `stream ${stream} has partitions: name each one, such as ${partitionName(stream, 0)}`);
}

function createNotServedError(stream: string, replica: string): ClusterError {
  return new ClusterError('unavailable', `node ${replica} may have stream ${stream}, but does not serve it now`);
}
