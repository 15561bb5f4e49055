import type { Counter, Metrics } from '../../io/metrics/api.ts';
import type { RsocketCounters } from './machine/stream.ts';
import { declareCounter } from '../../io/metrics/declared-metric.ts';

/** The metrics of links. */
const linkMetrics = {
  /**
   * `up`, `down`, `dialed`, `dial-failed`, `accepted`, `refused-full`, `refused-hello`, `refused-stock`,
   * `hello-timeout`, `duplicate`, `callback-failed`, `relayed` (a link of this node), `relay-opened`, `relay-refused`
   * (for others), `exchange`, `exchange-failed`.
   */
  events: declareCounter<'event'>('scalebus_link_events_total', 'Connection events, by event'),
  relayedBytes: declareCounter(
    'scalebus_link_relayed_bytes_total',
    'Bytes relayed between two members that cannot reach each other',
  ),
  /** `malformed`, `late`, `ignored`, `unknown`, `refused`, `overCredit`, `oversize`, `callbackFailures`. */
  droppedFrames: declareCounter<'cause'>('scalebus_link_dropped_frames_total', 'Frames without effect, by cause'),
};

/**
 * Records the metrics of links, the RSocket connections of a node. Each connection's protocol engine counts its dropped
 * frames itself; `collect` adds their growth to the metrics once in each keep-alive period.
 */
export class LinkMetrics {
  readonly #metrics: Metrics;
  readonly #events = new Map<string, Counter>();
  readonly #drops = new Map<string, Counter>();
  readonly #lastCounts = new WeakMap<RsocketCounters, RsocketCounters>();
  #relayedBytes: Counter | undefined;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
  }

  /** Counts one event of a connection. */
  count(event: LinkCount): void {
    let counter = this.#events.get(event);
    if (counter === undefined) {
      counter = linkMetrics.events.in(this.#metrics, { event });
      this.#events.set(event, counter);
    }
    counter.add();
  }

  /** Counts bytes that this node has passed on between two other members. */
  countRelayed(bytes: number): void {
    this.#relayedBytes ??= linkMetrics.relayedBytes.in(this.#metrics);
    this.#relayedBytes.add(bytes);
  }

  /** Adds what an engine counted since the last call. */
  collect(counters: RsocketCounters): void {
    const previous = this.#lastCounts.get(counters);
    for (const cause of causes) this.#addDrops(cause, counters[cause] - (previous?.[cause] ?? 0));
    this.#lastCounts.set(counters, { ...counters });
  }

  #addDrops(cause: string, count: number): void {
    if (count === 0) return;
    let counter = this.#drops.get(cause);
    if (counter === undefined) {
      counter = linkMetrics.droppedFrames.in(this.#metrics, { cause });
      this.#drops.set(cause, counter);
    }
    counter.add(count);
  }
}

/** Events of connections that are counted. These are released label values of `scalebus_link_events_total`. */
export type LinkCount =
  | 'up'
  | 'down'
  | 'dialed'
  | 'dial-failed'
  | 'accepted'
  | 'refused-full'
  | 'refused-hello'
  // An RSocket client that is not a scalebus program was refused.
  | 'refused-stock'
  | 'hello-timeout'
  | 'duplicate'
  | 'callback-failed'
  | 'relayed'
  | 'relay-opened'
  | 'relay-refused'
  // A single request to a node, which may use a short-lived connection, got its response.
  | 'exchange'
  | 'exchange-failed';

const causes: readonly (keyof RsocketCounters)[] = [
  'malformed',
  'late',
  'ignored',
  'unknown',
  'refused',
  'overCredit',
  'oversize',
  'callbackFailures',
];
