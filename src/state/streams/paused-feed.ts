import { must } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { EarlyFeed, FeedSink, RecorderFeed } from './recorder-feed.ts';

/**
 * Carries the subscription of a stream's recorder over to the next recorder on the same node, while the stream is
 * reopened with a new definition. It buffers the events in between, so that the change leaves no gap.
 */
export class PausedFeed implements EarlyFeed {
  readonly isComplete = true;
  readonly #clock: Clock;
  /** The buffered events and losses, as callbacks. The subscription limits the number of events. */
  readonly #buffered: ((sink: FeedSink) => void)[] = [];
  /** Set from `pause` until `attach` or `stop`. */
  #feed: RecorderFeed | undefined;
  #hasLoss: () => boolean = () => false;
  #isMissing = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns this feed if the next recorder can continue without a gap, and otherwise stops it. Call it only after the
   * earlier log is closed, because the last writes of the earlier recorder can fail until then.
   */
  resume(): EarlyFeed | undefined {
    if (this.#hasLoss()) this.stop();
    return this.#feed === undefined ? undefined : this;
  }

  /** Takes the feed of a recorder that stops. `hasLoss` says whether that one has lost events without a gap record. */
  pause(feed: RecorderFeed, hasLoss: () => boolean): void {
    this.#feed = feed;
    this.#hasLoss = hasLoss;
    feed.sink = {
      record: (event) => {
        this.#isMissing = false;
        // The function is async, so that an error of the sink rejects only this event.
        const deliver = async (sink: FeedSink): Promise<void> => sink.record(event, 'turn');
        return new Promise((resolve) => void this.#buffered.push((sink) => resolve(deliver(sink))));
      },
      miss: (sinceMs = this.#clock.wallMs()) => {
        // Consecutive losses share one entry, which bounds the buffer.
        if (!this.#isMissing) this.#buffered.push((sink) => sink.miss(sinceMs));
        this.#isMissing = true;
      },
    };
  }

  attach(sink: FeedSink): RecorderFeed {
    const feed = must(this.#feed, 'a paused feed');
    this.#end(feed, sink);
    return feed;
  }

  /** Ends the subscription, unless a recorder has taken it. Publishers that wait for their events get an error. */
  stop(): void {
    if (this.#feed === undefined) return;
    this.#feed.subscription.stop();
    const error = new ClusterError('unavailable', 'the stream got a new definition, and lacks this event');
    this.#end(this.#feed, { record: () => Promise.reject(error), miss: () => undefined });
  }

  #end(feed: RecorderFeed, sink: FeedSink): void {
    this.#feed = undefined;
    feed.sink = sink;
    for (const deliver of this.#buffered.splice(0)) deliver(sink);
  }
}
