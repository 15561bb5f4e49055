import type { WorkItem } from './work-list.js';

/** Events that wait for their next delivery, the earliest first. An event that stopped resting meanwhile is skipped. */
export class RestHeap {
  readonly #items: { readonly item: WorkItem; readonly dueMs: number }[] = [];

  add(item: WorkItem): void {
    const entry = { item, dueMs: item.dueMs };
    let at = this.#items.length;
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = this.#items[above];
      if (parent === undefined || parent.dueMs <= entry.dueMs) break;
      this.#items[at] = parent;
      at = above;
    }
    this.#items[at] = entry;
  }

  /** The earliest time; infinite when nothing rests. */
  get nextMs(): number {
    this.#dropStale();
    return this.#items[0]?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  /** Removes and returns an event whose time has come. */
  take(now: number): WorkItem | undefined {
    this.#dropStale();
    const top = this.#items[0];
    if (top === undefined || top.dueMs > now) return undefined;
    this.#removeTop();
    return top.item;
  }

  #dropStale(): void {
    for (let top = this.#items[0]; top !== undefined; top = this.#items[0]) {
      if (top.item.state === 'resting' && top.item.dueMs === top.dueMs) return;
      this.#removeTop();
    }
  }

  #removeTop(): void {
    const last = this.#items.pop();
    if (last === undefined || this.#items.length === 0) return;
    let at = 0;
    for (;;) {
      const left = 2 * at + 1;
      const right = left + 1;
      const leftEntry = this.#items[left];
      const rightEntry = this.#items[right];
      if (leftEntry === undefined) break;
      const isRight = rightEntry !== undefined && rightEntry.dueMs < leftEntry.dueMs;
      const child = isRight ? rightEntry : leftEntry;
      if (child.dueMs >= last.dueMs) break;
      this.#items[at] = child;
      at = isRight ? right : left;
    }
    this.#items[at] = last;
  }
}
