/** A time in which devices could reach the cluster. */
export type Span = readonly [fromMs: number, toMs: number];

/** After an outage, every device gets at least this long to reconnect. */
export const returnMs = 30_000;
/** After a crash the last span ends at its last save, so an outage can seem to begin this much before a message that did arrive. */
const blurMs = 15_000;
/** Older outages are forgotten, and count against a device again. */
const spansMax = 100;

/** Knows when the cluster has listened to devices, and extends a wait by the outages between. All times are on one monotonic clock. */
export class UptimeSpans {
  /** Sorted, and without overlaps. */
  spans: readonly Span[] = [];
  readonly #startMs: number;

  /** `startMs` is when this node began to watch. */
  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  /** The result is the union, so the order in which nodes tell their spans does not matter. */
  add(spans: readonly Span[]): void {
    const merged: [number, number][] = [];
    for (const [fromMs, toMs] of [...this.spans, ...spans].toSorted((one, other) => one[0] - other[0])) {
      const last = merged.at(-1);
      if (last === undefined || fromMs > last[1]) merged.push([fromMs, toMs]);
      else last[1] = Math.max(last[1], toMs);
    }
    this.spans = merged.slice(-spansMax);
  }

  /** When a wait ends that would last from `sinceMs` to `dueMs` without outages. During an outage the result grows with `nowMs`. */
  findEndMs(sinceMs: number, dueMs: number, nowMs: number): number {
    const { spans } = this;
    const firstMs = spans[0]?.[0] ?? nowMs;
    // The length of the outage before the first span is unknown, as after an upgrade.
    let endMs = sinceMs < Math.min(firstMs, this.#startMs) ? Math.max(dueMs, firstMs + returnMs) : dueMs;
    for (const [index, [, downMs]] of spans.entries()) {
      if (downMs >= endMs) break;
      const upMs = spans[index + 1]?.[0] ?? nowMs;
      const lostMs = upMs - Math.max(downMs, sinceMs);
      // A device that was heard during an outage has another way in, such as an edge.
      if (lostMs > 0 && sinceMs <= downMs + blurMs) endMs = Math.max(endMs + lostMs, upMs + returnMs);
    }
    return endMs;
  }
}
