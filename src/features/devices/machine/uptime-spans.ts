/** A time in which devices could reach the cluster. */
export type Span = readonly [fromMs: number, toMs: number];

/** After an outage, every device gets at least this long to reconnect. */
export const returnMs = 30_000;
/** After a crash the last span ends at its last save, so an outage can seem to begin this much before a message that did arrive. */
const blurMs = 15_000;
/** The most that the times to reconnect add to a wait, and the most that queues of logins add. Both can recur for ever. */
const graceMsMax = 300_000;
/** Older outages are forgotten, and count against a device again. */
const spansMax = 100;

/** Knows when the cluster has listened to devices, and extends a wait by the outages between. All times are on one monotonic clock. */
export class UptimeSpans {
  /** Sorted, and without overlaps. */
  spans: readonly Span[] = [];
  /** The times in which logins have queued at each listening node. */
  #queues: readonly Span[] = [];
  readonly #startMs: number;

  /** `startMs` is when this node began to watch. */
  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  /** The result is the union, so the order in which nodes tell their spans does not matter. */
  add(spans: readonly Span[]): void {
    this.spans = merge([...this.spans, ...spans]);
  }

  /** Devices without a connection could not get one in this time. */
  addQueue(span: Span): void {
    this.#queues = merge([...this.#queues, span]);
  }

  /**
   * When a wait ends that would last from `sinceMs` to `dueMs` without outages. During an outage the result grows with `nowMs`. Queues count
   * only for a device that `needsLogin`, or whose connection an outage has ended.
   */
  findEndMs(sinceMs: number, dueMs: number, nowMs: number, needsLogin = false): number {
    const endMs = this.#addOutages(sinceMs, dueMs, nowMs);
    if (!needsLogin && endMs === dueMs) return endMs;
    let queuedMs = 0;
    for (const [fromMs, toMs] of this.#queues) {
      if (fromMs >= endMs + queuedMs) break;
      queuedMs = Math.min(graceMsMax, queuedMs + Math.max(0, toMs - Math.max(fromMs, sinceMs)));
    }
    // The added time can reach into a later outage.
    return Math.max(endMs + queuedMs, this.#addOutages(sinceMs, dueMs + queuedMs, nowMs));
  }

  #addOutages(sinceMs: number, dueMs: number, nowMs: number): number {
    const { spans } = this;
    const firstMs = spans[0]?.[0] ?? nowMs;
    // The length of the outage before the first span is unknown, as after an upgrade.
    let endMs = sinceMs < Math.min(firstMs, this.#startMs) ? Math.max(dueMs, firstMs + returnMs) : dueMs;
    let latestMs = endMs + graceMsMax;
    for (const [index, [, downMs]] of spans.entries()) {
      if (downMs >= endMs) break;
      const upMs = spans[index + 1]?.[0] ?? nowMs;
      const lostMs = upMs - Math.max(downMs, sinceMs);
      // A device that was heard during an outage has another way in, such as an edge.
      if (lostMs <= 0 || sinceMs > downMs + blurMs) continue;
      latestMs += lostMs;
      endMs = Math.min(latestMs, Math.max(endMs + lostMs, upMs + returnMs));
    }
    return endMs;
  }
}

function merge(spans: readonly Span[]): readonly Span[] {
  const merged: [number, number][] = [];
  for (const [fromMs, toMs] of spans.toSorted((one, other) => one[0] - other[0])) {
    const last = merged.at(-1);
    if (last === undefined || fromMs > last[1]) merged.push([fromMs, toMs]);
    else last[1] = Math.max(last[1], toMs);
  }
  return merged.slice(-spansMax);
}
