import type { CancelTimer, Clock } from '../../core/clock.js';
import { onGrid } from '../../core/time/grid.js';
import type { Gauge, Metrics } from '../../io/metrics/api.js';
import type { HostedStream } from './hosted-stream.js';
import { LimitedSeries } from './limited-series.js';

/** How old the numbers in the metrics can be. */
export const streamMetricsPeriodMs = 1000;

/** Shows the streams and consumers of a node in its metrics. One timer reads them all, so an event costs nothing extra. */
export class StreamMetrics {
  readonly #clock: Clock;
  readonly #streams: () => Iterable<HostedStream>;
  readonly #ofStreams: LimitedSeries;
  readonly #ofConsumers: LimitedSeries;
  readonly #backlog: Gauge;
  #cancelTimer: CancelTimer | undefined;

  constructor(metrics: Metrics, clock: Clock, streams: () => Iterable<HostedStream>) {
    this.#clock = clock;
    this.#streams = streams;
    this.#backlog = metrics.gauge('scalebus_consumer_backlog', 'events that wait for all consumers together');
    this.#ofStreams = new LimitedSeries(metrics, {
      events: { name: 'scalebus_stream_events_total', help: 'what happened to the records of a stream' },
      values: {
        bytes: { name: 'scalebus_stream_bytes', help: 'bytes of a stream on the disk' },
        incomplete: { name: 'scalebus_stream_incomplete', help: '1 while a stream with copies lacks one of them' },
      },
    });
    this.#ofConsumers = new LimitedSeries(metrics, {
      events: { name: 'scalebus_consumer_events_total', help: 'what happened to the events of a consumer' },
      values: {
        waiting: { name: 'scalebus_consumer_waiting', help: 'events that a consumer has not acknowledged' },
        oldestMs: { name: 'scalebus_consumer_oldest_ms', help: 'age of the oldest of these events' },
      },
    });
  }

  start(): void {
    // Not only for a reader: a consumer needs the time until the next update to find its oldest event in the log.
    this.#cancelTimer = onGrid(this.#clock, streamMetricsPeriodMs, () => this.update());
  }

  /** Copies the numbers now. Called before a stream is closed, so that none is lost. */
  update(): void {
    const streams = [...this.#streams()];
    this.#ofStreams.update(streams.map((stream) => stream.reading()));
    const consumers = streams.flatMap((stream) => stream.consumerReadings());
    this.#ofConsumers.update(consumers);
    // The series of the consumers cannot be added up, because most may share one. A bridge shows its queue itself.
    const counted = consumers.filter(({ labels }) => labels['stream']?.startsWith('bridge.') !== true);
    this.#backlog.set(counted.reduce((sum, { values }) => sum + (values['waiting'] ?? 0), 0));
  }

  stop(): void {
    this.#cancelTimer?.();
  }
}
