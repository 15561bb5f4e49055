import type { Partition } from '../../base/partition.ts';
import type { BusApi, BusEvent, BusSubscription } from '../../cluster/bus/api.ts';
import { awaitedHandler, onlyPartition, reportsFailures } from '../../cluster/bus/bypass.ts';
import type { WriteTiming } from '../../io/storage/log.ts';

/**
 * The callbacks that receive the bus events which a stream records: those of its `StreamRecorder`, or of a buffer while
 * this node is about to become the leader.
 */
export interface FeedSink {
  /**
   * Resolves when the event is stored. `timing` is `turn` if someone waits for the event, so that it is written in this
   * turn of the event loop, and `tick` if the write may be delayed for batching. The sink reports a failure itself,
   * because the bus does not log it.
   */
  readonly record: (event: BusEvent, timing: WriteTiming) => Promise<void> | undefined;
  /** Reports that events are missing since this time, by default since now. */
  readonly miss: (sinceMs?: number) => void;
}

/** A subscription that started before this node became the leader of its stream, or before it reopened the stream. */
export interface EarlyFeed {
  /** True if the feed has every event that the previous leader has not stored. */
  readonly isComplete: boolean;
  /** Passes the buffered events, and all later ones, to the sink. */
  attach(sink: FeedSink): RecorderFeed;
}

/** Maximum number of events that wait for the disk. Further ones are dropped, and recorded as a gap. */
const queueMax = 65_536;

/**
 * The bus subscription through which a stream records its `topics`. When the leadership is handed over, the next leader
 * subscribes early and buffers the events. It then replaces the sink instead of subscribing again, so that no event
 * falls between two subscriptions.
 */
export class RecorderFeed {
  sink: FeedSink;
  readonly subscription: BusSubscription;

  /** `stream` is the name of the stream, or its partition. All partitions must share one subscription id. */
  constructor(bus: BusApi, stream: string | Partition, topics: readonly string[], sink: FeedSink) {
    this.sink = sink;
    const options = {
      id: `stream ${typeof stream === 'string' ? stream : stream.group}`,
      concurrency: queueMax,
      queueMax,
      onDropped: () => this.sink.miss(),
      onGap: () => this.sink.miss(),
      // These internal options turn off the bus's own error log, and give a second handler for events whose publisher
      // waits.
      [reportsFailures]: true as const,
      [awaitedHandler]: (event: BusEvent) => this.sink.record(event, 'turn'),
      [onlyPartition]: typeof stream === 'string' ? undefined : stream,
    };
    this.subscription = bus.subscribe(topics, (event) => this.sink.record(event, 'tick'), options);
  }
}
