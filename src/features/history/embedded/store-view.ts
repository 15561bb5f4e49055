import type { Column } from '../blocks/columns.ts';
import { decodeEntries } from '../blocks/entry-block.ts';
import { completeHoursToColumns, hasAllReadings } from '../blocks/hour-block.ts';
import { decodeReadings, isReference } from '../blocks/reading-block.ts';
import type { HistoryEntry } from '../api.ts';
import { dropRemoved, findBlock, findLayers, type Layer, type RemovalRankOf } from './layers.ts';
import type { FreshData } from './fresh-data.ts';
import { type BlockKey, type Manifest, type Shelf, type Space, type Table, tablesToRuns } from './machine/manifest.ts';
import type { Block } from './machine/pages.ts';
import type { PageStore } from './page-store.ts';
import { RunCursor, type RunRange, wholeRun } from './run-cursor.ts';

/** Lookup structures derived from a manifest, which all views of it share. */
interface ManifestIndex {
  readonly runs: Map<string, readonly (readonly Table[])[]>;
  readonly removals: ReadonlyMap<string, number>;
}

const manifestIndexes = new WeakMap<Manifest, ManifestIndex>();

/**
 * A read view of an embedded history, for queries and compaction: the tables that one commit lists in its manifest,
 * plus the in-memory buffers with newer data.
 *
 * Tables consist of blocks, whose *key* is a day and a device. A *run* is a list of tables in key order, and a *layer*
 * is the data that one run has for a key. A *space* is the kind of data in a table, and a *shelf* is the stream that
 * stores it.
 */
export class StoreView {
  readonly manifest: Manifest;
  /** The in-memory buffers, oldest first. */
  readonly buffers: readonly FreshData[];
  readonly pages: PageStore;
  readonly #index: ManifestIndex;

  constructor(manifest: Manifest, buffers: readonly FreshData[], pages: PageStore) {
    this.manifest = manifest;
    this.buffers = buffers;
    this.pages = pages;
    this.#index = manifestIndexes.get(manifest) ?? { runs: new Map(), removals: new Map(manifest.removals) };
    manifestIndexes.set(manifest, this.#index);
  }

  /**
   * Returns the rank (the number of the flush) at which a device was last removed. It is `Infinity` if the removal is
   * not flushed yet, and 0 if no table still has data from before a removal of the device.
   */
  readonly removalOf: RemovalRankOf = (device) => {
    return this.buffers.some(({ removed }) => removed.has(device)) ? Infinity : (this.#index.removals.get(device) ?? 0);
  };

  /** Returns the buffers whose data for this device was not voided by a later removal. */
  validBuffersOf(device: string): readonly FreshData[] {
    return this.buffers.slice(
      Math.max(
        0,
        this.buffers.findLastIndex(({ removed }) => removed.has(device)),
      ),
    );
  }

  /**
   * Whether readings have arrived late for any of these days that is *gone*, which means that its raw readings were
   * deleted (`goneBeforeDay`). Such readings are not in the day's hourly summaries while they are still in a buffer, or
   * on the shelf `young`, where flushes write.
   */
  hasLateReadingsOnGoneDays(firstDay: number, lastDay: number): boolean {
    const endDay = Math.min(lastDay + 1, this.manifest.goneBeforeDay);
    const hasLateReadings = ({ space, shelf, first, last }: Table): boolean =>
      space === 'readings' && shelf === 'young' && first.day < endDay && last.day >= firstDay;
    if (firstDay >= endDay) return false;
    return (
      this.buffers.some((data) => data.hasReadings(firstDay, endDay)) || this.manifest.tables.some(hasLateReadings)
    );
  }

  /** Opens a cursor for each run that may have a day between `firstDay` and the end of the range, oldest run first. */
  cursors(space: Space, shelf: Shelf, firstDay: number, range: RunRange): readonly RunCursor[] {
    const key = `${space} ${shelf}`;
    const runs =
      this.#index.runs.get(key) ??
      tablesToRuns(this.manifest.tables.filter((table) => table.space === space && table.shelf === shelf));
    this.#index.runs.set(key, runs);
    return runs
      .filter((run) => run.some(({ first, last }) => first.day <= range.last.day && last.day >= firstDay))
      .map((run) => new RunCursor(this.pages, run, range));
  }

  /**
   * Returns the layers of readings for a key. If a device has very few readings in a day, they are stored only inside
   * its hourly summaries, and their block is just a reference to those. A caller that visits many keys passes its
   * cursors over the summaries as `summaryCursors`, so that they are read ahead.
   */
  readingLayers(
    cursors: readonly RunCursor[],
    key: BlockKey,
    properties?: readonly string[],
    summaryCursors?: readonly RunCursor[],
  ): Promise<Layer<Column>[]> {
    return findLayers(cursors, key, {
      removalOf: this.removalOf,
      decode: (bytes) =>
        isReference(bytes) ? this.#readFromHours(key, properties, summaryCursors) : decodeReadings(bytes, properties),
    });
  }

  /**
   * Reads the readings of a reference block from the hourly summaries. If late readings have arrived since, the
   * summaries may no longer contain every reading. The result is then empty, which is correct, because compaction has
   * written all readings of that day to a newer run.
   */
  async #readFromHours(
    key: BlockKey,
    properties: readonly string[] | undefined,
    summaryCursors = this.cursors('hours', 'hours', key.day, { ...wholeRun, last: key }),
  ): Promise<readonly Column[]> {
    const block = await this.findHours(summaryCursors, key);
    return block !== undefined && hasAllReadings(block.bytes) ? completeHoursToColumns(block.bytes, properties) : [];
  }

  entryLayers(cursors: readonly RunCursor[], key: BlockKey, space: Space): Promise<Layer<HistoryEntry>[]> {
    const { removalOf } = this;
    if (space !== 'timeline') return findLayers(cursors, key, { removalOf, decode: (bytes) => decodeEntries(bytes) });
    // Timeline blocks are not keyed by device, so removals apply to each entry.
    return findLayers(cursors, key, {
      removalOf: () => 0,
      decode: (bytes, table) => dropRemoved(decodeEntries(bytes), table, removalOf),
    });
  }

  /** Returns the newest block of hourly summaries for a key. It replaces all older ones. */
  async findHours(cursors: readonly RunCursor[], key: BlockKey): Promise<Block | undefined> {
    for (const cursor of cursors.toReversed()) {
      const block = await findBlock(cursor, key, this.removalOf);
      if (block !== undefined) return block;
    }
    return undefined;
  }
}
