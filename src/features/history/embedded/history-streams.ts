import { ClusterError } from '../../../base/errors.js';
import type { Unlisten } from '../../../base/listeners.js';
import { partitionName } from '../../../base/partition.js';
import { findTenant } from '../../../base/tenant-names.js';
import type { EventStream, StreamSettings, StreamSource } from '../../../state/streams/api.js';
import { cleanedFileBytes, type NodeStreams } from '../../../state/streams/api/engine.js';
import { shelves, type StreamEnds } from './machine/manifest.js';
import { deviceKey, type HistoryPartition } from './partitions.js';

/** The streams of a history. */
export const historyParts = ['inbox', 'commits', ...shelves] as const;

/** See `historyParts`. */
export type HistoryPart = (typeof historyParts)[number];

/** The topics of the records that no bus event has caused. */
export const ownTopics = {
  write: '/$history/write',
  remove: '/$history/remove',
  commit: '/$history/commit',
  page: '/$history/page',
  filler: '/$history/filler',
} as const;

/**
 * A stream deletes only whole files, and never its last one. The record behind this value begins a new file on every node that has the stream,
 * so no replica needs an order of its own.
 */
export function createFiller(): Uint8Array {
  return new Uint8Array(cleanedFileBytes);
}

/** `failingSinceMs` is set while the stream misses events, and cannot store that. */
export type PartState = StreamEnds & { readonly failingSinceMs?: number };

/** The consumer of the leader, under its stored name. Its position says what may be deleted. */
const consumer = '$keeper';
const usual: StreamSettings = { retention: { untilAcknowledged: true }, whenFull: 'refuse' };
/** The leader of a new inbox gets this time to start the history, before another node makes the other streams. */
const startMs = 10_000;

/** The streams of one embedded history or of one partition, wherever they live. */
export class HistoryStreams {
  readonly streams: NodeStreams;
  /** The name in messages, such as `meters` or `meters/part-0`. */
  readonly history: string;
  /** The id with which nodes serve its leader. No name of a history begins like that of a partition. */
  readonly id: string;
  readonly partition: HistoryPartition | undefined;
  readonly #name: string;
  #inbox = usual;

  constructor(streams: NodeStreams, history: string, partition?: HistoryPartition) {
    this.streams = streams;
    this.history = partition === undefined ? history : `${history}/part-${partition.index}`;
    this.id = partition === undefined ? history : `part-${partition.index}.${history}`;
    this.partition = partition;
    this.#name = history;
  }

  /** The other streams have the number of partitions in their names, so that it is still known after a removal of the inbox. */
  nameOf(part: HistoryPart): string {
    const whole = `history.${this.#name}.${part}`;
    if (this.partition === undefined) return whole;
    const { index, count } = this.partition;
    return part === 'inbox' ? partitionName(whole, index) : `${whole}.${index}-of-${count}`;
  }

  /** The inboxes of all partitions are defined together. */
  get #wholeInbox(): string {
    return `history.${this.#name}.inbox`;
  }

  /** Lets the other streams of a partition follow its inbox to this node, until the result is called. */
  preferAsLeaders(): Unlisten {
    const parts =
      this.partition === undefined || this.streams.local === undefined
        ? []
        : historyParts.filter((part) => part !== 'inbox');
    const ends = parts.map((part) => this.streams.parts.directory.preferAsLeader(this.nameOf(part)));
    return () => {
      for (const end of ends) end();
    };
  }

  /** Makes the inbox, or gives it these topics. `sources` are streams of edges; an edge with a history of the same name sends its inbox. */
  async defineInbox(topics: readonly string[], sources: readonly StreamSource[], bytesMax?: number): Promise<void> {
    const name = this.#wholeInbox;
    // No edge belongs to a tenant, and an edge needs no right for what a stream collects.
    const all = findTenant(this.history) === undefined ? [{ edge: '*', stream: name, topics }, ...sources] : [];
    const retention = { untilAcknowledged: true, ...(bytesMax !== undefined && { bytes: bytesMax }) };
    const base = {
      ...usual,
      ...(this.partition && { partitions: this.partition.count, keyLevels: deviceKey.keyLevels }),
    };
    this.#inbox = topics.length === 0 ? base : { ...base, retention, topics, sources: all };
    const { streams } = this;
    const isOther =
      streams.definitionOf(this.nameOf('inbox')) !== undefined && !streams.hasDefinition(name, this.#inbox);
    await (isOther ? streams.update(name, this.#inbox) : this.#joinInbox());
  }

  /** The next gap of the inbox begins at its last record. If this one cannot be stored, the gap only begins earlier. */
  async markEnd(): Promise<void> {
    if (this.findMissing().includes('inbox')) return;
    await Promise.allSettled([this.append('inbox', new Uint8Array(0), { topic: ownTopics.filler })]);
  }

  #joinInbox(): Promise<boolean> {
    return this.streams.join(this.#wholeInbox, this.#inbox, this.partition && deviceKey.keyAfter);
  }

  /** The streams that do not exist yet, or that somebody has removed. */
  findMissing(): readonly HistoryPart[] {
    return historyParts.filter((part) => this.streams.definitionOf(this.nameOf(part)) === undefined);
  }

  /** The nodes that have one of the streams. */
  findReplicas(): readonly string[] {
    const places = historyParts.flatMap((part) => this.streams.parts.directory.find(this.nameOf(part)) ?? []);
    return [...new Set(places.flatMap(({ home: leader, copies = [] }) => copies.concat(leader)))];
  }

  /** The leader does that, so the streams live where they are read. */
  async defineMissing(): Promise<void> {
    for (const part of this.findMissing()) {
      if (part === 'inbox') await this.#joinInbox();
      else if (this.#awaitsOtherNode()) throw new ClusterError('unavailable', 'the leader of its inbox still starts');
      else await this.streams.join(this.nameOf(part), usual);
    }
    // At an edge, a stream without a consumer deletes all that the hub does not need.
    for (const part of historyParts) {
      const name = this.nameOf(part);
      const { consumers = [] } = await this.streams.hostOf(name).sourceInfo(name);
      if (!consumers.some((one) => one.name === consumer)) await this.trim(part, 1);
    }
  }

  /** Streams without replicas stay where they are made, so the first node to start must not make those of all partitions. */
  #awaitsOtherNode(): boolean {
    const { directory, self, clock } = this.streams.parts;
    const { home = self, createdMs = 0 } = directory.find(this.nameOf('inbox')) ?? {};
    return this.partition !== undefined && home !== self && Math.abs(clock.wallMs() - createdMs) < startMs;
  }

  async append(part: HistoryPart, value: unknown, options: { topic: string; expect?: number }): Promise<number> {
    return (await (await this.open(part)).append(value, options)).sequence;
  }

  /** Resolves with the sequence of a record that shares no file with the present ones. */
  async endFile(part: Exclude<HistoryPart, 'commits'>): Promise<number> {
    const options = { topic: ownTopics.filler };
    await this.append(part, createFiller(), options);
    return this.append(part, new Uint8Array(0), options);
  }

  open(part: HistoryPart): Promise<EventStream> {
    return this.streams.open(this.nameOf(part));
  }

  get isAtEdge(): boolean {
    return this.streams.parts.edge !== undefined;
  }

  /** When the inbox was made. */
  get createdMs(): number | undefined {
    return this.streams.parts.directory.find(this.nameOf('inbox'))?.createdMs;
  }

  async ends(part: HistoryPart): Promise<PartState> {
    const name = this.nameOf(part);
    const { id, first, next, failingSinceMs } = await this.streams.hostOf(name).sourceInfo(name);
    if (first === undefined || next === undefined) throw new ClusterError('unavailable', `stream ${name} is offline`);
    return { id, first, next, ...(failingSinceMs !== undefined && { failingSinceMs }) };
  }

  /** Like `ends`, but a leader that was replaced without its knowledge does not answer. */
  async checkedEnds(part: HistoryPart): Promise<PartState> {
    const stream = this.nameOf(part);
    const request = { stream, from: { kind: 'new' }, patterns: undefined, untilNow: true } as const;
    const source = await this.streams.hostOf(stream).read(request);
    await source.next().finally(() => source.close());
    return this.ends(part);
  }

  /** Lets the stream delete its records before this one. */
  async trim(part: HistoryPart, before: number): Promise<void> {
    const stream = this.nameOf(part);
    await this.streams.hostOf(stream).acknowledge({ stream, consumer, settings: {} }, Math.max(0, before - 1));
  }
}
