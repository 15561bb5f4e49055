import type { Counter, Gauge, MetricLabels, Metrics } from '../../io/metrics/api.ts';
import type { UpstreamInfo } from '../../state/streams/api.ts';
import { declareCounter, declareGauge } from '../../io/metrics/declared-metric.ts';

/** The metrics of edges and hubs. */
export const edgeMetrics = {
  hubAway: declareGauge('scalebus_edge_hub_away_ms', 'How long the hub has been unreachable; 0 while it is reachable'),
  waiting: declareGauge<'stream' | 'target'>('scalebus_edge_waiting', 'Records that the hub has not stored'),
  waitingBytes: declareGauge<'stream' | 'target'>(
    'scalebus_edge_waiting_bytes',
    'Approximate size of the waiting records in bytes',
  ),
  oldest: declareGauge<'stream' | 'target'>('scalebus_edge_oldest_ms', 'Age of the oldest waiting record'),
  sentBytes: declareCounter('scalebus_edge_sent_bytes_total', 'Bytes that the hub has stored, as they were sent'),
  /** Each node of a hub has a series for each edge that has ever connected. */
  missing: declareGauge<'edge'>('scalebus_edge_missing', '1 while an edge has been away for longer than its awayMax'),
  /** Counted on both the edge and the hub. */
  dropped: declareCounter('scalebus_edge_dropped_total', 'Live events that did not cross an edge link'),
  /** Records that the edge's account has no permission to send. */
  refused: declareCounter('scalebus_edge_refused_total', 'Records of edges that this hub has left out'),
  lost: declareCounter('scalebus_edge_lost_total', 'Records that were lost before the hub had them'),
};

const perStreamMetrics = [edgeMetrics.waiting, edgeMetrics.waitingBytes, edgeMetrics.oldest];

/**
 * Runs on an edge, a remote node that sends its streams to a central hub. Publishes how far the hub lags behind, for
 * each pair of a local stream and the hub stream (`target`) that stores its records.
 */
export class EdgeMetrics {
  readonly #metrics: Metrics;
  readonly #hubAwayGauge: Gauge;
  /** The label sets of the last update, so that the series of a stream that is gone can be removed. */
  #publishedLabels: ReadonlyMap<string, MetricLabels> = new Map();
  readonly sentBytes: Counter;
  readonly lostRecords: Counter;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
    this.#hubAwayGauge = edgeMetrics.hubAway.in(metrics);
    this.sentBytes = edgeMetrics.sentBytes.in(metrics);
    this.lostRecords = edgeMetrics.lost.in(metrics);
  }

  update(awayMs: number, streams: readonly (UpstreamInfo & { readonly stream: string })[]): void {
    this.#hubAwayGauge.set(awayMs);
    const labelSets = new Map<string, MetricLabels>();
    for (const { stream, target = '', waiting, waitingBytes, oldestMs } of streams) {
      const labels = { stream, target };
      labelSets.set(JSON.stringify(labels), labels);
      edgeMetrics.waiting.in(this.#metrics, labels).set(waiting);
      edgeMetrics.waitingBytes.in(this.#metrics, labels).set(waitingBytes);
      edgeMetrics.oldest.in(this.#metrics, labels).set(oldestMs);
    }
    for (const [key, labels] of this.#publishedLabels) {
      if (!labelSets.has(key)) for (const { name } of perStreamMetrics) this.#metrics.forget?.(name, labels);
    }
    this.#publishedLabels = labelSets;
  }
}
