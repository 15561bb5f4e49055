import { type BlockKey, compareKeys, type Table } from './machine/manifest.ts';
import { type Block, findFirst, findKey, type PageRef } from './machine/pages.ts';
import type { PageStore } from './page-store.ts';

/** The part of a run that a reader needs. Pages outside it are not read. */
export interface RunRange {
  readonly last: BlockKey;
  readonly fromMs: number;
  readonly toMs: number;
  /** Whether the reader will certainly need a page. Consecutive such pages are read together. */
  readonly needs?: (ref: PageRef) => boolean;
}

/** The range that covers a whole run. */
export const wholeRun: RunRange = { last: { day: Infinity, device: '' }, fromMs: -Infinity, toMs: Infinity };

/**
 * A forward-only cursor over the stored data of an embedded history. It reads a *run*, which is a list of tables in key
 * order. A table has *pages* and an index of them, and a page has *blocks*, each with encoded data of one key: a day
 * and a device. The cursor holds one index and one page at a time.
 */
export class RunCursor {
  readonly #pages: PageStore;
  readonly #tables: readonly Table[];
  readonly #range: RunRange;
  #tableIndex = 0;
  /** The index of the current table, once loaded. */
  #pageRefs: readonly PageRef[] | undefined;
  #pageIndex = 0;
  /** The blocks of the current page, once loaded. */
  #blocks: readonly Block[] | undefined;
  #blockIndex = 0;

  constructor(pages: PageStore, tables: readonly Table[], range: RunRange) {
    this.#pages = pages;
    this.#tables = tables;
    this.#range = range;
  }

  /** The table of the current block. */
  get table(): Table | undefined {
    return this.#tables[this.#tableIndex];
  }

  /**
   * Moves to the next block with this key, without reading pages that cannot have one. Keys must not decrease from call
   * to call.
   */
  find(key: BlockKey): Promise<Block | undefined> {
    return this.#move(key, true);
  }

  /** Moves to the next block whose key is not before `key`. */
  peek(key: BlockKey): Promise<Block | undefined> {
    return this.#move(key, false);
  }

  /** Steps past the current block. */
  advance(): void {
    this.#blockIndex += 1;
  }

  async #move(key: BlockKey, isExact: boolean): Promise<Block | undefined> {
    const isBeyond = (other: BlockKey): boolean => isExact && compareKeys(other, key) > 0;
    for (;;) {
      const block = this.#findInPage(key);
      if (block !== undefined) return isBeyond(block) ? undefined : block;
      const table = this.#findTable(key);
      if (table === undefined || isBeyond(table.first)) return undefined;
      const refs = (this.#pageRefs ??= await this.#pages.index(table));
      this.#pageIndex = Math.max(this.#pageIndex, findKey(refs, key));
      const ref = refs[this.#pageIndex];
      if (ref === undefined) this.#enterTable(this.#tableIndex + 1);
      else if (isBeyond({ day: ref.day, device: ref.firstDevice })) return undefined;
      else if (this.#isInRange(ref)) {
        const last = (this.#findLast(refs) ?? ref).sequence;
        this.#blocks = await this.#pages.page(table, ref, { last, needed: this.#listNeeded(refs) });
        this.#blockIndex = findKey(this.#blocks, key);
      } else this.#pageIndex += 1;
    }
  }

  /** Returns the last page of the range. The range's last key may span several pages. */
  #findLast(refs: readonly PageRef[]): PageRef | undefined {
    const { last } = this.#range;
    return refs[findFirst(refs, ({ day, firstDevice }) => compareKeys({ day, device: firstDevice }, last) > 0) - 1];
  }

  *#listNeeded(refs: readonly PageRef[]): Generator<PageRef, void> {
    for (let at = this.#pageIndex, ref = refs[at]; ref !== undefined; ref = refs[(at += 1)]) {
      if (this.#range.needs?.(ref) !== true) return;
      yield ref;
    }
  }

  #isInRange({ firstMs, lastMs }: Block | PageRef): boolean {
    return lastMs >= this.#range.fromMs && firstMs < this.#range.toMs;
  }

  #findInPage(key: BlockKey): Block | undefined {
    if (this.#blocks === undefined) return undefined;
    for (
      let block = this.#blocks[this.#blockIndex];
      block !== undefined;
      block = this.#blocks[(this.#blockIndex += 1)]
    ) {
      if (compareKeys(block, key) >= 0 && this.#isInRange(block)) return block;
    }
    this.#blocks = undefined;
    this.#pageIndex += 1;
    return undefined;
  }

  #findTable(key: BlockKey): Table | undefined {
    const at = findFirst(this.#tables, ({ last }) => compareKeys(last, key) >= 0);
    if (at > this.#tableIndex) this.#enterTable(at);
    return this.table;
  }

  #enterTable(at: number): void {
    this.#tableIndex = at;
    this.#pageRefs = undefined;
    this.#pageIndex = 0;
  }
}
