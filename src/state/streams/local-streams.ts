import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import type { ReplicationFactor } from '../../host/replication-factor.ts';
import { consumersOf } from '../../host/running-consumers.ts';
import type { Log } from '../../io/storage/log.ts';
import type { StateTable } from '../../io/storage/state-store.ts';
import type { AppendReceipt, ConsumerInfo, StreamDefinition, StreamInfo } from './api.ts';
import type { ReceivedRecord } from './machine/packed-records.ts';
import { checkSameDefinition, logName, formatValue, toLogOptions } from './definition.ts';
import type { ReplicatedStorage, LocalStreamsParts, ReplicatedStreamManager } from './stream-context.ts';
import { type AppendDeadLetter, HostedStream } from './hosted-stream.ts';
import {
  awaitsStrict,
  inherit,
  inheritReplicasOnly,
  isBelowDefault,
  partitionOf,
  replicateLike,
  resolveReplication,
  withoutReplication,
} from './replication-settings.ts';
import { ClosedStreams } from './opening/closed-streams.ts';
import { LostDefinitions } from './opening/lost-definitions.ts';
import { openStream } from './opening/open-stream.ts';
import {
  findRow,
  heldTable,
  listStateDeletions,
  type StoredStream,
  streamsTable,
  tryWriteRow,
  writeRow,
} from './opening/stream-rows.ts';
import { PausedFeed } from './paused-feed.ts';
import { raiseDefinition } from './raise-definition.ts';
import { LogSource } from './reading/log-source.ts';
import type { StartPoint } from './reading/start-point.ts';
import type { EarlyFeed } from './recorder-feed.ts';
import { reportMissingFiles } from './report-missing-files.ts';
import type {
  AppendResult,
  AppendHints,
  ChunkSource,
  ConsumerRequest,
  MemberPort,
  MemberSink,
  NewRecord,
  ReadRequest,
  SourceInfo,
  Transfer,
  StreamHost,
} from './stream-host.ts';
import { findLastTime } from './record-time.ts';
import { IndexCapacity } from './capacity/index-capacity.ts';
import { StreamCapacity } from './capacity/stream-capacity.ts';
import { Scheduler } from './scheduler.ts';
import { storedOrUnknown } from './stored-or-unknown.ts';
import { type LeaderParts, StreamLeader } from './stream-leader.ts';
import { StreamMetrics } from './stream-metrics.ts';

/**
 * Returns the progress of a stream's upload from this edge (a remote site) to its hub (the central cluster), and the
 * streams whose records it has stopped collecting.
 */
type TransfersOf = (stream: string) => Promise<Pick<StreamInfo, 'upstream' | 'stoppedSources'>>;

/** A log up to this size can be replicated with a single message, so a new follower catches up almost immediately. */
const quickReplicationBytes = 1024 * 1024;

/**
 * The streams that this node leads, which means that it accepts their records and serves their readers. Each open one
 * is a `HostedStream`. This class is the local implementation of `StreamHost`, called by this node's programs and by
 * the RPC handlers for other nodes. Only a node with a data directory has one. It announces its streams in the
 * `directory`, from which all nodes learn the leader of each stream.
 *
 * An unreplicated stream is managed here. Its definition is a row in the state store, and it is in one of these states:
 *
 * - _Opening_ (`#opening`), and then _open_ (`#streams`).
 * - _Retired_ (`#retired`): another node has created the same stream earlier, so this one is handing its records over.
 * - _Closed_ (`closed`) for a change or a removal. If the disk fails, that step is retried.
 *
 * A replicated stream is managed by `#replicated`, which calls `host` and `unhost` when this node gains and loses the
 * leadership.
 *
 * Changes of definitions run one at a time. A request for a stream that is not open fails with `unavailable` if the
 * stream may still exist here, because other nodes take `not-found` as evidence that it was removed.
 */
export class LocalStreams implements StreamHost {
  readonly #parts: LocalStreamsParts;
  /** The stored definitions of the unreplicated streams. */
  readonly #definitionRows: StateTable;
  readonly #streams = new Map<string, HostedStream>();
  #transfersOf: TransfersOf = () => Promise.resolve({});
  /** The manager of replicated streams. `undefined` until `useReplicatedStreams` is called during the start. */
  #replicated: ReplicatedStreamManager | undefined;
  #isStopped = false;
  readonly leaderParts: LeaderParts;
  /** Publishes the events that `publishAt` has stored for a later time. */
  readonly scheduler: Scheduler;
  readonly #metrics: StreamMetrics;
  readonly #opening = new Map<string, Promise<HostedStream>>();
  /** The streams that have lost a conflict with another leader, until that leader has all their records. */
  readonly #retired = new Map<string, HostedStream>();
  /** The subscription of the stream whose definition is being changed. */
  #paused: { readonly name: string; readonly definition: StreamDefinition; readonly feed: PausedFeed } | undefined;
  /** One entry for each `define` on this node that is about to create a stream. */
  readonly #creationIntents = new Set<{ readonly name: string }>();
  /** The logs on disk whose definition is missing. */
  readonly #lostDefinitions: LostDefinitions;
  readonly #capacity: StreamCapacity;
  /** Retries the reopening or deletion of closed streams, and remembers removals. */
  readonly closed: ClosedStreams;
  readonly #serialize = createSerializer();

  constructor(parts: LocalStreamsParts) {
    this.#parts = parts;
    this.#definitionRows = parts.store.table(streamsTable);
    this.#lostDefinitions = new LostDefinitions(parts);
    this.closed = new ClosedStreams(parts);
    this.#capacity = new StreamCapacity(parts, (name) => this.holdsReplica(name));
    this.leaderParts = { logger: parts.logger, capacity: new IndexCapacity(parts) };
    this.scheduler = new Scheduler(parts);
    this.#metrics = new StreamMetrics(parts.metrics, parts.clock, () => this.#streams.values());
  }

  /** Knows which streams are declared by resources, and applies grace periods to changes of their retention. */
  get owners(): LocalStreamsParts['owners'] {
    return this.#parts.owners;
  }

  /** Opens the unreplicated streams that are stored on this node. */
  async start(): Promise<void> {
    const replicaRows = this.#parts.store.table(heldTable);
    await this.closed.resume((name) => this.#definitionRows.has(name) || replicaRows.has(name));
    await Promise.all(Array.from(this.#definitionRows.entries(), ([name]) => this.#openAfterRestart(name)));
    this.#metrics.start();
  }

  /** Searches for logs without a definition. Call it once the replicated streams are known too. */
  findLostDefinitions(): Promise<void> {
    return this.#lostDefinitions.find((name) => this.usesLog(name) || this.holdsReplica(name));
  }

  /**
   * Stops all deliveries before `stop`, and waits up to `timeoutMs` for the members of consumers to settle their
   * events. The members of this node's own program that still have events then leave.
   */
  async finishDeliveries(timeoutMs: number): Promise<void> {
    await Promise.all(Array.from(this.#streams.values(), (stream) => stream.finishDeliveries(timeoutMs)));
    // An event may be why the program stops. A leader on another node would see the member leave, and isolate the
    // event for its last attempt. A leader that stops with the program must see that too, or the event never ends.
    for (const member of consumersOf(this.#parts.bus).all) if (member.openCount > 0) member.leave(this.#streams);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#lostDefinitions.stop();
    this.#capacity.stop();
    const closing = this.closed.stop();
    this.scheduler.stop();
    this.#metrics.stop();
    this.#metrics.update();
    const stoppedMs = this.#parts.clock.wallMs();
    const error = new ClusterError('unavailable', `node ${this.#parts.self}, the leader of this stream, stops`);
    const streams = [...this.#streams, ...this.#retired];
    // A retired stream that has not been handed over yet stays on disk.
    this.#retired.clear();
    const results = await Promise.allSettled(
      streams.map(async ([name, stream]) => {
        // Store when recording stopped, so that the next start can mark the time since then as a gap.
        this.#tryWrite(name, { ...this.#readRow(name), stoppedMs: stream.recorder?.failingSinceMs ?? stoppedMs });
        await stream.stop(error);
      }),
    );
    this.#streams.clear();
    await closing;
    const failed = results.find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  /** Sets the function from which `info` gets the progress of the transfer to the hub, and the stopped sources. */
  setTransferInfoProvider(transfersOf: TransfersOf): void {
    this.#transfersOf = transfersOf;
  }

  useReplicatedStreams(replicated: ReplicatedStreamManager): void {
    this.#replicated = replicated;
  }

  /** Serves a replicated stream as its leader, until `unhost`. */
  async host(name: string, definition: StreamDefinition, storage: ReplicatedStorage): Promise<HostedStream> {
    // On an edge, protect the records that the hub does not have yet, before retention can delete them.
    this.#parts.protectUnsentRecords?.(storage.log, name);
    const leader = new StreamLeader(name, definition, storage, this.leaderParts);
    return leader.openThen(async () => {
      const sinceMs = storage.stoppedMs ?? (await findLastTime(storage.localLog));
      // Events that were published while the stream had no leader are missing, and a gap record says so. It starts at a
      // graceful shutdown, at the last record, or at the creation of an empty stream. But this node may have subscribed
      // to the stream's topics before it became the leader, and if that early feed is complete, nothing is missing.
      const earlyFeed = this.#resumeFeed(name, definition) ?? storage.findEarlyFeed();
      const stream = new HostedStream(leader, this.#parts, this.#appendDeadLetter, earlyFeed);
      this.#streams.set(name, stream);
      const gapStartMs = sinceMs ?? (storage.isNew ? undefined : this.#parts.directory.find(name)?.createdMs);
      if (gapStartMs !== undefined && earlyFeed?.isComplete !== true) stream.missedSince(gapStartMs);
      return stream;
    });
  }

  unhost(name: string, error: ClusterError): void {
    this.#metrics.update();
    this.#streams.get(name)?.retire(error);
    this.#streams.delete(name);
    this.#parts.directory.closed(name);
  }

  /** Returns true if this node has a replica of the stream. */
  holdsReplica(name: string): boolean {
    return this.#replicated?.has(name) === true;
  }

  /** Returns true while an unreplicated stream, or one that is being deleted, has its files on this node. */
  usesLog(name: string): boolean {
    return this.#definitionRows.has(name) || this.closed.isDeleting(name);
  }

  /**
   * Returns true if this node has recorded the removal of the stream with this id, and has no records under that name.
   */
  isRemoved(name: string, id: string): boolean {
    const isRemovalRecorded = this.#replicated?.isRemoved(id) === true || this.closed.listedRemovals.has(name, id);
    return isRemovalRecorded && this.#parts.isStarting?.() !== true && !this.#hasRecords(name);
  }

  names(): readonly string[] {
    return [...this.#streams.keys()];
  }

  definitionOf(name: string): StreamDefinition | undefined {
    return this.#streams.get(name)?.definition;
  }

  /** Call it when the hub of this edge has stored more of a stream. */
  onStoredAtHub(name: string): void {
    this.#streams.get(name)?.onStoredAtHub();
  }

  findHosted(name: string): HostedStream | undefined {
    return this.#streams.get(name);
  }

  findLog(name: string): Log | undefined {
    return this.#streams.get(name)?.leader.log;
  }

  logOf(name: string): Log {
    return this.#requireOpen(name).leader.log;
  }

  /**
   * Declares the intent to create a stream. Until the returned function is called, nodes that query the stream learn
   * that it is being created here.
   */
  declareCreationIntent(name: string): Unlisten {
    const intent = { name };
    this.#creationIntents.add(intent);
    return () => void this.#creationIntents.delete(intent);
  }

  async create(name: string, definition: StreamDefinition): Promise<void> {
    // A stream with this name may still be being deleted. Wait for the first attempt, and fail if files are left.
    await this.closed.whenTried(name);
    this.closed.checkDeleted(name);
    if (this.#hasPartitions(name)) {
      throw new ClusterError('invalid-options', `stream ${name} has partitions: give the name of one without`);
    }
    const opening = this.#opening.get(name);
    const existing = opening === undefined ? this.#streams.get(name) : await opening;
    if (existing !== undefined) return checkSameDefinition(name, existing.definition, definition);
    const create = (): Promise<void> => this.#createNew(name, definition);
    // Records that are already on this node need no new capacity.
    return this.holdsReplica(name) || this.#lostDefinitions.has(name)
      ? create()
      : this.#capacity.admit(name, definition, create);
  }

  async #createNew(name: string, definition: StreamDefinition): Promise<void> {
    const { store, isStarting } = this.#parts;
    // The state store may still have consumers of a removed stream of this name, for example after corruption.
    if (!this.#hasRecords(name) && isStarting?.() !== true) store.write(listStateDeletions(store, name));
    if (
      this.#replicated !== undefined &&
      !this.#lostDefinitions.has(name) &&
      ((definition.copies ?? 1) > 1 || this.#replicated.has(name))
    ) {
      await this.#replicated.create(name, definition);
      await this.#streams.get(name)?.ready();
      return;
    }
    // A definition with replicas gets here if the log is already on disk, and only its definition was lost. Open it
    // unreplicated, and add the followers afterwards.
    const addsReplicasLater = (definition.copies ?? 1) > 1;
    const row = {
      definition: addsReplicasLater ? withoutReplication(definition) : definition,
      createdMs: this.#parts.clock.wallMs(),
    };
    writeRow(this.#definitionRows, name, row);
    const stream = await this.#open(name, row);
    await this.#parts.store.stored();
    if (addsReplicasLater) await this.#serialize(() => this.#change(name, definition));
    await stream.ready();
  }

  /**
   * Replaces the definition of a stream. With `onlyRaises`, it adopts only the settings that make the stream retain
   * more.
   */
  update(name: string, requested: StreamDefinition, onlyRaises = false): Promise<void> {
    return this.#serialize(() => {
      const current = this.#requireOpen(name).definition;
      const definition = resolveReplication(onlyRaises ? raiseDefinition(current, requested) : requested, {
        existing: current,
        defaultReplicas: this.#parts.defaultReplicationFactor?.(),
      });
      return this.#capacity.admit(name, definition, () => this.#change(name, definition));
    });
  }

  /**
   * Raises a stream that this node leads to the replication factor of the nodes, and makes it *strict*, so that
   * each append needs a follower. Resolves with false if nothing has changed.
   *
   * A large stream would then confirm nothing until a follower has copied its whole log. So it takes two calls: the
   * first adds the followers, and a later one makes it strict, once a follower has caught up.
   */
  raiseReplicationFactor(name: string, defaultReplicas: ReplicationFactor): Promise<boolean> {
    return this.#serialize(async () => {
      const leader = this.#streams.get(name)?.leader;
      if (leader === undefined || !isBelowDefault(leader.definition, defaultReplicas)) return false;
      const { definition: current, log, replicated } = leader;
      // The stream got its followers in an earlier call, and waits for one to catch up before it becomes strict.
      if (awaitsStrict(current) && replicated?.inSyncFollowers().length === 0) return false;
      const needsCatchUp = current.copies === undefined && log.bytes > quickReplicationBytes;
      // `inherit` sets the number of replicas and `strict`, and `inheritReplicasOnly` only the number. A stream with
      // three replicas keeps them.
      await this.#change(
        name,
        (needsCatchUp ? inheritReplicasOnly : inherit)(current, current.copies === 3 ? 3 : defaultReplicas),
      );
      return true;
    });
  }

  async #change(name: string, definition: StreamDefinition): Promise<void> {
    const stream = this.#requireOpen(name);
    if (formatValue(definition) === formatValue(stream.definition)) return;
    this.owners?.noteChange(name, stream.definition, definition);
    await this.#reopenRecording(name, stream, definition);
    const updated = this.#requireOpen(name);
    await storedOrUnknown(Promise.all([this.#parts.store.stored(), updated.leader.stored(), updated.ready()]));
  }

  /** Reopens a stream with a new definition, and buffers the events on its topics meanwhile. */
  async #reopenRecording(name: string, stream: HostedStream, definition: StreamDefinition): Promise<void> {
    const { recorder } = stream;
    // Other topics need another subscription, and a gap tells their readers that they were not recorded before.
    const hasSameTopics = formatValue(definition.topics ?? []) === formatValue(stream.definition.topics ?? []);
    const paused = hasSameTopics ? new PausedFeed(this.#parts.clock) : undefined;
    if (recorder !== undefined) recorder.successor = paused;
    this.#paused = paused && { name, definition, feed: paused };
    try {
      if (this.holdsReplica(name)) await this.#replicated?.redefine(name, definition);
      else if ((definition.copies ?? 1) > 1) await this.#addReplicas(name, stream, definition);
      else await this.#reopen(name, stream, definition);
    } finally {
      // If the stream has not reopened, its next opening writes a gap that covers the buffered events.
      if (recorder !== undefined) recorder.successor = undefined;
      this.#paused = undefined;
      paused?.stop();
    }
  }

  /** Returns the subscription from before a change of the definition, but only to the opening that this change causes. */
  #resumeFeed(name: string, definition: StreamDefinition): EarlyFeed | undefined {
    const paused = this.#paused;
    return paused?.name === name && paused.definition === definition ? paused.feed.resume() : undefined;
  }

  async #reopen(name: string, { leader, recorder }: HostedStream, definition: StreamDefinition): Promise<void> {
    const row = { definition, createdMs: this.#readRow(name).createdMs };
    writeRow(this.#definitionRows, name, row);
    this.unhost(name, new ClusterError('unavailable', `stream ${name} gets a new definition`));
    const stoppedMs = recorder?.failingSinceMs ?? this.#parts.clock.wallMs();
    await this.#openClosed(name, { ...row, stoppedMs }, leader.log);
  }

  /**
   * Converts an unreplicated stream to a replicated one. The callback closes the stream, and returns the deletion of
   * its row, which the manager stores with the new state. If that fails, the stream reopens unreplicated.
   */
  async #addReplicas(name: string, stream: HostedStream, definition: StreamDefinition): Promise<void> {
    const stored = this.#readRow(name);
    const { log } = stream.leader;
    try {
      await this.#replicated?.adopt({ stream: name, id: log.id, definition, createdMs: stored.createdMs }, async () => {
        const error = new ClusterError('unavailable', `stream ${name} gets its replicas`);
        if (this.#streams.get(name) !== stream) throw error;
        this.#parts.directory.claim(name, { definition, createdMs: stored.createdMs, term: 0 });
        this.unhost(name, error);
        await log.close();
        return [{ table: this.#definitionRows.name, key: name }];
      });
    } catch (error) {
      if (this.#isClosed(name)) await this.#openClosed(name, stored);
      throw error;
    }
  }

  #isClosed(name: string): boolean {
    return this.#definitionRows.has(name) && !this.#streams.has(name) && !this.#retired.has(name) && !this.#isStopped;
  }

  /**
   * Reopens a closed stream. If the disk fails, the caller gets the error, and opening is retried in the background.
   */
  async #openClosed(name: string, stored: StoredStream, previousLog?: Log): Promise<void> {
    const retryOpen = async (): Promise<unknown> => this.#isClosed(name) && this.#open(name, stored);
    await this.closed.retryOnFailure(name, 'opened', this.#open(name, stored, previousLog), retryOpen);
  }

  async remove(name: string): Promise<void> {
    if (this.#replicated?.has(name) === true) {
      await this.#replicated.remove(name);
      return;
    }
    const stream = this.#requireOpen(name);
    this.#metrics.update();
    this.#streams.delete(name);
    this.#parts.directory.forget(name);
    this.closed.listedRemovals.add(name, stream.leader.log.id);
    await this.#drop(name, stream);
  }

  /** Returns true for an unreplicated stream that this node leads, or is handing over to another node. */
  has(name: string): boolean {
    return (this.#streams.has(name) && this.#definitionRows.has(name)) || this.#retired.has(name);
  }

  /**
   * Retires a stream that has lost a conflict with another leader. It accepts no more records, and its consumers must
   * move to that leader.
   */
  retire(name: string): HostedStream {
    const stream = this.#retired.get(name) ?? this.#requireOpen(name);
    if (this.#streams.delete(name)) {
      this.#retired.set(name, stream);
      stream.retire(new ClusterError('unavailable', `stream ${name} moves to another node`));
    }
    return stream;
  }

  /** Reads a retired stream from a sequence to its end. */
  readRetired(name: string, sequence: number): ChunkSource {
    const { log } = this.retire(name).leader;
    const from = { kind: 'sequence', sequence } as const;
    return new LogSource(log, { stream: name, from, patterns: undefined, untilNow: true });
  }

  /** Deletes a retired stream. Call it once the other leader has every record. */
  async dropRetired(name: string): Promise<void> {
    const stream = this.#retired.get(name);
    if (stream === undefined) return;
    this.#retired.delete(name);
    this.#parts.directory.withdraw(name);
    await this.#drop(name, stream);
  }

  async #drop(name: string, stream: HostedStream): Promise<void> {
    // Stop the stream first, because its consumers store their positions when they stop.
    const closing = stream.stop(new ClusterError('not-found', `stream ${name} was removed`));
    this.closed.noteRemoval(name, stream.leader.log.id);
    await this.closed.delete(name, closing);
    await this.closed.whenDeleted(name);
  }

  /**
   * Appends a batch. Under load, all nodes flush their device reports at the same moments. `beatOf` names the sender of
   * such a batch, which may then wait briefly for those of the other nodes, so that they share one fsync.
   */
  async append(
    name: string,
    records: readonly ReceivedRecord[],
    { beatOf: batchingNode }: AppendHints = {},
  ): Promise<readonly AppendResult[]> {
    const otherBatches =
      batchingNode === undefined ? undefined : this.#requireOpen(name).beat.join(batchingNode, records.length);
    if (otherBatches !== undefined) await otherBatches;
    return this.#requireOpen(name).leader.appendAll(records);
  }

  appendOne(name: string, record: NewRecord): Promise<AppendReceipt> {
    return this.#requireOpen(name).leader.append(record);
  }

  read(request: ReadRequest): Promise<ChunkSource> {
    return this.#requireOpen(request.stream).read(request);
  }

  async join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort> {
    return this.#requireOpen(request.stream).join(request, sink);
  }

  transferPosition(name: string, log: string): Promise<number> {
    return this.#requireOpen(name).transferPosition(log);
  }

  transfer(name: string, transfer: Transfer): Promise<number> {
    return this.#requireOpen(name).transfer(transfer);
  }

  async info(name: string): Promise<StreamInfo> {
    if (!this.#streams.has(name) && [...this.#creationIntents].some((intent) => intent.name === name)) {
      const details = { isCreating: true };
      throw new ClusterError('unavailable', `node ${this.#parts.self} is about to create stream ${name}`, { details });
    }
    const info = await this.#requireOpen(name).info();
    return { ...info, ...(await this.#transfersOf(name)) };
  }

  async sourceInfo(name: string): Promise<SourceInfo> {
    const stream = this.#requireOpen(name);
    // `failingSinceMs` is set while the stream misses events and cannot store a gap record yet. Read it before `info`.
    // In the other order, the stream could store that record in between, and the result would show neither the failure
    // nor a `next` that includes the record.
    const failingSinceMs = stream.recorder?.failingSinceMs;
    return { ...(await stream.info()), lives: stream.generations(), failingSinceMs };
  }

  async acknowledge(request: ConsumerRequest, upTo: number): Promise<void> {
    const consumer = await this.#requireOpen(request.stream).consumer(request);
    await consumer.settle([{ kind: 'done', sequence: upTo, upTo: true }]);
  }

  async consumerInfo({ stream, consumer }: ConsumerRequest): Promise<ConsumerInfo> {
    return this.#requireOpen(stream).findConsumer(consumer).info();
  }

  async resetConsumer({ stream, consumer }: ConsumerRequest, from: StartPoint): Promise<void> {
    await this.#requireOpen(stream).resetConsumer(consumer, from);
  }

  async removeConsumer({ stream, consumer }: ConsumerRequest): Promise<void> {
    await this.#requireOpen(stream).removeConsumer(consumer);
  }

  #hasRecords(name: string): boolean {
    return (
      (this.#definitionRows.has(name) && !this.closed.isDeleting(name)) ||
      this.holdsReplica(name) ||
      this.#lostDefinitions.has(name)
    );
  }

  #hasPartitions(name: string): boolean {
    return this.#parts.directory.findPartitions(name).some((one) => one.place.present || this.#hasRecords(one.name));
  }

  /** Returns an open stream. Otherwise throws an error whose code and details tell other nodes what this one knows. */
  #requireOpen(name: string): HostedStream {
    const stream = this.#streams.get(name);
    if (stream !== undefined) return stream;
    const { directory, self, isStarting } = this.#parts;
    const text = `stream ${name} is not open on node ${self} now`;
    const hasRecords = this.#hasRecords(name);
    if (this.#isStopped || isStarting?.() === true || hasRecords) throw new ClusterError('unavailable', text);
    const location = directory.find(name);
    // If this is a partition whose leader (`home`) is offline, name that leader in the error. A node that has never
    // seen the partition would otherwise create it again. A strict partition does not need this, because the registry
    // lists it.
    const hasOfflineLeader =
      location?.present === false && partitionOf(location.definition) !== undefined && !location.definition.strict;
    const offlineLeaderDetails = hasOfflineLeader ? { awayLeader: location.home } : undefined;
    // Only replicated streams have a `term`. This node knows the stream, but has no replica of it.
    if (location?.term !== undefined) {
      throw new ClusterError('unavailable', text, { details: { hasRecords: false, ...offlineLeaderDetails } });
    }
    const details = this.#hasPartitions(name) ? { hasPartitions: true } : offlineLeaderDetails;
    throw new ClusterError('not-found', `stream ${name} does not live on node ${self}`, {
      ...(details && { details }),
    });
  }

  /**
   * Opens a stream after a restart. After a crash, an empty stream has no record that shows when it stopped recording,
   * so its gap starts at its creation.
   */
  async #openAfterRestart(name: string): Promise<void> {
    const stored = this.#readRow(name);
    const stream = await this.#open(name, stored);
    const { first, next } = stream.leader.log;
    if (stored.stoppedMs === undefined && first === next) stream.missedSince(stored.createdMs);
  }

  /** Opens a stream, or joins an opening in progress. `previousLog` is closed first. */
  #open(name: string, stored: StoredStream, previousLog?: Log): Promise<HostedStream> {
    const running = this.#opening.get(name);
    if (running !== undefined) return running;
    const opening = this.#openNow(name, stored, previousLog).finally(() => this.#opening.delete(name));
    this.#opening.set(name, opening);
    return opening;
  }

  async #openNow(
    name: string,
    { definition, createdMs, stoppedMs }: StoredStream,
    previousLog?: Log,
  ): Promise<HostedStream> {
    await previousLog?.close();
    const log = await this.#parts.logs.open(logName(name), toLogOptions(definition));
    reportMissingFiles(log, name, this.#parts.concerns);
    this.#parts.protectUnsentRecords?.(log, name);
    const leader = new StreamLeader(name, definition, log, this.leaderParts);
    const stream = await openStream(leader, this.#parts, {
      stoppedMs,
      appendDeadLetter: this.#appendDeadLetter,
      isStopped: () => this.#isStopped,
      findEarlyFeed: () => this.#resumeFeed(name, definition),
    });
    this.#streams.set(name, stream);
    this.#parts.directory.claim(name, { definition, createdMs });
    // Clear `stoppedMs`, or after a crash the next start would mistake it for the time of the last stop.
    if (stoppedMs !== undefined) this.#tryWrite(name, { definition, createdMs });
    return stream;
  }

  /**
   * Appends a record to a dead-letter stream. That stream is created on first use, and is replicated like the
   * stream that the record comes from.
   */
  readonly #appendDeadLetter: AppendDeadLetter = async (name, record, source) => {
    const host = this.#parts.findLeader(name);
    if (host === undefined) {
      await this.create(
        name,
        resolveReplication(replicateLike(source), { defaultReplicas: this.#parts.defaultReplicationFactor?.() }),
      );
    }
    const [result] = await (host ?? this).append(name, [record]);
    if (result !== undefined && 'error' in result) throw result.error;
  };

  #readRow(name: string): StoredStream {
    return findRow(this.#definitionRows, name) ?? { definition: {}, createdMs: this.#parts.clock.wallMs() };
  }

  #tryWrite(name: string, stored: StoredStream): void {
    tryWriteRow(this.#definitionRows, name, stored, this.#parts.logger);
  }
}
