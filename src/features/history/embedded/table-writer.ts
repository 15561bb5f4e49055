import { must } from '../../../base/assert.ts';
import { type BlockKey, type HistoryGap, type Shelf, type Table, type TableLabel } from './machine/manifest.ts';
import { type Block, blockBytesMax, blocksToPage, type PageRef, refsToIndex } from './machine/pages.ts';
import { endsTable } from './machine/plan-job.ts';
import type { Shape } from './shapes.ts';
import type { StoreSizes } from './store-sizes.ts';

/** Dependencies through which flushes and jobs write pages. */
export interface WriterParts {
  readonly sizes: StoreSizes;
  /** The current day, counted since the Unix epoch. */
  readonly today: number;
  /** Called before pages of this total size are appended. Rejects if there is no space for them. */
  readonly takeHeadroom?: (bytes: number) => Promise<void>;
  readonly append: (shelf: Shelf, bytes: Uint8Array) => Promise<number>;
  /** Returns the total bytes appended to the shelf so far. */
  readonly offsetOf: (shelf: Shelf) => number;
  readonly onLost: (gap: HistoryGap, reason: string) => void;
}

/** Does a dry run of `write`, with an `append` that stores nothing, and returns the bytes that it would write. */
export async function measureWrites(
  write: (parts: Pick<WriterParts, 'append' | 'onLost'>) => Promise<unknown>,
): Promise<number> {
  let [records, totalBytes] = [0, 0];
  const append = (_shelf: Shelf, bytes: Uint8Array): Promise<number> => {
    totalBytes += bytes.length;
    return Promise.resolve((records += 1));
  };
  // Losses are ignored here, because the real run reports them.
  await write({ append, onLost: () => undefined });
  return totalBytes;
}

/** Bytes of pages that are appended together, so that they share one wait for the disk and the replicas. */
const appendGroupBytes = 512 * 1024;

/**
 * Writes the output of a flush or a compaction job of an embedded history. It packs *blocks* (encoded data of one day
 * and device), which must arrive in key order, into *pages*. Each page is appended as one record to a *shelf*, which is
 * one of the history's streams. A *table* is a series of pages followed by their index. The tables take effect only
 * when a commit lists them.
 */
export class TableWriter {
  readonly #parts: WriterParts;
  readonly #label: TableLabel;
  readonly #tables: Table[] = [];
  /** The blocks of the page that is being filled. */
  #blocks: Block[] = [];
  #pageBytes = 0;
  /** Finished pages that are not yet appended. */
  #unstoredPages: { readonly ref: Omit<PageRef, 'sequence'>; readonly bytes: Uint8Array }[] = [];
  #unstoredBytes = 0;
  /** Index entries for the appended pages of the current table. */
  #refs: PageRef[] = [];
  #tableBytes = 0;
  /** Total bytes that had been appended to the shelf before the current table. */
  #offset = 0;
  /** Day of the last block. All blocks of a page have the same day. */
  #day: number | undefined;

  constructor(parts: WriterParts, label: TableLabel) {
    this.#parts = parts;
    this.#label = label;
  }

  /**
   * Encodes rows as one block. Rows with one timestamp cannot be split, so those beyond `sameTimeRowsMax` are reported
   * as lost.
   */
  async addRows<Row>(key: BlockKey, shape: Shape<Row>, rows: readonly Row[]): Promise<void> {
    const { firstMs, lastMs } = shape.times(rows);
    const storable = firstMs === lastMs ? rows.slice(0, shape.sameTimeRowsMax) : rows;
    if (storable.length < rows.length) {
      const reason = `${key.device} has more than ${shape.sameTimeRowsMax} ${this.#label.space} in one millisecond`;
      this.#parts.onLost({ fromMs: firstMs, toMs: lastMs + 1, reason: 'lost' }, reason);
    }
    await this.add({ day: key.day, device: key.device, firstMs, lastMs, bytes: shape.encode(storable) });
  }

  async add(block: Block): Promise<void> {
    const { sizes, today, onLost } = this.#parts;
    if (block.bytes.length > blockBytesMax) {
      const reason = `the ${this.#label.space} of ${block.device || 'all devices'} at one time take more than 15 MiB`;
      onLost({ fromMs: block.firstMs, toMs: block.lastMs + 1, reason: 'lost' }, reason);
      return;
    }
    const day = this.#day ?? block.day;
    if (day !== block.day || this.#pageBytes >= sizes.pageBytes) {
      this.#endPage();
      const isFull = this.#refs.length + this.#unstoredPages.length >= sizes.tablePages;
      if (isFull || (day !== block.day && endsTable({ day, bytes: this.#tableBytes }, block.day, today))) {
        await this.#endTable();
      } else if (this.#unstoredBytes >= appendGroupBytes) await this.#appendPages();
    }
    this.#day = block.day;
    this.#blocks.push(block);
    this.#pageBytes += block.bytes.length + block.device.length + 8;
  }

  async finish(): Promise<readonly Table[]> {
    this.#endPage();
    await this.#endTable();
    return this.#tables;
  }

  #endPage(): void {
    const [first, last] = [this.#blocks[0], this.#blocks.at(-1)];
    if (first === undefined || last === undefined) return;
    const bytes = blocksToPage(this.#blocks);
    const firstMs = this.#blocks.reduce((min, block) => Math.min(min, block.firstMs), Infinity);
    const lastMs = this.#blocks.reduce((max, block) => Math.max(max, block.lastMs), -Infinity);
    const ref = {
      day: first.day,
      firstDevice: first.device,
      device: last.device,
      firstMs,
      lastMs,
      bytes: bytes.length,
    };
    this.#unstoredPages.push({ ref, bytes });
    this.#unstoredBytes += bytes.length;
    this.#tableBytes += bytes.length;
    [this.#blocks, this.#pageBytes] = [[], 0];
  }

  async #appendPages(): Promise<void> {
    const { takeHeadroom, append, offsetOf } = this.#parts;
    const { shelf } = this.#label;
    await takeHeadroom?.(this.#unstoredBytes);
    if (this.#refs.length === 0) this.#offset = offsetOf(shelf);
    const stored = this.#unstoredPages.map(async ({ ref, bytes }) => ({
      ...ref,
      sequence: await append(shelf, bytes),
    }));
    [this.#unstoredPages, this.#unstoredBytes] = [[], 0];
    this.#refs.push(...(await Promise.all(stored)));
  }

  async #endTable(): Promise<void> {
    await this.#appendPages();
    const [refs, first] = [this.#refs, this.#refs[0]];
    if (first === undefined) return;
    const { day, device } = must(refs.at(-1), 'a last page');
    this.#tables.push({
      ...this.#label,
      first: { day: first.day, device: first.firstDevice },
      last: { day, device },
      start: Math.min(...refs.map(({ sequence }) => sequence)),
      index: await this.#parts.append(this.#label.shelf, refsToIndex(refs)),
      bytes: this.#tableBytes,
      offset: this.#offset,
    });
    [this.#refs, this.#tableBytes] = [[], 0];
  }
}
