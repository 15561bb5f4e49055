import { ClusterError } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { NewBatch, RecordBatch } from '../../io/storage/log.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import type { StateTable } from '../../io/storage/state-store.ts';
import type { StreamDefinition, StreamInfo } from './api.ts';
import {
  allTopics,
  completeSettings,
  type ConsumerSettings,
  hasSameTopics,
  matchesAllTopics,
  type StoredSettings,
  withoutHistory,
} from './consumers/consumer-options.ts';
import {
  addProgress,
  truncateProgress,
  findAddedTopics,
  findResumeSequence,
  planAddedTopics,
} from './consumers/earlier-topics.ts';
import { TrimHold, trimHoldKey } from './consumers/trim-hold.ts';
import { ConsumerCoordinator } from './consumers/consumer-coordinator.ts';
import { formatValue } from './definition.ts';
import { BeatJoin } from './replication/beat-join.ts';
import { partitionOf, syncOf, toPublicDefinition } from './replication-settings.ts';
import { readRecordHead } from './machine/record-head.ts';
import type { LocalStreamsParts, StreamState } from './stream-context.ts';
import { type LogGeneration, LogGenerations } from './generations/log-generations.ts';
import { createFilter, findStart, LogSource } from './reading/log-source.ts';
import type { StartPoint } from './reading/start-point.ts';
import type { EarlyFeed } from './recorder-feed.ts';
import { consumerStateToBytes, notesKey, reasonLengthMax, reasonsKey } from './machine/consumer-state.ts';
import { storedOrUnknown } from './stored-or-unknown.ts';
import { createLostMarker } from './lost-marker.ts';
import { Origins } from './origins.ts';
import type {
  ChunkSource,
  ConsumerRequest,
  MemberPort,
  MemberSink,
  NewRecord,
  ReadRequest,
  Transfer,
} from './stream-host.ts';
import type { Reading } from './limited-series.ts';
import { StreamCounts } from './stream-counts.ts';
import type { StreamLeader } from './stream-leader.ts';
import { StreamRecorder } from './stream-recorder.ts';
import { readRestoredMs } from '../../host/restore-note.ts';

/**
 * Appends a record that a consumer could not handle to a dead-letter stream. `source` is the definition of the original
 * stream.
 */
export type AppendDeadLetter = (stream: string, record: NewRecord, source: StreamDefinition) => Promise<void>;

const noConsumers: ReadonlyMap<string, ConsumerCoordinator> = new Map();

/**
 * Key under which `saveOwnerState` stores its bytes in the table of consumer positions. It is not a valid consumer
 * name.
 */
const ownerKey = '$owner';

/**
 * When a topic is added to a consumer with `from: 'new'`, its events are delivered from this long ago. During a rolling
 * deployment, the new version of a program may already publish on the topic well before it first joins the consumer,
 * and those events must not be skipped.
 */
const deployWindowMs = 3_600_000;

/**
 * A stream that this node leads. It serves reads, and owns the following parts:
 *
 * - `StreamLeader` does the appends.
 * - The *recorder* appends the bus events on the stream's topics.
 * - A *consumer* is a named reader with a stored position. Its *members* are the programs that share its events.
 * - A *transfer* brings in the records of another log (an *origin*), such as the stream of an edge.
 *
 * `LocalStreams` creates one when it opens an unreplicated stream, or when this node becomes the leader of a replicated
 * one. It serves requests until `retire` is called, and is never reopened: a change of the definition creates a new
 * instance.
 *
 * The settings and positions of consumers and the positions of transfers are stored in the tables `consumers/NAME`,
 * `positions/NAME` and `origins/NAME`. For a replicated stream, these tables come from its replicated state. A power
 * failure can leave them ahead of the log, so the constructor corrects them.
 */
export class HostedStream {
  readonly leader: StreamLeader;
  /** True if opening the stream has corrected positions that were beyond the end of the log. */
  readonly hasCorrected: boolean;
  readonly #parts: LocalStreamsParts;
  readonly #appendDeadLetter: AppendDeadLetter;
  readonly #state: StreamState;
  readonly #settings: StateTable;
  /**
   * Created on first use, like `#beatJoin`, `#trimHold` and `#lazyConsumers`, so that an idle stream uses little
   * memory.
   */
  #lazyOrigins: Origins | undefined;
  #beatJoin: BeatJoin | undefined;
  /** Suspends the trimming of acknowledged records while a consumer changes its topics. */
  #trimHold: TrimHold | undefined;
  /** Set once the stream is retired. Later requests fail with it. */
  #endError: ClusterError | undefined;
  #lazyConsumers: Map<string, ConsumerCoordinator> | undefined;
  readonly recorder: StreamRecorder | undefined;
  readonly #counts = new StreamCounts();
  /** The log's next sequence when this node opened the stream. */
  readonly #openedAt: number;
  /**
   * Each opening of the log begins a *generation* with a random id, which tells apart records that reuse a sequence.
   */
  readonly #generations: LogGenerations;

  /** `earlyFeed` is a subscription to the stream's topics that began before the stream opened. */
  constructor(
    leader: StreamLeader,
    parts: LocalStreamsParts,
    appendDeadLetter: AppendDeadLetter,
    earlyFeed?: EarlyFeed,
  ) {
    this.leader = leader;
    this.#openedAt = leader.log.next;
    this.#parts = parts;
    this.#appendDeadLetter = appendDeadLetter;
    this.#state = leader.replicated?.state ?? parts.store;
    this.#settings = this.#state.table(`consumers/${leader.name}`);
    this.#generations = new LogGenerations(leader.name, leader.log, this.#state, parts);
    leader.setGenerations(this.#generations);
    const origins = this.#state.table(`origins/${leader.name}`);
    const originCount = origins.size;
    // `damageId` changes when the state store has lost data to corruption, which makes stored positions unreliable.
    if (originCount > 0) this.#lazyOrigins = new Origins(leader, origins, parts.store.damageId);
    const { topics } = leader.definition;
    this.recorder =
      topics === undefined
        ? undefined
        : new StreamRecorder(leader, topics, { ...parts, counts: this.#counts }, earlyFeed);
    const names = Array.from(this.#settings.entries(), ([name]) => name);
    const hasClampedProgress = names.map((name) => this.#clampHistory(name)).includes(true);
    for (const name of names) this.#startConsumer(name, leader.log.first);
    if (names.length > 0 && this.#positions.has(trimHoldKey)) this.#suspendTrimming();
    this.hasCorrected =
      hasClampedProgress ||
      origins.size !== originCount ||
      [...this.#consumers.values()].some(({ wasAhead }) => wasAhead);
    // A reopened log can show discarded records until it applies its limits, and trimming nothing applies them. That
    // must not happen earlier, because an edge has to hold its unsent records first.
    leader.log.trim(0);
    this.#trim();
  }

  get definition(): StreamDefinition {
    return this.leader.definition;
  }

  /**
   * Briefly delays a batch of device reports until the batches of other nodes have arrived, so that they share one
   * fsync.
   */
  get beat(): BeatJoin {
    return (this.#beatJoin ??= new BeatJoin(this.#parts.clock));
  }

  get #consumers(): ReadonlyMap<string, ConsumerCoordinator> {
    return this.#lazyConsumers ?? noConsumers;
  }

  get #positions(): StateTable {
    return this.#state.table(`positions/${this.leader.name}`);
  }

  get #origins(): Origins {
    this.#lazyOrigins ??= new Origins(
      this.leader,
      this.#state.table(`origins/${this.leader.name}`),
      this.#parts.store.damageId,
    );
    return this.#lazyOrigins;
  }

  /** Resolves when all nodes know whether device reports must wait for this stream before they are acknowledged. */
  async ready(): Promise<void> {
    // The recorder lists the stream in the registry as a receiver (*sink*) of reports. A stream without topics has no
    // recorder, and removes any entry that an earlier definition has left.
    await (this.recorder?.ready() ?? this.#parts.sinks.removeListed('stream', this.leader.name));
  }

  /** Records a gap: the leader has been down since `sinceMs`, so events may be missing. */
  missedSince(sinceMs: number): void {
    // Callers often pass the time of the last record, which in a quiet stream can be very old. If the node was restored
    // from a backup, nothing is missing from before that backup, so the gap starts no earlier.
    const restoredMs = readRestoredMs(this.#parts.store);
    this.recorder?.recordGapSince(restoredMs < this.#parts.clock.wallMs() ? Math.max(sinceMs, restoredMs) : sinceMs);
  }

  async read(request: ReadRequest): Promise<ChunkSource> {
    // A reader that resumes passes the id of the log or generation that it was reading, so that it does not continue in
    // different records. A reader that copies the records to another stream passes that id in `request.log`, and any
    // other in `request.id`.
    const id = request.log ?? request.id;
    if (id !== undefined && id !== this.leader.log.id && id !== this.#generations.id) {
      throw new ClusterError('not-found', `stream ${this.leader.name} was opened again, or removed and defined again`);
    }
    const { log, newestPerTopic: newest, replicated } = this.leader;
    // Records must be on disk before they are copied. Otherwise a power failure here could give their sequences to new
    // records, which the other stream would drop as duplicates.
    const mustSync = request.log !== undefined && syncOf(this.definition) !== 'always';
    const source = new LogSource(log, request, {
      syncsBeforeChunk: mustSync,
      generations: request.log === undefined ? undefined : this.#generations,
      newestPerTopic: newest,
      counts: this.#counts,
      endError: () => this.#endError,
    });
    // A read with `untilNow` must include the latest records, and those may be waiting for a replica that never
    // responds. Wait for them here, where the deadline of the call still applies.
    if (replicated !== undefined && request.untilNow) await Promise.all([log.stored(), replicated.checkLeader()]);
    return source;
  }

  /**
   * Opens a reader for the transfer from this edge to its hub, the central cluster. It follows the log until the stream
   * is closed.
   */
  readForHub(request: ReadRequest): ChunkSource {
    const mustSync = syncOf(this.definition) !== 'always';
    return new LogSource(this.leader.log, request, { syncsBeforeChunk: mustSync, generations: this.#generations });
  }

  /**
   * Returns the generations of the log, oldest first. A restored disk reuses sequences for new records, so only a
   * generation and a sequence together identify a record.
   */
  generations(): readonly LogGeneration[] {
    return this.#generations.list();
  }

  /** Returns the first sequence of another log that has not been transferred to this stream yet. */
  async transferPosition(originId: string): Promise<number> {
    const next = await this.#origins.next(originId);
    // The sender deletes the records before that sequence, and an earlier transfer may not be on disk yet.
    await this.leader.stored();
    return next;
  }

  /** Appends records that were written on the other side of a network partition. */
  writeMerged(batch: NewBatch): void {
    this.leader.writeBatch(batch);
    if (batch.origin !== undefined) this.#origins.merged(batch.origin);
  }

  /**
   * Stores records of another log. Resolves with the new position when they are as durable as the stream's own records.
   */
  async transfer(transfer: Transfer): Promise<number> {
    const { log: originId, batches } = transfer;
    try {
      const position = await this.#origins.append(transfer, ({ first, next }) =>
        this.writeLost(originId, next - first),
      );
      await this.leader.stored();
      this.#origins.save(originId, position);
      // After a crash, the position is recovered from the last transferred record in this log. That does not work if
      // the transfer ends with a gap or with records that were filtered out, so only then wait until the saved position
      // is durable.
      const last = batches.at(-1);
      if (last?.kind !== 'records' || last.next < position.next) await this.#state.stored();
      return position.next;
    } catch (error) {
      this.#origins.invalidate(originId);
      throw error;
    }
  }

  /**
   * Appends a gap marker for records of another log that will never arrive. With the stream's own id, they are records
   * that a merge could not read.
   */
  writeLost(originId: string, count: number): void {
    const sequence = this.leader.write(createLostMarker(originId, count, this.#parts.clock.wallMs()));
    if (originId === this.leader.log.id) this.#origins.mergedHole(sequence);
    this.#counts.gaps += 1;
    this.#parts.logger.warn('a stream misses records that their first node lost or deleted', {
      stream: this.leader.name,
      count,
    });
  }

  /** Returns the consumer, and creates it if it does not exist. */
  async consumer({ consumer: name, settings }: ConsumerRequest): Promise<ConsumerCoordinator> {
    const running = this.#consumers.get(name);
    if (running !== undefined) return running;
    const start = await findStart(this.leader.log, settings.from ?? { kind: 'start' });
    // Another program may have created it meanwhile.
    if (this.#consumers.has(name)) return this.consumer({ stream: this.leader.name, consumer: name, settings });
    this.#putSettings(name, withoutHistory(settings));
    return this.#startConsumer(name, start);
  }

  /**
   * Adds a member to a consumer. The member gets its events through the callbacks in `sink`.
   *
   * No handler may get an event outside its own `topics`. So a member with other topics than the consumer's gets
   * `incompatible` until all other members have left, and then the consumer changes its topics. The stored setting
   * `earlier` records how far the consumer got with each former set of topics.
   */
  async join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort> {
    const { consumer: name } = request;
    await this.consumer(request);
    const addedStart = await this.#findAddedStart(request);
    if (this.#endError !== undefined) throw this.#endError;
    const consumer = this.findConsumer(name);
    const stored = this.#settingsOf(name);
    if (stored.patterns !== undefined && stored.earlier === undefined) {
      // Record where topics that are added later will start.
      this.#putSettings(name, {
        ...stored,
        earlier: [{ patterns: allTopics, position: consumer.position, open: [], isStart: true }],
      });
    }
    const requested = completeSettings(stored, request.settings);
    if (!hasSameTopics(stored, requested)) {
      if (this.definition.retention?.untilAcknowledged === true) this.#suspendTrimming();
      if (addedStart !== undefined) this.#beginAddedTopics(consumer, requested, addedStart);
      if (!consumer.isVacant) {
        const text = `consumer ${name} has the topics ${formatValue(stored.patterns ?? 'all')}, and takes ${formatValue(requested.patterns ?? 'all')} only when its other programs have stopped`;
        throw new ClusterError('incompatible', text);
      }
      this.#changeTopics(consumer, requested);
    }
    if (request.settings.patterns === undefined && !matchesAllTopics(requested.patterns)) {
      const fields = { stream: this.leader.name, consumer: name, topics: formatValue(requested.patterns) };
      this.#parts.logger.warn("a program without topics gets only those of its consumer; give '/**' for all", fields);
    }
    return this.findConsumer(name).join(sink, requested, request.event);
  }

  /** Creates a consumer that was created on the other side of a network partition, unless it exists here too. */
  async adoptConsumer(consumer: string, stored: Uint8Array): Promise<void> {
    if (this.#consumers.has(consumer)) return;
    await this.consumer({ stream: this.leader.name, consumer, settings: bytesToSettings(stored) });
  }

  findConsumer(name: string): ConsumerCoordinator {
    const consumer = this.#consumers.get(name);
    if (consumer !== undefined) return consumer;
    throw new ClusterError('not-found', `stream ${this.leader.name} has no consumer ${name}`);
  }

  async resetConsumer(name: string, from: StartPoint): Promise<void> {
    const start = await findStart(this.leader.log, from);
    const consumer = this.findConsumer(name);
    // Write first, so that the consumer keeps running if the write fails.
    const { earlier, ...settings } = this.#settingsOf(name);
    if (earlier !== undefined) this.#putSettings(name, settings);
    this.#positions.put(name, consumerStateToBytes({ position: Math.min(start, this.leader.log.next), open: [] }));
    consumer.discard(new ClusterError('unavailable', `the position of consumer ${name} was changed`));
    this.#startConsumer(name, start);
    // If the write fails, the reset may still take effect, and the error says so.
    await storedOrUnknown(this.#state.stored());
  }

  async removeConsumer(name: string): Promise<void> {
    const consumer = this.findConsumer(name);
    this.#positions.delete(reasonsKey(name));
    this.#positions.delete(notesKey(name));
    this.#positions.delete(name);
    this.#settings.delete(name);
    consumer.discard(new ClusterError('not-found', `consumer ${name} was removed`));
    this.#lazyConsumers?.delete(name);
    this.#trim();
    await storedOrUnknown(this.#state.stored());
  }

  async info(): Promise<StreamInfo> {
    const { name, log, definition } = this.leader;
    // Read before the first `await`, so that a reader that starts at `next` gets all appends that follow its call.
    const { first, next, bytes } = log;
    // Hide the internal consumer of a job queue. It only marks how far the job has compacted the stream, which would
    // look like lag.
    const listed = [...this.#consumers.values()].filter((consumer) => consumer.name !== '$job');
    const consumers = await Promise.all(listed.map((consumer) => consumer.info()));
    const followers = this.leader.replicated?.inSyncFollowers() ?? [];
    // In the public result, `home` is the leader, `copy` its first in-sync follower, and `copyNodes` all of them.
    const [firstFollower] = followers;
    const followerList = definition.copies === 3 && { copyNodes: followers };
    const nodes = {
      home: this.#parts.self,
      ...(firstFollower !== undefined && { copy: firstFollower }),
      ...followerList,
    };
    const publicDefinition = toPublicDefinition(definition);
    return { name, id: log.id, ...nodes, available: true, definition: publicDefinition, first, next, bytes, consumers };
  }

  /** Returns a sample of the stream's metrics. */
  sampleMetrics(): Reading<'stream'> {
    const { name, log, replicated, definition } = this.leader;
    const replicas = 1 + (replicated?.inSyncFollowers().length ?? 0);
    const { read, missed, gaps } = this.#counts;
    return {
      labels: { stream: name },
      source: this,
      events: { appended: Math.max(0, log.end - this.#openedAt), read, missed, gaps },
      values: { bytes: log.bytes, incomplete: Number(replicas < (definition.copies ?? 1)) },
    };
  }

  findPosition(consumer: string): number | undefined {
    return this.#consumers.get(consumer)?.position;
  }

  /**
   * Returns the metrics of the consumers. Names that begin with `$` are omitted: such an internal consumer only retains
   * records for a module, so it has no lag. Programs cannot use these names.
   */
  sampleConsumerMetrics(): readonly Reading<'stream' | 'consumer'>[] {
    return [...this.#consumers].flatMap(([name, consumer]) => (name.startsWith('$') ? [] : [consumer.sampleMetrics()]));
  }

  /**
   * Stops serving the stream, without closing its log. Further appends and the members of consumers get `error`, so
   * that they move to the new leader.
   */
  retire(error: ClusterError): void {
    if (this.#endError !== undefined) return;
    this.#endError = error;
    this.recorder?.stop();
    this.#trimHold?.stop();
    for (const consumer of this.#consumers.values()) consumer.stop(error);
    this.leader.refuse(error);
  }

  /**
   * Stops all deliveries before `stop`, and waits up to `timeoutMs` for the members of consumers to settle their
   * events. Then it waits briefly for the dead letters that are being written.
   */
  async finishDeliveries(timeoutMs: number): Promise<void> {
    await Promise.all(Array.from(this.#consumers.values(), (consumer) => consumer.finishDeliveries(timeoutMs)));
  }

  consumerRequests(): readonly ConsumerRequest[] {
    const stream = this.leader.name;
    return Array.from(this.#consumers.keys(), (consumer) => {
      return { stream, consumer, settings: withoutHistory(this.#settingsOf(consumer)) };
    });
  }

  /** Stops everything and closes the log. */
  async stop(error: ClusterError): Promise<void> {
    this.retire(error);
    await this.leader.log.close();
  }

  /**
   * Returns the bytes of the last `saveOwnerState`. A feature that reads the stream at its leader without a consumer,
   * such as the queue of a bridge, saves its progress that way. The bytes are replicated to the followers.
   */
  loadOwnerState(): Uint8Array | undefined {
    return this.#positions.get(ownerKey);
  }

  async saveOwnerState(bytes: Uint8Array): Promise<void> {
    if (this.#endError !== undefined) throw this.#endError;
    this.#positions.put(ownerKey, bytes);
    await this.#state.stored();
  }

  /** Call it when the hub has stored more of this stream, so that those records can be trimmed. */
  onStoredAtHub(): void {
    this.#trim(true);
  }

  #startConsumer(name: string, start: number): ConsumerCoordinator {
    const consumer = new ConsumerCoordinator({
      name,
      stream: this.leader.name,
      log: this.leader.log,
      patientLog: this.leader.replicated?.repairAwaitingLog,
      settings: () => this.#settingsOf(name),
      changeSettings: (given) => this.#changeSettings(name, given),
      filter: createFilter(this.#settingsOf(name).patterns, this.leader.newestPerTopic),
      start,
      store: this.#state,
      states: this.#positions,
      writeDeadLetter: (record, { attempt, reason }) => {
        const headers = {
          'dead-letter-reason': reason.slice(0, reasonLengthMax),
          'dead-letter-attempts': `${attempt}`,
        };
        const stream = partitionOf(this.definition)?.group ?? this.leader.name;
        const { deadLetter = `${stream}.dead.${name}` } = this.#settingsOf(name);
        return this.#appendDeadLetter(deadLetter, withHeaders(record, headers), this.definition);
      },
      clock: this.#parts.clock,
      logger: this.#parts.logger,
      concerns: this.#parts.concerns,
      counts: this.#counts,
      isLeaderImpaired: () => this.leader.replicated?.isImpaired() === true,
      onPosition: () => this.#trim(),
    });
    (this.#lazyConsumers ??= new Map()).set(name, consumer);
    return consumer;
  }

  /**
   * Returns the sequence at which the topics that a program adds should start, or `undefined` for where the consumer
   * itself started.
   */
  async #findAddedStart({ consumer, settings }: ConsumerRequest): Promise<number | undefined> {
    const { from, patterns } = settings;
    if (from === undefined || from.kind === 'start' || patterns === undefined) return undefined;
    // Skip the search if no topic is new. A waiting program retries twice a second, and the search reads the disk.
    if (findAddedTopics(this.#settingsOf(consumer), patterns).length === 0) return undefined;
    const timeMs = this.#parts.clock.wallMs() - deployWindowMs;
    return findStart(this.leader.log, from.kind === 'new' ? { kind: 'time', timeMs } : from);
  }

  /**
   * Stores the sequence at which the added topics start. This is done at the new program's first attempt to join, and
   * not when the topics finally change, because the old program may run for days until then.
   */
  #beginAddedTopics(
    { name, state }: ConsumerCoordinator,
    { patterns = allTopics }: ConsumerSettings,
    start: number,
  ): void {
    const stored = this.#settingsOf(name);
    const added = planAddedTopics(stored, state, patterns, Math.min(start, this.leader.log.next));
    if (added !== undefined) this.#putSettings(name, { ...stored, earlier: addProgress(stored.earlier ?? [], added) });
  }

  /**
   * Changes a consumer's topics, and rewinds it to the first event of the new topics that it may have missed. The
   * writes are ordered so that a crash between them neither loses nor repeats an event.
   */
  #changeTopics(consumer: ConsumerCoordinator, requested: ConsumerSettings): void {
    const { name, state } = consumer;
    const stored = this.#settingsOf(name);
    const earlier = addProgress(stored.earlier ?? [], { patterns: stored.patterns ?? allTopics, ...state });
    this.#putSettings(name, { ...stored, earlier });
    const { first } = this.leader.log;
    const position = Math.min(
      consumer.position,
      Math.max(first, findResumeSequence(earlier, requested.patterns ?? allTopics)),
    );
    const count = consumer.position - position;
    if (count > 0) {
      const fields = { stream: this.leader.name, consumer: name, count };
      this.#parts.logger.warn('a consumer reads older records again, and gets those of its added topics', fields);
    }
    consumer.stop(new ClusterError('unavailable', `consumer ${name} gets other topics`));
    try {
      this.#positions.put(name, consumerStateToBytes({ position, open: [] }));
      this.#changeSettings(name, requested);
    } finally {
      this.#startConsumer(name, position);
    }
  }

  #changeSettings(name: string, requested: ConsumerSettings): void {
    const stored = this.#settingsOf(name);
    const before = withoutHistory(stored);
    const { first = before, earlier } = stored;
    this.#putSettings(name, { ...requested, first, ...(earlier && { earlier }) });
    const fields = {
      stream: this.leader.name,
      consumer: name,
      before: formatValue(before),
      now: formatValue(requested),
    };
    this.#parts.logger.info('a consumer takes the options that its programs give now', fields);
  }

  /**
   * Clamps the positions that a consumer reached with earlier topics to the end of the log. A power failure can lose
   * those records, and new ones then reuse their sequences. Returns true if it has changed anything.
   */
  #clampHistory(name: string): boolean {
    const stored = this.#settingsOf(name);
    const { next } = this.leader.log;
    if (stored.earlier?.some(({ position }) => position > next) !== true) return false;
    this.#putSettings(name, { ...stored, earlier: stored.earlier.map((one) => truncateProgress(one, next)) });
    return true;
  }

  #settingsOf(name: string): StoredSettings {
    return bytesToSettings(this.#settings.get(name));
  }

  #putSettings(name: string, settings: StoredSettings): void {
    this.#settings.put(name, textToBytes(JSON.stringify(settings)));
  }

  #suspendTrimming(): void {
    (this.#trimHold ??= new TrimHold(this.#positions, this.#parts, () => this.#trim())).renew();
  }

  /**
   * With `untilAcknowledged`, deletes the records that every consumer has acknowledged. On an edge, the log itself also
   * retains the records that the hub does not have yet.
   *
   * A stream without consumers is normally not trimmed, because its first consumer is still to come. The exception is
   * `hasHubAdvanced`: the hub has just stored more, and so acts as its consumer.
   */
  #trim(hasHubAdvanced = false): void {
    if (this.definition.retention?.untilAcknowledged !== true || (this.#consumers.size === 0 && !hasHubAdvanced)) {
      return;
    }
    if (this.#trimHold !== undefined && this.#positions.has(trimHoldKey)) return;
    let minPosition = Number.POSITIVE_INFINITY;
    for (const consumer of this.#consumers.values()) minPosition = Math.min(minPosition, consumer.position);
    this.leader.log.trim(minPosition);
  }
}

function bytesToSettings(bytes: Uint8Array | undefined): StoredSettings {
  const settings: unknown = bytes === undefined ? {} : JSON.parse(bytesToText(bytes));
  return isSettings(settings) ? settings : {};
}

/** A shallow check is enough, because only this module writes the settings, after validating them. */
function isSettings(value: unknown): value is StoredSettings {
  return typeof value === 'object' && value !== null;
}

/**
 * Returns the record of a single-record batch with additional headers, to be stored in another stream. Its id is
 * dropped, because it belongs to the original stream.
 */
function withHeaders(batch: RecordBatch, headers: Readonly<Record<string, string>>): NewRecord {
  const cursor = new RecordCursor();
  cursor.open(batch);
  cursor.move();
  const head = readRecordHead(cursor.bytes, cursor.headersStart, cursor.valueStart);
  return {
    topic: cursor.topic,
    value: cursor.value,
    head: {
      source: head?.source ?? '',
      id: undefined,
      key: head?.key,
      edge: head?.edge,
      headers: { ...head?.headers, ...headers },
      missed: undefined,
    },
  };
}
