import { countSteps, finishWithPauses } from '../../../base/time/slices.js';
import type { Column } from '../blocks/columns.js';
import { columnsPerSlice, decodeHours, encodeHours, mergeHours, shortenHours } from '../blocks/hour-block.js';
import { hourMs } from '../machine/periods.js';
import type { Summary } from '../machine/summary.js';
import { blockBytesMax } from './machine/pages.js';

/** Blocks are joined in groups, so that a day with many pieces takes little memory. */
const heldMax = 16;

/**
 * Makes the hourly summaries of one device and day from pieces of readings. `base` is a block whose readings are gone. A reading
 * within the times that a summary of it covers may be a repetition, and is refused. So adding the same readings again changes nothing.
 */
export class HourBuilder {
  readonly #base: Uint8Array | undefined;
  readonly #pause: () => Promise<void>;
  /** The hours of the base, for the properties of the present piece. */
  readonly #known = new Map<string, ReadonlyMap<number, Summary>>();
  #blocks: Uint8Array[] = [];
  #refused = 0;

  constructor(base: Uint8Array | undefined, pause: () => Promise<void>) {
    this.#base = base;
    this.#pause = pause;
    if (base !== undefined) this.#blocks.push(base);
  }

  get refused(): number {
    return this.#refused;
  }

  /** True if the summaries are too large to be stored. It ignores further pieces then. A builder with a base is never full. */
  get isFull(): boolean {
    return (this.#blocks[0]?.length ?? 0) > blockBytesMax;
  }

  /** Pieces come in the order of time. */
  async add(columns: readonly Column[]): Promise<void> {
    await this.#pause();
    if (this.#base === undefined) return this.#hold(columns);
    await this.#readKnown(this.#base, new Set(columns.map(({ property }) => property)));
    // Two blocks, so that no new summary spans an old one.
    const before = columns.map((column) =>
      this.#select(column, (timeMs, known) => timeMs < (known?.firstMs ?? -Infinity)),
    );
    const after = columns.map((column) =>
      this.#select(column, (timeMs, known) => timeMs > (known?.lastMs ?? -Infinity)),
    );
    this.#refused += countReadings(columns) - countReadings(before) - countReadings(after);
    for (const part of [before, after]) await this.#hold(part.filter(({ timesMs }) => timesMs.length > 0));
  }

  /** `undefined` without any reading. */
  async finish(shortens = false): Promise<Uint8Array | undefined> {
    const block = this.#blocks.length > 1 ? await this.#merge() : this.#blocks[0];
    return block !== undefined && shortens ? finishWithPauses(shortenHours(block), this.#pause) : block;
  }

  #merge(): Promise<Uint8Array> {
    return finishWithPauses(mergeHours(this.#blocks), this.#pause);
  }

  async #hold(columns: readonly Column[]): Promise<void> {
    // The writer gives up such a block, and reports that.
    if (columns.length === 0 || this.isFull) return;
    this.#blocks.push(await finishWithPauses(encodeHours(columns), this.#pause));
    // Joined with the base now, a summary could span the readings of the next piece.
    if (this.#blocks.length >= heldMax && this.#base === undefined) this.#blocks = [await this.#merge()];
  }

  async #readKnown(base: Uint8Array, properties: ReadonlySet<string>): Promise<void> {
    const isFull = countSteps(columnsPerSlice);
    this.#known.clear();
    for (const { property, summaries } of decodeHours(base, undefined, ['count'])) {
      if (isFull()) await this.#pause();
      if (!properties.has(property)) continue;
      this.#known.set(property, new Map(summaries.map((summary) => [hourOf(summary.firstMs), summary])));
    }
  }

  #select({ property, timesMs, values }: Column, isWanted: (timeMs: number, known?: Summary) => boolean): Column {
    const hours = this.#known.get(property);
    const wanted = timesMs.map((timeMs) => isWanted(timeMs, hours?.get(hourOf(timeMs))));
    return { property, timesMs: timesMs.filter((_, at) => wanted[at]), values: values.filter((_, at) => wanted[at]) };
  }
}

function hourOf(timeMs: number): number {
  return Math.floor(timeMs / hourMs);
}

function countReadings(columns: readonly Column[]): number {
  return columns.reduce((sum, { timesMs }) => sum + timesMs.length, 0);
}
