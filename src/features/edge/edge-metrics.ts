import type { Counter, Gauge, MetricLabels, Metrics } from '../../io/metrics/api.js';
import type { UpstreamInfo } from '../../state/streams/api.js';

const names = {
  records: ['scalebus_edge_waiting', 'records that the hub has not stored'],
  bytes: ['scalebus_edge_waiting_bytes', 'about how many bytes they take'],
  oldest: ['scalebus_edge_oldest_ms', 'age of the oldest of them'],
} as const;

/** Shows how far the hub is, for each stream and the stream of the hub that collects it. */
export class EdgeMetrics {
  readonly #metrics: Metrics;
  readonly #away: Gauge;
  #shown: ReadonlyMap<string, MetricLabels> = new Map();
  readonly sentBytes: Counter;
  readonly lostRecords: Counter;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
    this.#away = metrics.gauge('scalebus_edge_hub_away_ms', 'how long the hub cannot be reached; 0 while it can');
    this.sentBytes = metrics.counter(
      'scalebus_edge_sent_bytes_total',
      'bytes that the hub has stored, as they were sent',
    );
    this.lostRecords = metrics.counter('scalebus_edge_lost_total', 'records that were lost before the hub had them');
  }

  show(awayMs: number, streams: readonly (UpstreamInfo & { readonly stream: string })[]): void {
    this.#away.set(awayMs);
    const shown = new Map<string, MetricLabels>();
    for (const { stream, target = '', waiting, waitingBytes, oldestMs } of streams) {
      const labels = { stream, target };
      shown.set(JSON.stringify(labels), labels);
      this.#metrics.gauge(...names.records, labels).set(waiting);
      this.#metrics.gauge(...names.bytes, labels).set(waitingBytes);
      this.#metrics.gauge(...names.oldest, labels).set(oldestMs);
    }
    for (const [key, labels] of this.#shown) {
      if (!shown.has(key)) for (const [name] of Object.values(names)) this.#metrics.forget?.(name, labels);
    }
    this.#shown = shown;
  }
}
