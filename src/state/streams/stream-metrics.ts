import type { CancelTimer, Clock } from '../../base/clock.ts';
import { onGrid } from '../../base/time/grid.ts';
import type { Gauge, Metrics } from '../../io/metrics/api.ts';
import type { HostedStream } from './hosted-stream.ts';
import { LimitedSeries } from './limited-series.ts';
import { declareCounter, declareGauge, type LabelOf } from '../../io/metrics/declared-metric.ts';

/** The metrics of streams and consumers. */
const streamMetrics = {
  /**
   * `appended` and `read`: records. `missed`: records that a reader or consumer did not get, because the disk lost them
   * or they were deleted first. `gaps`: times in which the stream recorded nothing, because its leader was down or too
   * slow, or another node had lost the records.
   */
  events: declareCounter<'stream' | 'event'>(
    'scalebus_stream_events_total',
    'What happened to the records of a stream, by event',
  ),
  incomplete: declareGauge<'stream'>(
    'scalebus_stream_incomplete',
    '1 while a replicated stream lacks an in-sync replica',
  ),
  bytes: declareGauge<'stream'>('scalebus_stream_bytes', 'Bytes of a stream on the disk'),
  /** The events are `delivered`, `redelivered` (which `delivered` includes) and `deadLettered`. */
  consumerEvents: declareCounter<'stream' | 'consumer' | 'event'>(
    'scalebus_consumer_events_total',
    'What happened to the events of a consumer, by event',
  ),
  waiting: declareGauge<'stream' | 'consumer'>(
    'scalebus_consumer_waiting',
    'Events that a consumer has not acknowledged',
  ),
  oldest: declareGauge<'stream' | 'consumer'>(
    'scalebus_consumer_oldest_ms',
    'Age of the oldest event that is not acknowledged',
  ),
  /** The queues of bridges do not count. */
  backlog: declareGauge('scalebus_consumer_backlog', 'Events that wait for all consumers of this node together'),
};

/** Interval at which the metrics are updated. */
export const streamMetricsPeriodMs = 1000;

/** Exports the metrics of a node's streams and consumers. One timer polls them all, so an event costs nothing extra. */
export class StreamMetrics {
  readonly #clock: Clock;
  readonly #streams: () => Iterable<HostedStream>;
  readonly #ofStreams: LimitedSeries<LabelOf<typeof streamMetrics.bytes>>;
  readonly #ofConsumers: LimitedSeries<LabelOf<typeof streamMetrics.waiting>>;
  readonly #backlog: Gauge;
  #cancelTimer: CancelTimer | undefined;

  constructor(metrics: Metrics, clock: Clock, streams: () => Iterable<HostedStream>) {
    this.#clock = clock;
    this.#streams = streams;
    this.#backlog = streamMetrics.backlog.in(metrics);
    this.#ofStreams = new LimitedSeries(metrics, {
      events: streamMetrics.events,
      values: {
        bytes: streamMetrics.bytes,
        incomplete: streamMetrics.incomplete,
      },
    });
    this.#ofConsumers = new LimitedSeries(metrics, {
      events: streamMetrics.consumerEvents,
      values: {
        waiting: streamMetrics.waiting,
        oldestMs: streamMetrics.oldest,
      },
    });
  }

  start(): void {
    // Update periodically, and not only when the metrics are read. A consumer looks up its oldest event in the log
    // asynchronously, so the result is only available at the next update.
    this.#cancelTimer = onGrid(this.#clock, streamMetricsPeriodMs, () => this.update());
  }

  /** Updates the metrics now. Also called before a stream is closed, so that no count is lost. */
  update(): void {
    const streams = [...this.#streams()];
    this.#ofStreams.update(streams.map((stream) => stream.sampleMetrics()));
    const consumers = streams.flatMap((stream) => stream.sampleConsumerMetrics());
    this.#ofConsumers.update(consumers);
    // Export the total separately. The number of series is limited, so many consumers may be folded into one series,
    // and summing the series would not give the total. A bridge reports its queue itself.
    const counted = consumers.filter(({ labels }) => !labels.stream.startsWith('bridge.'));
    this.#backlog.set(counted.reduce((sum, { values }) => sum + (values['waiting'] ?? 0), 0));
  }

  stop(): void {
    this.#cancelTimer?.();
  }
}
