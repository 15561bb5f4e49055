/**
 * Merges the data of one key (a day and a device) of an embedded history, for queries and compaction. As in any LSM
 * tree, that data is spread over *layers*: one per run (a sorted list of tables on disk), and one per buffer in memory.
 * A `Shape` supplies the operations for one type of row.
 */
import type { HistoryEntry } from '../api.ts';
import type { BlockKey, Table } from './machine/manifest.ts';
import type { Block } from './machine/pages.ts';
import { blockWeightMax, cutRows, type Shape } from './shapes.ts';
import type { RunCursor } from './run-cursor.ts';

/** A chunk of the rows of a layer. Later chunks of the layer have later times. */
export interface LayerChunk<Row> {
  readonly rows: readonly Row[];
  /** The layer has no other rows up to this time. `Infinity` for its last chunk. */
  readonly untilMs: number;
}

/** Returns the next chunk of a layer, or `undefined` at its end. */
export type Layer<Row> = () => Promise<LayerChunk<Row> | undefined> | LayerChunk<Row> | undefined;

/**
 * Returns the *rank*, which is the serial number of the flush, at which a device was last removed. It returns 0 if
 * there is no removal to apply.
 *
 * Removing a device does not change the tables on disk, so readers must skip its old data. Each table has the rank up
 * to which it has applied removals in `purged`. If a device was removed at a higher rank, its data in that table is
 * from before the removal.
 */
export type RemovalRankOf = (device: string) => number;

/** Returns the cursor's next block with this key, skipping blocks that were written before the device was removed. */
export async function findBlock(
  cursor: RunCursor,
  key: BlockKey,
  removalOf: RemovalRankOf,
): Promise<Block | undefined> {
  const rank = removalOf(key.device);
  for (let block = await cursor.find(key); block !== undefined; block = await cursor.find(key)) {
    if (rank <= (cursor.table?.purged ?? 0)) return block;
    cursor.advance();
  }
  return undefined;
}

/** Returns one layer for each cursor that has the key, oldest first. */
export async function findLayers<Row>(
  cursors: readonly RunCursor[],
  key: BlockKey,
  reading: {
    readonly removalOf: RemovalRankOf;
    readonly decode: (bytes: Uint8Array, table: Table) => readonly Row[] | Promise<readonly Row[]>;
  },
): Promise<Layer<Row>[]> {
  const layers: Layer<Row>[] = [];
  for (const cursor of cursors) {
    let block = await findBlock(cursor, key, reading.removalOf);
    if (block === undefined) continue;
    layers.push(async () => {
      if (block === undefined || cursor.table === undefined) return undefined;
      const [rows, untilMs] = [await reading.decode(block.bytes, cursor.table), block.lastMs];
      cursor.advance();
      block = await findBlock(cursor, key, reading.removalOf);
      return { rows, untilMs: block === undefined ? Infinity : untilMs };
    });
  }
  return layers;
}

/** Wraps in-memory rows as a layer. */
export function rowsToLayer<Row>(shape: Shape<Row>, all: readonly Row[]): Layer<Row> {
  const parts = [...cutRows(shape, all)];
  return () => {
    const rows = parts.shift();
    return rows && { rows, untilMs: parts.length === 0 ? Infinity : shape.times(rows).lastMs };
  };
}

/** Filters out the entries of devices that were removed after `table` was written. */
export function dropRemoved(
  entries: readonly HistoryEntry[],
  table: Table,
  removalOf: RemovalRankOf,
): readonly HistoryEntry[] {
  return entries.filter(({ device }) => removalOf(device) <= table.purged);
}

/**
 * Merges layers in time order, with one chunk of each in memory. Each round merges the rows up to the earliest time at
 * which a current chunk ends, and the next round replaces the chunks that are used up.
 */
export async function* mergeLayers<Row>(
  shape: Shape<Row>,
  layers: readonly Layer<Row>[],
  pause: () => Promise<void>,
): AsyncGenerator<readonly Row[], void> {
  const currentChunks: (LayerChunk<Row> | undefined)[] = [];
  for (let fromMs = -Infinity; fromMs < Infinity;) {
    let untilMs = Infinity;
    for (const [at, layer] of layers.entries()) {
      if (fromMs === -Infinity || (currentChunks[at]?.untilMs ?? Infinity) < fromMs) {
        currentChunks[at] = await layer();
        await pause();
      }
      untilMs = Math.min(untilMs, currentChunks[at]?.untilMs ?? Infinity);
    }
    const parts = sliceChunks(shape, currentChunks, fromMs, untilMs);
    const rows = parts.length > 1 ? shape.merge(parts) : parts[0];
    if (parts.length > 1) await pause();
    if (rows !== undefined) yield rows;
    fromMs = untilMs + 1;
  }
}

function sliceChunks<Row>(
  shape: Shape<Row>,
  currentChunks: readonly (LayerChunk<Row> | undefined)[],
  fromMs: number,
  untilMs: number,
): (readonly Row[])[] {
  const isWhole = fromMs === -Infinity && untilMs === Infinity;
  const parts = currentChunks.map((head) =>
    head === undefined || isWhole ? (head?.rows ?? []) : shape.slice(head.rows, fromMs, untilMs + 1),
  );
  return parts.filter((rows) => rows.length > 0);
}

/** Joins small chunks and splits large ones, so that each has a good size for a block. */
export async function* resizeChunks<Row>(
  shape: Shape<Row>,
  chunks: AsyncIterable<readonly Row[]>,
): AsyncGenerator<readonly Row[], void> {
  let buffered: (readonly Row[])[] = [];
  let weight = 0;
  const join = (): readonly Row[] => (buffered.length > 1 ? shape.merge(buffered) : (buffered[0] ?? []));
  for await (const rows of chunks) {
    buffered.push(rows);
    weight += shape.weigh(rows);
    if (weight < blockWeightMax / 2) continue;
    yield* cutRows(shape, join());
    [buffered, weight] = [[], 0];
  }
  yield* cutRows(shape, join());
}
