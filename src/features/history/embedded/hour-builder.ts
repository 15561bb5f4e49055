import { countSteps, finishWithPauses } from '../../../base/time/slices.ts';
import type { Column } from '../blocks/columns.ts';
import { columnsPerSlice, decodeHours, encodeHours, mergeHours, shortenHours } from '../blocks/hour-block.ts';
import { hourMs } from '../machine/periods.ts';
import type { Summary } from '../machine/summary.ts';
import { blockBytesMax } from './machine/pages.ts';

/** Number of blocks after which they are merged, so that a day with many chunks takes little memory. */
const unmergedBlocksMax = 16;

/**
 * Builds the hourly summaries (count, minimum, sum and so on, for each property and hour) of one device and day from
 * chunks of readings. The result is one encoded block. Compaction stores it, and queries use it to add late readings to
 * stored summaries.
 *
 * `base` is an existing block of summaries whose raw readings were deleted. A reading within the time span of one of
 * those summaries may be a duplicate, and is rejected. Adding the same readings again therefore changes nothing.
 */
export class HourBuilder {
  readonly #base: Uint8Array | undefined;
  readonly #pause: () => Promise<void>;
  /** The summaries of `#base` by property and hour, for the properties of the current chunk. */
  readonly #baseSummaries = new Map<string, ReadonlyMap<number, Summary>>();
  #blocks: Uint8Array[] = [];
  #refused = 0;

  constructor(base: Uint8Array | undefined, pause: () => Promise<void>) {
    this.#base = base;
    this.#pause = pause;
    if (base !== undefined) this.#blocks.push(base);
  }

  /** Number of readings that were rejected as possible duplicates. */
  get refused(): number {
    return this.#refused;
  }

  /**
   * True if the summaries are too large to be stored, in which case further chunks are ignored. A builder with a base
   * is never full.
   */
  get isFull(): boolean {
    return (this.#blocks[0]?.length ?? 0) > blockBytesMax;
  }

  /** Adds a chunk. Chunks must be added in time order. */
  async add(columns: readonly Column[]): Promise<void> {
    await this.#pause();
    if (this.#base === undefined) {
      await this.#addBlock(columns);
      return;
    }
    await this.#readBaseSummaries(this.#base, new Set(columns.map(({ property }) => property)));
    // Readings before and after an existing summary go into separate blocks, so that no new summary spans an old one.
    const before = columns.map((column) =>
      this.#select(column, (timeMs, baseSummary) => timeMs < (baseSummary?.firstMs ?? -Infinity)),
    );
    const after = columns.map((column) =>
      this.#select(column, (timeMs, baseSummary) => timeMs > (baseSummary?.lastMs ?? -Infinity)),
    );
    this.#refused += countReadings(columns) - countReadings(before) - countReadings(after);
    for (const part of [before, after]) await this.#addBlock(part.filter(({ timesMs }) => timesMs.length > 0));
  }

  /** Resolves with the block, or `undefined` if there are no readings. */
  async finish(): Promise<Uint8Array | undefined> {
    return this.#blocks.length > 1 ? this.#merge() : this.#blocks[0];
  }

  /** Like `finish`, but takes the time to choose the smallest encoding. */
  async finishForStorage(): Promise<Uint8Array | undefined> {
    const block = await this.finish();
    return block && finishWithPauses(shortenHours(block), this.#pause);
  }

  #merge(): Promise<Uint8Array> {
    return finishWithPauses(mergeHours(this.#blocks), this.#pause);
  }

  async #addBlock(columns: readonly Column[]): Promise<void> {
    // Once the block is too large, adding to it is pointless: `TableWriter` drops it and reports the loss.
    if (columns.length === 0 || this.isFull) return;
    this.#blocks.push(await finishWithPauses(encodeHours(columns), this.#pause));
    // With a base, merging waits until `finish`. A summary merged now could span the readings of the next chunk.
    if (this.#blocks.length >= unmergedBlocksMax && this.#base === undefined) this.#blocks = [await this.#merge()];
  }

  async #readBaseSummaries(base: Uint8Array, properties: ReadonlySet<string>): Promise<void> {
    const isSliceFull = countSteps(columnsPerSlice);
    this.#baseSummaries.clear();
    for (const { property, summaries } of decodeHours(base, undefined, ['count'])) {
      if (isSliceFull()) await this.#pause();
      if (!properties.has(property)) continue;
      this.#baseSummaries.set(property, new Map(summaries.map((summary) => [hourOf(summary.firstMs), summary])));
    }
  }

  #select(
    { property, timesMs, values }: Column,
    shouldKeep: (timeMs: number, baseSummary?: Summary) => boolean,
  ): Column {
    const hours = this.#baseSummaries.get(property);
    const selected = timesMs.map((timeMs) => shouldKeep(timeMs, hours?.get(hourOf(timeMs))));
    return {
      property,
      timesMs: timesMs.filter((_, at) => selected[at]),
      values: values.filter((_, at) => selected[at]),
    };
  }
}

function hourOf(timeMs: number): number {
  return Math.floor(timeMs / hourMs);
}

function countReadings(columns: readonly Column[]): number {
  return columns.reduce((sum, { timesMs }) => sum + timesMs.length, 0);
}
