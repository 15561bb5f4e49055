import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { partitionName } from '../../../base/partition.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import type { EventStream, StreamSettings, StreamSource } from '../../../state/streams/api.ts';
import { smallFileBytes, type NodeStreams } from '../../../state/streams/api/engine.ts';
import { shelves, type StreamEnds } from './machine/manifest.ts';
import { deviceKey, type HistoryPartition } from './partitions.ts';

/**
 * The five streams of an embedded history, which is stored like an LSM tree:
 * - `inbox` records incoming events until they are compacted into tables.
 * - `commits` has the successive lists of all tables.
 * - `young`, `days` and `hours` (the `shelves`) store the tables: newly flushed data, past days, and hourly summaries.
 */
export const historyStreamKinds = ['inbox', 'commits', ...shelves] as const;

export type HistoryStreamKind = (typeof historyStreamKinds)[number];

/** Topics of the records that the history writes itself, as opposed to events from the bus. */
export const internalTopics = {
  write: '/$history/write',
  remove: '/$history/remove',
  commit: '/$history/commit',
  page: '/$history/page',
  filler: '/$history/filler',
} as const;

/**
 * Creates a value that fills a whole log file, so that the next record starts a new file on every replica. This makes
 * the earlier records deletable, because a stream deletes only whole files, and never its last one.
 */
export function createFiller(): Uint8Array {
  return new Uint8Array(smallFileBytes);
}

/** The bounds of a stream. `failingSinceMs` is set while the stream is missing events and cannot store the gap. */
export type StreamBounds = StreamEnds & { readonly failingSinceMs?: number };

/** Stored name of the leader's consumer on each stream. Its position determines what may be deleted. */
const consumer = '$keeper';
const baseSettings: StreamSettings = { retention: { untilAcknowledged: true }, whenFull: 'refuse' };
/** How long the leader of a new inbox gets to start the history, before another node may create the other streams. */
const startGraceMs = 10_000;

/** Access to the streams of one embedded history or partition, on whichever nodes they are. */
export class HistoryStreams {
  readonly streams: NodeStreams;
  /** Name for use in messages, such as `meters` or `meters/part-0`. */
  readonly history: string;
  /**
   * Instance id under which nodes serve the RPC service of the history's leader. The id of a partition contains a dot,
   * so it cannot equal the name of another history.
   */
  readonly id: string;
  readonly partition: HistoryPartition | undefined;
  readonly #name: string;
  #inboxSettings = baseSettings;

  constructor(streams: NodeStreams, history: string, partition?: HistoryPartition) {
    this.streams = streams;
    this.history = partition === undefined ? history : `${history}/part-${partition.index}`;
    this.id = partition === undefined ? history : `part-${partition.index}.${history}`;
    this.partition = partition;
    this.#name = history;
  }

  /**
   * Returns the name of a stream. For a partition, all but the inbox include the number of partitions, so that it is
   * still known if the inbox is removed.
   */
  nameOf(kind: HistoryStreamKind): string {
    const whole = `history.${this.#name}.${kind}`;
    if (this.partition === undefined) return whole;
    const { index, count } = this.partition;
    return kind === 'inbox' ? partitionName(whole, index) : `${whole}.${index}-of-${count}`;
  }

  /** Name of the inbox as a whole. The inboxes of all partitions share one definition under this name. */
  get #wholeInbox(): string {
    return `history.${this.#name}.inbox`;
  }

  /**
   * Makes this node the preferred leader of a partition's four other streams, until the returned function is called.
   * They then move to the node that leads the inbox, which is where they are read and written.
   */
  preferAsLeaders(): Unlisten {
    const parts =
      this.partition === undefined || this.streams.local === undefined
        ? []
        : historyStreamKinds.filter((part) => part !== 'inbox');
    const disposers = parts.map((part) => this.streams.parts.directory.preferAsLeader(this.nameOf(part)));
    return () => {
      for (const end of disposers) end();
    };
  }

  /**
   * Creates the inbox, or updates its topics. `sources` are streams on edges whose records are copied into the inbox.
   * The inbox of any edge that has a history of the same name is always among them.
   */
  async defineInbox(topics: readonly string[], sources: readonly StreamSource[], bytesMax?: number): Promise<void> {
    const name = this.#wholeInbox;
    // The inbox of a tenant gets no sources. Edges belong to no tenant, and need no permission to upload to a stream
    // that lists them, so any edge could otherwise write to the tenant's history.
    const allSources = findTenant(this.history) === undefined ? [{ edge: '*', stream: name, topics }, ...sources] : [];
    const retention = { untilAcknowledged: true, ...(bytesMax !== undefined && { bytes: bytesMax }) };
    const base = {
      ...baseSettings,
      // The inbox of a partitioned history is divided by device, whose name is taken from levels of the topic.
      ...(this.partition && { partitions: this.partition.count, keyLevels: deviceKey.keyLevels }),
    };
    // Without topics, the inbox records nothing.
    this.#inboxSettings = topics.length === 0 ? base : { ...base, retention, topics, sources: allSources };
    const { streams } = this;
    const needsUpdate =
      streams.definitionOf(this.nameOf('inbox')) !== undefined && !streams.hasDefinition(name, this.#inboxSettings);
    await (needsUpdate ? streams.update(name, this.#inboxSettings) : this.#joinInbox());
  }

  /**
   * Appends an empty record to mark the time at which recording stops. If the inbox records again later, it reports a
   * gap that begins at its last record, which is this one. A failure is ignored: the reported gap then only begins
   * earlier than necessary.
   */
  async markEnd(): Promise<void> {
    if (this.findMissing().includes('inbox')) return;
    await Promise.allSettled([this.append('inbox', new Uint8Array(0), { topic: internalTopics.filler })]);
  }

  #joinInbox(): Promise<boolean> {
    return this.streams.defineIfAbsent(this.#wholeInbox, this.#inboxSettings, this.partition && deviceKey.keyAfter);
  }

  /** Returns the streams that do not exist yet or were removed. */
  findMissing(): readonly HistoryStreamKind[] {
    return historyStreamKinds.filter((part) => this.streams.definitionOf(this.nameOf(part)) === undefined);
  }

  /** Returns the nodes that have a replica of any of the streams. */
  findReplicas(): readonly string[] {
    const locations = historyStreamKinds.flatMap((part) => this.streams.parts.directory.find(this.nameOf(part)) ?? []);
    return [...new Set(locations.flatMap(({ home: leader, copies = [] }) => copies.concat(leader)))];
  }

  /** Creates the missing streams. The leader calls this, so that they are on the node that reads them. */
  async defineMissing(): Promise<void> {
    for (const part of this.findMissing()) {
      if (part === 'inbox') await this.#joinInbox();
      else if (this.#awaitsOtherNode()) throw new ClusterError('unavailable', 'the leader of its inbox still starts');
      else await this.streams.defineIfAbsent(this.nameOf(part), baseSettings);
    }
    // Register the consumer by acknowledging nothing. On an edge, a stream without a consumer would delete every record
    // that the hub does not need.
    for (const part of historyStreamKinds) {
      const name = this.nameOf(part);
      const { consumers = [] } = await this.streams.hostOf(name).sourceInfo(name);
      if (!consumers.some((one) => one.name === consumer)) await this.trim(part, 1);
    }
  }

  /**
   * Whether to leave creating the streams to the leader of this partition's inbox. Unreplicated streams stay where they
   * are created, so the first node to start must not create those of all partitions.
   */
  #awaitsOtherNode(): boolean {
    const { directory, self, clock } = this.streams.parts;
    const { home: inboxLeader = self, createdMs = 0 } = directory.find(this.nameOf('inbox')) ?? {};
    return this.partition !== undefined && inboxLeader !== self && Math.abs(clock.wallMs() - createdMs) < startGraceMs;
  }

  async append(kind: HistoryStreamKind, value: unknown, options: { topic: string; expect?: number }): Promise<number> {
    return (await (await this.open(kind)).append(value, options)).sequence;
  }

  /**
   * Forces the stream to start a new file. Resolves with the sequence number of a record that shares no file with the
   * existing ones.
   */
  async endFile(kind: Exclude<HistoryStreamKind, 'commits'>): Promise<number> {
    const options = { topic: internalTopics.filler };
    await this.append(kind, createFiller(), options);
    return this.append(kind, new Uint8Array(0), options);
  }

  open(kind: HistoryStreamKind): Promise<EventStream> {
    return this.streams.open(this.nameOf(kind));
  }

  get isAtEdge(): boolean {
    return this.streams.parts.edge !== undefined;
  }

  /** When the inbox was created. */
  get createdMs(): number | undefined {
    return this.streams.parts.directory.find(this.nameOf('inbox'))?.createdMs;
  }

  /** Returns the log id of a stream, its first sequence and its next one. */
  async readBounds(kind: HistoryStreamKind): Promise<StreamBounds> {
    const name = this.nameOf(kind);
    const { id, first, next, failingSinceMs } = await this.streams.hostOf(name).sourceInfo(name);
    if (first === undefined || next === undefined) throw new ClusterError('unavailable', `stream ${name} is offline`);
    return { id, first, next, ...(failingSinceMs !== undefined && { failingSinceMs }) };
  }

  /**
   * Like `readBounds`, but never returns stale bounds from a stream leader that was replaced without noticing. It first
   * reads from the stream, which fails on such a leader.
   */
  async readVerifiedBounds(kind: HistoryStreamKind): Promise<StreamBounds> {
    const stream = this.nameOf(kind);
    const request = { stream, from: { kind: 'new' }, patterns: undefined, untilNow: true } as const;
    const source = await this.streams.hostOf(stream).read(request);
    await source.next().finally(() => source.close());
    return this.readBounds(kind);
  }

  /** Lets the stream delete its records before sequence number `before`. */
  async trim(kind: HistoryStreamKind, before: number): Promise<void> {
    const stream = this.nameOf(kind);
    await this.streams.hostOf(stream).acknowledge({ stream, consumer, settings: {} }, Math.max(0, before - 1));
  }
}
