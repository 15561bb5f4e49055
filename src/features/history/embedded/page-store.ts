import type { Clock } from '../../../base/clock.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { within } from '../../../base/time/waiting.ts';
import { RecordCursor } from '../../../io/storage/machine/record-cursor.ts';
import type { Chunk, ChunkSource } from '../../../state/streams/api/engine.ts';
import type { HistoryStreams } from './history-streams.ts';
import { gapOfDays, type HistoryGap, type Manifest, type Shelf, type Table } from './machine/manifest.ts';
import { type Block, indexToRefs, type PageRef, pageToBlocks } from './machine/pages.ts';
import { RecordCache } from './machine/record-cache.ts';

export interface PageStoreParts {
  readonly streams: HistoryStreams;
  readonly ids: Manifest['ids'];
  readonly clock: Clock;
  readonly cacheBytes: number;
  /** Called if a stream is not the one that the tables refer to, because it was removed or recreated. */
  readonly onReplaced: (error: unknown) => void;
  readonly onRead: (bytes: number) => void;
  /** Called once for each corrupt record, with the time range (`gap`) whose data is lost. */
  readonly onLost: (gap: HistoryGap, reason: string, table: Table) => void;
}

/** Read-ahead hints for the pages after the requested one. */
export interface ReadAhead {
  /** The last record that the reader may need. Records up to it are cached if they arrive with the page. */
  readonly last: number;
  /**
   * The pages that the reader will certainly need, starting with the requested one. The first few are read in the same
   * request.
   */
  readonly needed: Iterable<PageRef>;
}

/** A cached record, with its decoded form once that was needed: `blocks` for a page, and `refs` for an index. */
interface Cached {
  readonly bytes: Uint8Array;
  blocks?: readonly Block[];
  refs?: readonly PageRef[];
}

/** Estimated heap use of a decoded block or index entry. */
const itemBytes = 200;
const readTimeoutMs = 30_000;
const corruptKeysMax = 100_000;
/**
 * Fraction of the cache that one read-ahead may fill. Seeking to a record costs as much as reading a megabyte, but
 * queries share the cache, so the fraction is small.
 */
const readAheadCacheFraction = 1 / 16;
const indexCacheFraction = 1 / 8;

/**
 * Reads the stored tables of an embedded history, through an LRU cache. A table consists of *pages*, each with several
 * encoded *blocks* of device data, and an *index* of those pages. Each page and index is one record in a *shelf*, which
 * is one of the history's streams.
 */
export class PageStore {
  readonly #parts: PageStoreParts;
  readonly #cache: RecordCache<Cached>;
  /**
   * A separate cache for indexes. A query that reads more than the cache holds must not evict them, because each costs
   * a seek.
   */
  readonly #indexes: RecordCache<readonly PageRef[]>;
  /** Keys of the corrupt records that were already reported. */
  readonly #corruptKeys = new Set<string>();

  constructor(parts: PageStoreParts) {
    this.#parts = parts;
    this.#cache = new RecordCache(parts.cacheBytes * (1 - indexCacheFraction));
    this.#indexes = new RecordCache(parts.cacheBytes * indexCacheFraction);
  }

  /**
   * Reads the index of a table. If it is corrupt, the first call throws `damaged`, and later calls return an empty
   * list.
   */
  async index(table: Table): Promise<readonly PageRef[]> {
    const key = `${table.shelf} ${table.index}`;
    const cached = this.#indexes.get(key);
    if (cached !== undefined) return cached;
    const gap = gapOfDays(table.first.day, table.last.day, 'lost');
    const record = await this.#read(table, table.index, { last: table.index, needed: [] }, gap);
    if (record === undefined) return [];
    record.refs ??= this.#accountDecoded(table.shelf, table.index, indexToRefs(record.bytes));
    this.#indexes.set(key, record.refs, (1 + record.refs.length) * itemBytes);
    return record.refs;
  }

  /**
   * Reads the blocks of a page. If it is corrupt, the first call throws `damaged`, and later calls return an empty
   * list.
   */
  async page(table: Table, ref: PageRef, ahead: ReadAhead): Promise<readonly Block[]> {
    const gap: HistoryGap = { fromMs: ref.firstMs, toMs: ref.lastMs + 1, reason: 'lost' };
    const record = await this.#read(table, ref.sequence, ahead, gap);
    if (record === undefined) return [];
    return (record.blocks ??= this.#accountDecoded(table.shelf, ref.sequence, pageToBlocks(record.bytes, ref.day)));
  }

  /**
   * Reads a record. The first reader of a corrupt record gets the error `damaged`, because its result has no note about
   * the loss. Later readers get `undefined`, and continue without it.
   */
  async #read(table: Table, sequence: number, ahead: ReadAhead, gap: HistoryGap): Promise<Cached | undefined> {
    const { shelf } = table;
    const key = `${shelf} ${sequence}`;
    const record = this.#cache.get(key) ?? (await this.#fetch(shelf, sequence, ahead));
    if (record !== undefined || this.#corruptKeys.has(key)) return record;
    if (this.#corruptKeys.size >= corruptKeysMax) this.#corruptKeys.clear();
    this.#corruptKeys.add(key);
    const reason = `record ${sequence} of stream ${this.#parts.streams.nameOf(shelf)} is damaged`;
    this.#parts.onLost(gap, reason, table);
    throw new ClusterError('damaged', `${reason}; ask again for an answer without it`);
  }

  async #fetch(shelf: Shelf, sequence: number, { last, needed }: ReadAhead): Promise<Cached | undefined> {
    const { streams, ids, clock, onReplaced } = this.#parts;
    const stream = streams.nameOf(shelf);
    const from = { kind: 'sequence', sequence } as const;
    const before = this.#findEnd(shelf, sequence, needed);
    const request = { stream, from, patterns: undefined, untilNow: false, before, id: ids[shelf] };
    let source: ChunkSource | undefined;
    let requested: Cached | undefined;
    try {
      source = await streams.streams.hostOf(stream).read(request);
      for (let next = sequence; next < before;) {
        const chunk = await within(clock, readTimeoutMs, source.next(), `stream ${stream} does not answer`);
        const first = chunk?.batches[0];
        if (chunk === undefined || (first?.kind === 'gap' && first.reason === 'removed')) {
          throw new ClusterError('unavailable', `stream ${stream} has changed during the work; try again`);
        }
        const found = this.#cacheChunk(shelf, chunk, sequence, last);
        requested ??= found;
        next = chunk.next;
      }
      return requested;
    } catch (error) {
      if (readField(error, 'code') === 'not-found') onReplaced(error);
      throw error;
    } finally {
      source?.close();
    }
  }

  /** Returns the exclusive end of the range of records to read. */
  #findEnd(shelf: Shelf, first: number, needed: Iterable<PageRef>): number {
    let end = first + 1;
    let budgetBytes = this.#parts.cacheBytes * readAheadCacheFraction;
    for (const { sequence, bytes } of needed) {
      budgetBytes -= bytes;
      if (budgetBytes < 0 || sequence > end || this.#cache.has(`${shelf} ${sequence}`)) break;
      end = Math.max(end, sequence + 1);
    }
    return end;
  }

  /** Caches the records of a chunk up to `last`. Returns the one with `sequence`, if the chunk has it. */
  #cacheChunk(shelf: Shelf, chunk: Chunk, sequence: number, last: number): Cached | undefined {
    const { streams } = this.#parts.streams;
    let requested: Cached | undefined;
    const cursor = new RecordCursor();
    for (const batch of chunk.batches) {
      if (batch.kind === 'gap') continue;
      cursor.open(batch);
      while (cursor.move() && cursor.sequence <= Math.max(sequence, last)) {
        // A record without a topic is a placeholder for one that a replica never received.
        if (cursor.topic === '') continue;
        const value = streams.parts.decoder.decode(cursor.bytes, cursor.valueStart, cursor.valueEnd);
        if (!(value instanceof Uint8Array)) continue;
        // Copy a view into a larger buffer. The cache counts only the record's bytes, so it must not keep that buffer
        // alive.
        const record = { bytes: value.length < value.buffer.byteLength ? new Uint8Array(value) : value };
        this.#parts.onRead(value.length);
        this.#cache.set(`${shelf} ${cursor.sequence}`, record, value.length + itemBytes);
        if (cursor.sequence === sequence) requested = record;
      }
    }
    return requested;
  }

  #accountDecoded<Item>(shelf: Shelf, sequence: number, items: readonly Item[]): readonly Item[] {
    this.#cache.addWeight(`${shelf} ${sequence}`, items.length * itemBytes);
    return items;
  }
}
