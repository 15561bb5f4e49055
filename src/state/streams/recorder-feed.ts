import type { BusApi, BusEvent, BusSubscription } from '../../cluster/bus/api.js';
import { awaitedHandler, reportsFailures } from '../../cluster/bus/bypass.js';
import type { WriteTiming } from '../../io/storage/log.js';

/** Takes the events for a stream. */
export interface FeedSink {
  /** Resolves when the event is stored. The sink reports a failure itself, because the bus does not log it. */
  readonly record: (event: BusEvent, timing: WriteTiming) => Promise<void> | undefined;
  /** Events are missing since this time, or since now. */
  readonly miss: (sinceMs?: number) => void;
}

/** A subscription that began before this node was the leader of its stream. */
export interface EarlyFeed {
  /** Says whether it has every event that the earlier leader has not stored. */
  readonly isComplete: boolean;
  /** Gives the sink the events that have waited, and all later ones. */
  attach(sink: FeedSink): RecorderFeed;
}

/** Events that wait for the disk. More are dropped and become a gap. */
const queueMax = 65_536;

/** The subscription of a stream. Its sink changes during a handover, so that no event falls between two subscriptions. */
export class RecorderFeed {
  sink: FeedSink;
  readonly subscription: BusSubscription;

  /** For a partition, `stream` is the name of the whole stream; see `subscriptionId`. */
  constructor(bus: BusApi, stream: string, topics: readonly string[], sink: FeedSink) {
    this.sink = sink;
    const options = {
      id: `stream ${stream}`,
      concurrencyMax: queueMax,
      queueMax,
      onDropped: () => this.sink.miss(),
      onGap: () => this.sink.miss(),
      [reportsFailures]: true as const,
      [awaitedHandler]: (event: BusEvent) => this.sink.record(event, 'turn'),
    };
    this.subscription = bus.subscribe(topics, (event) => this.sink.record(event, 'tick'), options);
  }
}
