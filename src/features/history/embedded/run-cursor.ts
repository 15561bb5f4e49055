import { type BlockKey, compareKeys, type Table } from './machine/manifest.js';
import { type Block, findFirst, findKey, type PageRef } from './machine/pages.js';
import type { PageStore } from './page-store.js';

/** What a reader wants of a run. Pages that have none of it are not read. */
export interface RunRange {
  readonly last: BlockKey;
  readonly fromMs: number;
  readonly toMs: number;
  /** Says which pages the reader will surely need. Those that follow each other are read together. */
  readonly needs?: (ref: PageRef) => boolean;
}

/** All of a run. */
export const wholeRun: RunRange = { last: { day: Infinity, device: '' }, fromMs: -Infinity, toMs: Infinity };

/** Walks forward through the blocks of a run. It holds one index and one page. */
export class RunCursor {
  readonly #pages: PageStore;
  readonly #tables: readonly Table[];
  readonly #range: RunRange;
  #tableAt = 0;
  #refs: readonly PageRef[] | undefined;
  #refAt = 0;
  #blocks: readonly Block[] | undefined;
  #blockAt = 0;

  constructor(pages: PageStore, tables: readonly Table[], range: RunRange) {
    this.#pages = pages;
    this.#tables = tables;
    this.#range = range;
  }

  /** The table of the block that was found last. */
  get table(): Table | undefined {
    return this.#tables[this.#tableAt];
  }

  /** The next block with this key. It reads no page that cannot have one. Keys must not fall from call to call. */
  find(key: BlockKey): Promise<Block | undefined> {
    return this.#move(key, true);
  }

  /** The next block that is not before this key. */
  peek(key: BlockKey): Promise<Block | undefined> {
    return this.#move(key, false);
  }

  /** Leaves the block that was found last. */
  pass(): void {
    this.#blockAt += 1;
  }

  async #move(key: BlockKey, isExact: boolean): Promise<Block | undefined> {
    const isBeyond = (other: BlockKey): boolean => isExact && compareKeys(other, key) > 0;
    for (;;) {
      const block = this.#findInPage(key);
      if (block !== undefined) return isBeyond(block) ? undefined : block;
      const table = this.#findTable(key);
      if (table === undefined || isBeyond(table.first)) return undefined;
      const refs = (this.#refs ??= await this.#pages.index(table));
      this.#refAt = Math.max(this.#refAt, findKey(refs, key));
      const ref = refs[this.#refAt];
      if (ref === undefined) this.#enterTable(this.#tableAt + 1);
      else if (isBeyond({ day: ref.day, device: ref.firstDevice })) return undefined;
      else if (this.#isInRange(ref)) {
        const last = (this.#findLast(refs) ?? ref).sequence;
        this.#blocks = await this.#pages.page(table, ref, { last, needed: this.#listNeeded(refs) });
        this.#blockAt = findKey(this.#blocks, key);
      } else this.#refAt += 1;
    }
  }

  /** The last key of the range may have several pages. */
  #findLast(refs: readonly PageRef[]): PageRef | undefined {
    const { last } = this.#range;
    return refs[findFirst(refs, ({ day, firstDevice }) => compareKeys({ day, device: firstDevice }, last) > 0) - 1];
  }

  *#listNeeded(refs: readonly PageRef[]): Generator<PageRef, void> {
    for (let at = this.#refAt, ref = refs[at]; ref !== undefined; ref = refs[(at += 1)]) {
      if (this.#range.needs?.(ref) !== true) return;
      yield ref;
    }
  }

  #isInRange({ firstMs, lastMs }: Block | PageRef): boolean {
    return lastMs >= this.#range.fromMs && firstMs < this.#range.toMs;
  }

  #findInPage(key: BlockKey): Block | undefined {
    if (this.#blocks === undefined) return undefined;
    for (let block = this.#blocks[this.#blockAt]; block !== undefined; block = this.#blocks[(this.#blockAt += 1)]) {
      if (compareKeys(block, key) >= 0 && this.#isInRange(block)) return block;
    }
    this.#blocks = undefined;
    this.#refAt += 1;
    return undefined;
  }

  #findTable(key: BlockKey): Table | undefined {
    const at = findFirst(this.#tables, ({ last }) => compareKeys(last, key) >= 0);
    if (at > this.#tableAt) this.#enterTable(at);
    return this.table;
  }

  #enterTable(at: number): void {
    this.#tableAt = at;
    this.#refs = undefined;
    this.#refAt = 0;
  }
}
