import { reconnectGraceMs } from '../api/machine/reconnect-grace.ts';

/** An interval in which devices could reach the cluster. */
export type Span = readonly [fromMs: number, toMs: number];

/**
 * Uptime is saved periodically, so after a crash the last span ends at its last save, although the cluster ran a little
 * longer. A message that arrived up to this long after the recorded start of an outage still counts as before it.
 */
const outageStartToleranceMs = 15_000;
/**
 * A timeout is always extended by the full length of an outage. This limits the two further extensions, each on its
 * own: the time to reconnect after outages, and the time in which logins were backlogged. Without a limit, recurring
 * outages or backlogs would keep a dead device online forever.
 */
const extensionMsMax = 300_000;
/** Max stored spans. Older outages are forgotten, and no longer extend timeouts. */
const spansMax = 100;
/** A shorter span is too short for a device to have connected. */
const usedSpanMsMin = 1000;

/**
 * Keeps an outage of the cluster from being blamed on devices. It records when the cluster was listening to devices,
 * and does not count the gaps against a device's timeout.
 *
 * For example, a device goes offline after 10 minutes without a message. If the cluster is down for 4 of those minutes,
 * the timeout ends after 14. All times are on one monotonic clock.
 */
export class UptimeSpans {
  /** The known uptime, sorted and without overlaps. */
  spans: readonly Span[] = [];
  /** The intervals in which every listening node had a backlog of logins, so that devices could not connect. */
  #loginBacklogSpans: readonly Span[] = [];
  readonly #startMs: number;

  /** `startMs` is when this node began to record uptime. */
  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  /**
   * Merges spans into the known ones. The result is their union, so the order in which nodes report their spans does
   * not matter.
   */
  add(spans: readonly Span[]): void {
    this.spans = merge([...this.spans, ...spans]);
  }

  /** Records an interval in which logins were queued, so that disconnected devices could not connect. */
  addLoginBacklog(span: Span): void {
    this.#loginBacklogSpans = merge([...this.#loginBacklogSpans, span]);
  }

  /**
   * Returns the end of a timeout that would run from `sinceMs` to `dueMs` without outages. During an outage the result
   * grows with `nowMs`.
   *
   * A backlog of logins delays only a device that has to log in. It therefore extends the timeout in two cases: the
   * caller knows that the device must log in (`needsLogin`), or there was an outage, after which devices must
   * reconnect.
   */
  findEndMs(sinceMs: number, dueMs: number, nowMs: number, needsLogin = false): number {
    const endMs = this.#addOutages(sinceMs, dueMs, nowMs);
    if (!needsLogin && endMs === dueMs) return endMs;
    let queuedMs = 0;
    for (const [fromMs, toMs] of this.#loginBacklogSpans) {
      if (fromMs >= endMs + queuedMs) break;
      queuedMs = Math.min(extensionMsMax, queuedMs + Math.max(0, toMs - Math.max(fromMs, sinceMs)));
    }
    // The added time can reach into a later outage.
    return Math.max(endMs + queuedMs, this.#addOutages(sinceMs, dueMs + queuedMs, nowMs));
  }

  /** Returns when the time to reconnect ends after the last outage that was over at `atMs`, or else `-Infinity`. */
  findGraceEndMs(atMs: number): number {
    // A new node counts as up for a moment before it opens its broker. That gap is no outage, since it had no clients.
    const firstUsed = this.spans.findIndex(([fromMs, toMs]) => toMs - fromMs >= usedSpanMsMin);
    const afterOutages = firstUsed < 0 ? [] : this.spans.slice(firstUsed + 1);
    return (afterOutages.findLast(([fromMs]) => fromMs <= atMs)?.[0] ?? -Infinity) + reconnectGraceMs;
  }

  /** Extends `dueMs` by the outages since `sinceMs`. An outage is the gap between one span and the next, or now. */
  #addOutages(sinceMs: number, dueMs: number, nowMs: number): number {
    const { spans } = this;
    const firstMs = spans[0]?.[0] ?? nowMs;
    // The timeout began before any recorded uptime, as after an upgrade. The length of that outage is unknown, so only
    // grant the reconnect period after it.
    let endMs = sinceMs < Math.min(firstMs, this.#startMs) ? Math.max(dueMs, firstMs + reconnectGraceMs) : dueMs;
    let endMsMax = endMs + extensionMsMax;
    for (const [index, [, outageStartMs]] of spans.entries()) {
      if (outageStartMs >= endMs) break;
      const outageEndMs = spans[index + 1]?.[0] ?? nowMs;
      const lostMs = outageEndMs - Math.max(outageStartMs, sinceMs);
      // Skip an outage that ended before the timeout began. Also skip one during which the timeout began: the device
      // then got a message through in spite of the outage, for example through an edge node, and was not affected.
      if (lostMs <= 0 || sinceMs > outageStartMs + outageStartToleranceMs) continue;
      endMsMax += lostMs;
      endMs = Math.min(endMsMax, Math.max(endMs + lostMs, outageEndMs + reconnectGraceMs));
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
