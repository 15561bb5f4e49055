import { createHash } from 'node:crypto';
import { ClusterError, readField } from '../../base/errors.ts';
import type { StreamEvent, StreamGap, StreamSettings } from '../../state/streams/api.ts';
import { EventReader, type NodeStreams } from '../../state/streams/api/engine.ts';
import { fileStreamPrefix } from './file-names.ts';
import { partBytes, type Seal } from './wires.ts';

/** Number of parts and bytes that a content has so far, and its seal if it is complete. */
export interface ContentEnd {
  readonly parts: number;
  readonly size: number;
  readonly seal: Seal | undefined;
}

/** Prefix of a content's stream name, which is followed by the content id. */
export const contentStreamPrefix: string = `${fileStreamPrefix}.`;

/**
 * Stores a content, which is the bytes of one upload or file, in a stream of its own. The stream has one record for
 * each part of 256 KiB. A last record, the `Seal`, marks the content as complete, and has its metadata and the key for
 * signed URLs. Each record has its index as its id, so resending it is idempotent.
 */
export class ContentStream {
  readonly name: string;
  readonly #streams: NodeStreams;

  constructor(streams: NodeStreams, name: string) {
    this.#streams = streams;
    this.name = name;
  }

  /**
   * Whether this node knows the stream. It queries no other node, so it is safe to call for an unauthenticated client.
   */
  get isKnown(): boolean {
    return this.#streams.definitionOf(this.name) !== undefined;
  }

  /** Creates the stream unless it exists. */
  async create(settings: Pick<StreamSettings, 'copies' | 'strict'>): Promise<void> {
    // `whenFull: 'refuse'` makes a full stream reject new records instead of deleting old ones.
    await this.#streams.defineIfAbsent(this.name, { ...settings, whenFull: 'refuse' });
  }

  async remove(): Promise<void> {
    try {
      await this.#streams.remove(this.name);
    } catch (error) {
      if (readField(error, 'code') !== 'not-found') throw error;
    }
  }

  async countRecords(): Promise<number> {
    const { next = 1 } = await (await this.#streams.open(this.name)).info();
    return next - 1;
  }

  /**
   * Returns the nodes of the leader and its followers (`copy` and `copyNodes`), or `undefined` while one of them is
   * missing or behind.
   */
  async findReplicas(): Promise<ReadonlySet<string> | undefined> {
    const {
      home: leader,
      copy = leader,
      copyNodes = [],
      definition,
    } = await (await this.#streams.open(this.name)).info();
    const replicas = new Set([leader, copy, ...copyNodes]);
    return replicas.size < (definition.copies ?? 1) ? undefined : replicas;
  }

  /**
   * Appends parts, or a seal, starting at index `first`. Rejects with `damaged` if one of them ends up at a different
   * index.
   */
  async append(first: number, values: readonly (Uint8Array | Seal)[]): Promise<void> {
    const stream = await this.#streams.open(this.name);
    const results = await Promise.allSettled(
      values.map((value, at) => stream.append(value, { topic: '/part', id: String(first + at) })),
    );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    // Indexes start at 0, and sequences at 1.
    const isMisplaced = results.some((one, at) => one.status === 'fulfilled' && one.value.sequence !== first + at + 1);
    if (isMisplaced) throw this.#corruptError('its parts are not in order');
  }

  async readEnd(): Promise<ContentEnd> {
    const count = await this.countRecords();
    if (count === 0) return { parts: 0, size: 0, seal: undefined };
    for await (const last of this.#read(count - 1, count)) {
      if (!(last instanceof Uint8Array)) return { parts: count - 1, size: last.size, seal: last };
      return { parts: count, size: (count - 1) * partBytes + last.length, seal: undefined };
    }
    throw new ClusterError('unavailable', `the last record of stream ${this.name} is not confirmed yet`);
  }

  /** Reads the parts from `first` (inclusive) to `end` (exclusive). */
  async readParts(first: number, end: number): Promise<readonly Uint8Array[]> {
    const parts: Uint8Array[] = [];
    for await (const value of this.#read(first, end)) if (value instanceof Uint8Array) parts.push(value);
    if (parts.length !== end - first) throw this.#corruptError('its end is missing');
    return parts;
  }

  async readPart(index: number): Promise<Uint8Array> {
    const [part = new Uint8Array()] = await this.readParts(index, index + 1);
    return part;
  }

  /** Reads and hashes everything that is stored. */
  async measure(): Promise<ContentEnd & { readonly sha256: string }> {
    const hash = createHash('sha256');
    let [parts, size] = [0, 0];
    let seal: Seal | undefined;
    for await (const value of this.#read(0, Number.MAX_SAFE_INTEGER)) {
      if (seal !== undefined) throw this.#corruptError('it has records behind its end');
      if (!(value instanceof Uint8Array)) seal = value;
      else if (size % partBytes !== 0) throw this.#corruptError('a part before the last one is short');
      else {
        hash.update(value);
        [parts, size] = [parts + 1, size + value.length];
      }
    }
    return { parts, size, seal, sha256: hash.digest('hex') };
  }

  /** Reads a range of records. Unlike `EventStream.read`, it fetches nothing beyond `end`. */
  async *#read(first: number, end: number): AsyncGenerator<Uint8Array | Seal> {
    const { name: stream } = this;
    await this.#streams.open(stream);
    const from = { kind: 'sequence', sequence: first + 1 } as const;
    // `before` is exclusive. Cap it, because `measure` passes `Number.MAX_SAFE_INTEGER` to read everything.
    const request = { stream, from, patterns: undefined, untilNow: true, before: Math.min(end + 1, 2 ** 48) };
    const source = await this.#streams.hostOf(stream).read(request);
    const reader = new EventReader(this.#streams.parts.decoder);
    const onGap = ({ from: start, to }: StreamGap): void => {
      if (to > start && start <= end) throw this.#corruptError(`the disks have lost part ${start}`);
    };
    try {
      for (let index = first; index < end;) {
        const chunk = await source.next();
        if (chunk === undefined) return;
        const events: StreamEvent[] = [];
        for (const batch of chunk.batches) reader.read(batch, (event) => events.push(event), onGap);
        for (const { id, value } of events.filter(({ sequence }) => sequence > first && sequence <= end)) {
          if (id !== String(index) || !isPartOrSeal(value)) throw this.#corruptError('its parts are not in order');
          index += 1;
          yield value;
        }
      }
    } finally {
      source.close();
    }
  }

  #corruptError(why: string): ClusterError {
    return new ClusterError(
      'damaged',
      `the content in stream ${this.name} is unusable, because ${why}: put the file again`,
    );
  }
}

/** Whether a value is a part or a seal. */
function isPartOrSeal(value: unknown): value is Uint8Array | Seal {
  return value instanceof Uint8Array || readField(value, 'key') instanceof Uint8Array;
}
