import { ClusterError } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import { createSerializer } from '../../base/time/serializer.js';
import type { Copies } from '../../host/copies.js';
import type { Log } from '../../io/storage/log.js';
import type { StateTable } from '../../io/storage/state-store.js';
import type { AppendReceipt, ConsumerInfo, StreamDefinition, StreamInfo } from './api.js';
import type { ReceivedRecord } from './machine/packed-records.js';
import { checkSameDefinition, logName, textOf, toLogOptions } from './definition.js';
import type { CopiedStorage, LocalStreamsParts, StreamsWithCopies } from './stream-context.js';
import { type BuryIn, HostedStream } from './hosted-stream.js';
import {
  awaitsStrict,
  checkChangeable,
  inherit,
  inheritCopiesOnly,
  isBelow,
  isInherited,
  isKeptAlike,
  partitionOf,
  resolveKeeping,
  withoutKeeping,
} from './keeping.js';
import { ClosedStreams } from './opening/closed-streams.js';
import { LostDefinitions } from './opening/lost-definitions.js';
import { openStream } from './opening/open-stream.js';
import {
  findRow,
  heldTable,
  listStateDeletions,
  type StoredStream,
  streamsTable,
  tryWriteRow,
  writeRow,
} from './opening/stream-rows.js';
import { raiseDefinition } from './raise-definition.js';
import { LogSource } from './reading/log-source.js';
import type { StartPoint } from './reading/start-point.js';
import { reportMissingFiles } from './report-drops.js';
import type {
  AppendResult,
  AppendWishes,
  ChunkSource,
  ConsumerRequest,
  MemberPort,
  MemberSink,
  NewRecord,
  ReadRequest,
  SourceInfo,
  Transfer,
  StreamHost,
} from './stream-host.js';
import { findLastTime } from './record-time.js';
import { IndexCapacity } from './capacity/index-capacity.js';
import { StreamCapacity } from './capacity/stream-capacity.js';
import { Scheduler } from './scheduler.js';
import { storedOrUnknown } from './stored-or-unknown.js';
import { type LeaderParts, StreamLeader } from './stream-leader.js';
import { StreamMetrics } from './stream-metrics.js';

/** Says how the transfers from and to a stream are doing. */
type TransfersOf = (stream: string) => Promise<Pick<StreamInfo, 'upstream' | 'stoppedSources'>>;

/** A replica of this size is filled with one message. */
const quickCopyBytes = 1024 * 1024;

/** The streams that live on this node. */
export class LocalStreams implements StreamHost {
  readonly #parts: LocalStreamsParts;
  readonly #rows: StateTable;
  readonly #streams = new Map<string, HostedStream>();
  #transfersOf: TransfersOf = () => Promise.resolve({});
  #copies: StreamsWithCopies | undefined;
  #isStopped = false;
  readonly leaderParts: LeaderParts;
  readonly scheduler: Scheduler;
  readonly #metrics: StreamMetrics;
  readonly #opening = new Map<string, Promise<HostedStream>>();
  /** Streams that another node keeps now, until it has their records. */
  readonly #retired = new Map<string, HostedStream>();
  /** One entry for each `define` on this node that is about to create a stream. */
  readonly #intents = new Set<{ readonly name: string }>();
  readonly #lost: LostDefinitions;
  readonly #capacity: StreamCapacity;
  readonly closed: ClosedStreams;
  readonly #inTurn = createSerializer();

  constructor(parts: LocalStreamsParts) {
    this.#parts = parts;
    this.#rows = parts.store.table(streamsTable);
    this.#lost = new LostDefinitions(parts);
    this.closed = new ClosedStreams(parts);
    this.#capacity = new StreamCapacity(parts, (name) => this.holdsCopy(name));
    this.leaderParts = { logger: parts.logger, capacity: new IndexCapacity(parts) };
    this.scheduler = new Scheduler(parts);
    this.#metrics = new StreamMetrics(parts.metrics, parts.clock, () => this.#streams.values());
  }

  get owners(): LocalStreamsParts['owners'] {
    return this.#parts.owners;
  }

  /** Opens the streams that lived here before. */
  async start(): Promise<void> {
    const held = this.#parts.store.table(heldTable);
    await this.closed.resume((name) => this.#rows.has(name) || held.has(name));
    await Promise.all(Array.from(this.#rows.entries(), ([name]) => this.#openAgain(name)));
    this.#metrics.start();
  }

  /** Comes when the replicated streams are known too. */
  findLostDefinitions(): Promise<void> {
    return this.#lost.find((name) => this.usesLog(name) || this.holdsCopy(name));
  }

  /** See `ConsumerCoordinator.finishDeliveries`. */
  async finishDeliveries(timeoutMs: number): Promise<void> {
    await Promise.all(Array.from(this.#streams.values(), (stream) => stream.finishDeliveries(timeoutMs)));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#lost.stop();
    this.#capacity.stop();
    const closing = this.closed.stop();
    this.scheduler.stop();
    this.#metrics.stop();
    this.#metrics.update();
    const stoppedMs = this.#parts.clock.wallMs();
    const error = new ClusterError('unavailable', `node ${this.#parts.self}, the leader of this stream, stops`);
    const streams = [...this.#streams, ...this.#retired];
    // What was not handed over yet stays here.
    this.#retired.clear();
    const results = await Promise.allSettled(
      streams.map(async ([name, stream]) => {
        this.#tryWrite(name, { ...this.#stored(name), stoppedMs: stream.recorder?.failingSinceMs ?? stoppedMs });
        await stream.stop(error);
      }),
    );
    this.#streams.clear();
    await closing;
    const failed = results.find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  /** Where `info` finds how far the hub of an edge is, and which sources have stopped. */
  showTransfers(transfersOf: TransfersOf): void {
    this.#transfersOf = transfersOf;
  }

  useCopies(copies: StreamsWithCopies): void {
    this.#copies = copies;
  }

  /** Serves a replicated stream, until `unhost`. */
  async host(name: string, definition: StreamDefinition, storage: CopiedStorage): Promise<HostedStream> {
    this.#parts.hold?.(storage.log);
    const leader = new StreamLeader(name, definition, storage, this.leaderParts);
    return leader.openFor(async () => {
      const sinceMs = await findLastTime(storage.ownLog);
      const early = storage.findEarlyFeed();
      const stream = new HostedStream(leader, this.#parts, this.#bury, early);
      this.#streams.set(name, stream);
      const missedMs = sinceMs ?? (storage.isNew ? undefined : this.#parts.directory.find(name)?.createdMs);
      if (missedMs !== undefined && early?.isComplete !== true) stream.missedSince(missedMs);
      return stream;
    });
  }

  unhost(name: string, error: ClusterError): void {
    this.#metrics.update();
    this.#streams.get(name)?.retire(error);
    this.#streams.delete(name);
    this.#parts.directory.closed(name);
  }

  /** True for a replicated stream of which this node has records. */
  holdsCopy(name: string): boolean {
    return this.#copies?.has(name) === true;
  }

  /** True while an unreplicated stream or a removed one has its files here. */
  usesLog(name: string): boolean {
    return this.#rows.has(name) || this.closed.isDeleting(name);
  }

  /** True if this node has noted the removal of the stream with this id, and has no records of that name. */
  isRemoved(name: string, id: string): boolean {
    const isNoted = this.#copies?.isRemoved(id) === true || this.closed.listed.has(name, id);
    return isNoted && this.#parts.isStarting?.() !== true && !this.#hasRecords(name);
  }

  names(): readonly string[] {
    return [...this.#streams.keys()];
  }

  definitionOf(name: string): StreamDefinition | undefined {
    return this.#streams.get(name)?.definition;
  }

  /** The hub of this edge has stored more of a stream. */
  sent(name: string): void {
    this.#streams.get(name)?.sent();
  }

  findHosted(name: string): HostedStream | undefined {
    return this.#streams.get(name);
  }

  findLog(name: string): Log | undefined {
    return this.#streams.get(name)?.leader.log;
  }

  logOf(name: string): Log {
    return this.#find(name).leader.log;
  }

  /** Until the result is called, a node that asks for this stream hears that it is being created here. */
  announce(name: string): Unlisten {
    const intent = { name };
    this.#intents.add(intent);
    return () => void this.#intents.delete(intent);
  }

  async create(name: string, definition: StreamDefinition): Promise<void> {
    await this.closed.whenTried(name);
    this.closed.checkDeleted(name);
    if (this.#hasPartitions(name)) {
      throw new ClusterError('invalid-options', `stream ${name} has partitions: give the name of one without`);
    }
    const opening = this.#opening.get(name);
    const known = opening === undefined ? this.#streams.get(name) : await opening;
    if (known !== undefined) return checkSameDefinition(name, known.definition, definition);
    const create = (): Promise<void> => this.#createNew(name, definition);
    // Records that are here already take no new capacity.
    return this.holdsCopy(name) || this.#lost.has(name) ? create() : this.#capacity.admit(name, definition, create);
  }

  async #createNew(name: string, definition: StreamDefinition): Promise<void> {
    const { store, isStarting } = this.#parts;
    // The removal by an earlier release, or damage, may have left consumers.
    if (!this.#hasRecords(name) && isStarting?.() !== true) store.write(listStateDeletions(store, name));
    if (
      this.#copies !== undefined &&
      !this.#lost.has(name) &&
      ((definition.copies ?? 1) > 1 || this.#copies.has(name))
    ) {
      await this.#copies.create(name, definition);
      await this.#streams.get(name)?.ready();
      return;
    }
    // Records whose definition was lost get their followers afterwards.
    const isLater = (definition.copies ?? 1) > 1;
    const row = {
      definition: isLater ? withoutKeeping(definition) : definition,
      createdMs: this.#parts.clock.wallMs(),
    };
    writeRow(this.#rows, name, row);
    const stream = await this.#open(name, row);
    await this.#parts.store.stored();
    if (isLater) await this.#inTurn(() => this.#change(name, definition));
    await stream.ready();
  }

  update(name: string, given: StreamDefinition, onlyRaises = false): Promise<void> {
    return this.#inTurn(() => {
      const known = this.#find(name).definition;
      const definition = resolveKeeping(onlyRaises ? raiseDefinition(known, given) : given, {
        known,
        usual: this.#parts.usualCopies?.(),
      });
      return this.#capacity.admit(name, definition, () => this.#change(name, definition));
    });
  }

  /** Gives a stream of this leader the replicas of the nodes' option. A large one becomes strict by a later call. Resolves with false if nothing has changed. */
  raiseCopies(name: string, usual: Copies): Promise<boolean> {
    return this.#inTurn(async () => {
      const leader = this.#streams.get(name)?.leader;
      if (leader === undefined || !isBelow(leader.definition, usual)) return false;
      const { definition: known, log, copied } = leader;
      if (awaitsStrict(known) && copied?.copyNodes().length === 0) return false;
      const isSlow = known.copies === undefined && log.bytes > quickCopyBytes;
      await this.#change(name, (isSlow ? inheritCopiesOnly : inherit)(known, known.copies === 3 ? 3 : usual));
      return true;
    });
  }

  async #change(name: string, definition: StreamDefinition): Promise<void> {
    const stream = this.#find(name);
    if (textOf(definition) === textOf(stream.definition)) return;
    if (!isKeptAlike(definition, stream.definition)) checkChangeable(name, this.#parts.directory.dataNodes());
    this.owners?.noteChange(name, stream.definition, definition);
    if (this.holdsCopy(name)) await this.#copies?.redefine(name, definition);
    else if ((definition.copies ?? 1) > 1) await this.#addCopies(name, stream, definition);
    else await this.#reopen(name, stream, definition);
    const updated = this.#find(name);
    await storedOrUnknown(Promise.all([this.#parts.store.stored(), updated.leader.stored(), updated.ready()]));
  }

  async #reopen(name: string, { leader, recorder }: HostedStream, definition: StreamDefinition): Promise<void> {
    const row = { definition, createdMs: this.#stored(name).createdMs };
    writeRow(this.#rows, name, row);
    this.unhost(name, new ClusterError('unavailable', `stream ${name} gets a new definition`));
    const stoppedMs = recorder?.failingSinceMs ?? this.#parts.clock.wallMs();
    await this.#openClosed(name, { ...row, stoppedMs }, leader.log);
  }

  async #addCopies(name: string, stream: HostedStream, definition: StreamDefinition): Promise<void> {
    const stored = this.#stored(name);
    const { log } = stream.leader;
    try {
      await this.#copies?.adopt({ stream: name, id: log.id, definition, createdMs: stored.createdMs }, async () => {
        const error = new ClusterError('unavailable', `stream ${name} gets its replicas`);
        if (this.#streams.get(name) !== stream) throw error;
        this.#parts.directory.claim(name, { definition, createdMs: stored.createdMs, term: 0 });
        this.unhost(name, error);
        await log.close();
        return [{ table: this.#rows.name, key: name }];
      });
    } catch (error) {
      if (this.#isClosed(name)) await this.#openClosed(name, stored);
      throw error;
    }
  }

  #isClosed(name: string): boolean {
    return this.#rows.has(name) && !this.#streams.has(name) && !this.#retired.has(name) && !this.#isStopped;
  }

  /** If the disk refuses, the caller gets the error, and the stream opens later. */
  async #openClosed(name: string, stored: StoredStream, old?: Log): Promise<void> {
    const again = async (): Promise<unknown> => this.#isClosed(name) && this.#open(name, stored);
    await this.closed.finish(name, 'opened', this.#open(name, stored, old), again);
  }

  async remove(name: string): Promise<void> {
    if (this.#copies?.has(name) === true) {
      await this.#copies.remove(name);
      return;
    }
    const stream = this.#find(name);
    this.#metrics.update();
    this.#streams.delete(name);
    this.#parts.directory.forget(name);
    this.closed.listed.add(name, stream.leader.log.id);
    await this.#drop(name, stream);
  }

  /** True for an unreplicated stream that lives here, and for one whose records are on their way to another node. */
  has(name: string): boolean {
    return (this.#streams.has(name) && this.#rows.has(name)) || this.#retired.has(name);
  }

  /** Another node keeps the stream from now on. This one takes no more records of it; its consumers are wanted there. */
  retire(name: string): HostedStream {
    const stream = this.#retired.get(name) ?? this.#find(name);
    if (this.#streams.delete(name)) {
      this.#retired.set(name, stream);
      stream.retire(new ClusterError('unavailable', `stream ${name} moves to another node`));
    }
    return stream;
  }

  /** Reads what a retired stream has, from a sequence on. */
  readRetired(name: string, sequence: number): ChunkSource {
    const { log } = this.retire(name).leader;
    const from = { kind: 'sequence', sequence } as const;
    return new LogSource(log, { stream: name, from, patterns: undefined, untilNow: true });
  }

  /** The other node has every record. */
  async dropRetired(name: string): Promise<void> {
    const stream = this.#retired.get(name);
    if (stream === undefined) return;
    this.#retired.delete(name);
    this.#parts.directory.withdraw(name);
    await this.#drop(name, stream);
  }

  async #drop(name: string, stream: HostedStream): Promise<void> {
    // First, because its consumers store their positions when they stop.
    const closing = stream.stop(new ClusterError('not-found', `stream ${name} was removed`));
    this.closed.noteRemoval(name, stream.leader.log.id);
    await this.closed.delete(name, closing);
    await this.closed.whenDeleted(name);
  }

  async append(
    name: string,
    records: readonly ReceivedRecord[],
    { beatOf }: AppendWishes = {},
  ): Promise<readonly AppendResult[]> {
    const others = beatOf === undefined ? undefined : this.#find(name).beat.join(beatOf, records.length);
    if (others !== undefined) await others;
    return this.#find(name).leader.appendAll(records);
  }

  appendOne(name: string, record: NewRecord): Promise<AppendReceipt> {
    return this.#find(name).leader.append(record);
  }

  read(request: ReadRequest): Promise<ChunkSource> {
    return this.#find(request.stream).read(request);
  }

  async join(request: ConsumerRequest, sink: MemberSink): Promise<MemberPort> {
    return this.#find(request.stream).join(request, sink);
  }

  transferPosition(name: string, log: string): Promise<number> {
    return this.#find(name).transferPosition(log);
  }

  transfer(name: string, transfer: Transfer): Promise<number> {
    return this.#find(name).transfer(transfer);
  }

  async info(name: string): Promise<StreamInfo> {
    if (!this.#streams.has(name) && [...this.#intents].some((intent) => intent.name === name)) {
      // For a node of an earlier release this means that the stream may be here, so it waits too.
      const details = { isCreating: true };
      throw new ClusterError('unavailable', `node ${this.#parts.self} is about to create stream ${name}`, { details });
    }
    const info = await this.#find(name).info();
    return { ...info, ...(await this.#transfersOf(name)) };
  }

  async sourceInfo(name: string): Promise<SourceInfo> {
    const stream = this.#find(name);
    // First, so that a gap that is stored meanwhile lies before `next`.
    const failingSinceMs = stream.recorder?.failingSinceMs;
    return { ...(await stream.info()), lives: stream.lives(), failingSinceMs };
  }

  async acknowledge(request: ConsumerRequest, upTo: number): Promise<void> {
    const consumer = await this.#find(request.stream).consumer(request);
    await consumer.settle([{ kind: 'done', sequence: upTo, upTo: true }]);
  }

  async consumerInfo({ stream, consumer }: ConsumerRequest): Promise<ConsumerInfo> {
    return this.#find(stream).findConsumer(consumer).info();
  }

  async resetConsumer({ stream, consumer }: ConsumerRequest, from: StartPoint): Promise<void> {
    await this.#find(stream).resetConsumer(consumer, from);
  }

  async removeConsumer({ stream, consumer }: ConsumerRequest): Promise<void> {
    await this.#find(stream).removeConsumer(consumer);
  }

  #hasRecords(name: string): boolean {
    return (this.#rows.has(name) && !this.closed.isDeleting(name)) || this.holdsCopy(name) || this.#lost.has(name);
  }

  #hasPartitions(name: string): boolean {
    return this.#parts.directory.findPartitions(name).some((one) => one.place.present || this.#hasRecords(one.name));
  }

  #find(name: string): HostedStream {
    const stream = this.#streams.get(name);
    if (stream !== undefined) return stream;
    const { directory, self, isStarting } = this.#parts;
    const text = `stream ${name} is not open on node ${self} now`;
    const hasRecords = this.#hasRecords(name);
    if (this.#isStopped || isStarting?.() === true || hasRecords) throw new ClusterError('unavailable', text);
    const place = directory.find(name);
    // A node that has never seen this partition must not make it again. The registry knows the strict ones.
    const isAway = place?.present === false && partitionOf(place.definition) !== undefined && !place.definition.strict;
    const away = isAway ? { awayLeader: place.home } : undefined;
    if (place?.term !== undefined) {
      throw new ClusterError('unavailable', text, { details: { hasRecords: false, ...away } });
    }
    const details = this.#hasPartitions(name) ? { hasPartitions: true } : away;
    throw new ClusterError('not-found', `stream ${name} does not live on node ${self}`, {
      ...(details && { details }),
    });
  }

  /** After a kill, no record of an empty stream says until when it recorded. */
  async #openAgain(name: string): Promise<void> {
    const stored = this.#stored(name);
    const stream = await this.#open(name, stored);
    const { first, next } = stream.leader.log;
    if (stored.stoppedMs === undefined && first === next) stream.missedSince(stored.createdMs);
  }

  /** `old` is closed first. */
  #open(name: string, stored: StoredStream, old?: Log): Promise<HostedStream> {
    const running = this.#opening.get(name);
    if (running !== undefined) return running;
    const opening = this.#openNow(name, stored, old).finally(() => this.#opening.delete(name));
    this.#opening.set(name, opening);
    return opening;
  }

  async #openNow(name: string, { definition, createdMs, stoppedMs }: StoredStream, old?: Log): Promise<HostedStream> {
    await old?.close();
    const log = await this.#parts.logs.open(logName(name), toLogOptions(definition, this.#parts.sinks !== undefined));
    reportMissingFiles(log, name, this.#parts.concerns);
    this.#parts.hold?.(log);
    const leader = new StreamLeader(name, definition, log, this.leaderParts);
    const stream = await openStream(leader, this.#parts, {
      stoppedMs,
      bury: this.#bury,
      isStopped: () => this.#isStopped,
    });
    this.#streams.set(name, stream);
    this.#parts.directory.claim(name, { definition, createdMs });
    // The next start must not take this stop for its own.
    if (stoppedMs !== undefined) this.#tryWrite(name, { definition, createdMs });
    return stream;
  }

  /** Stores a record in a dead-letter stream. That is made when it is first needed, with the replicas of its source. */
  readonly #bury: BuryIn = async (name, record, source) => {
    const host = this.#parts.findLeader(name);
    const own = isInherited(source) || source.copies === undefined ? {} : { copies: source.copies };
    if (host === undefined) await this.create(name, resolveKeeping(own, { usual: this.#parts.usualCopies?.() }));
    const [result] = await (host ?? this).append(name, [record]);
    if (result !== undefined && 'error' in result) throw result.error;
  };

  #stored(name: string): StoredStream {
    return findRow(this.#rows, name) ?? { definition: {}, createdMs: this.#parts.clock.wallMs() };
  }

  #tryWrite(name: string, stored: StoredStream): void {
    tryWriteRow(this.#rows, name, stored, this.#parts.logger);
  }
}
