import { noHeaders } from '../../cluster/bus/event.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError, errorText } from '../../base/errors.ts';
import { expectedAtStop } from '../../base/expected-at-stop.ts';
import { isTransient } from '../../base/failures.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Logger } from '../../base/logger.ts';
import { findTopicPartition } from '../../base/partition.ts';
import type { BusApi, BusEvent } from '../../cluster/bus/api.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { Codec } from '../../io/codec/api.ts';
import { FastPathGate } from '../../io/codec/fast-path-gate.ts';
import { SmallValueWriter } from '../../io/codec/small-value-writer.ts';
import type { WriteTiming } from '../../io/storage/log.ts';
import type { Claim, Sinks } from '../sinks/api.ts';
import { partitionOf } from './replication-settings.ts';
import type { RecordHead } from './machine/record-head.ts';
import type { PausedFeed } from './paused-feed.ts';
import { heldGapHeaders } from './reading/held-gaps.ts';
import { type EarlyFeed, type FeedSink, RecorderFeed } from './recorder-feed.ts';
import type { StreamCounts } from './stream-counts.ts';
import type { StreamLeader } from './stream-leader.ts';

export interface RecorderParts {
  readonly bus: BusApi;
  readonly codec: Codec;
  /** The name of this edge cluster, which recorded events carry. `undefined` unless this node is an edge. */
  readonly edge: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Raises health warnings. */
  readonly concerns: NodeHealth;
  readonly counts: StreamCounts;
  readonly stopRequested?: CancelToken;
  /** The durable publisher, which delays the acknowledgement of a device report until the stream has it. */
  readonly sinks: Pick<Sinks, 'claim'>;
}

/** Delay before a gap record that could not be stored is retried, unless an event arrives first. */
const retryMs = 1000;
/** The encoder for small values. All recorders can share it, because a log copies each value synchronously. */
const smallValues = new SmallValueWriter();
/** After this many large values in a row, the encoder for small values is tried only occasionally. */
const largeInRowMax = 64;

/** Returns true if the event itself is the problem, so that no stream could store it however much space it has. */
function isInvalidEventError(error: unknown): error is ClusterError {
  return error instanceof ClusterError && (error.code === 'too-large' || error.code === 'invalid-value');
}

/**
 * Records the `topics` of a stream on its leader, by appending the events that the bus delivers. It never slows a
 * publisher down. Events that it cannot store are represented by a _gap record_, which gives the period in which events
 * are missing. A publisher can still choose to wait until its event is handled, and then knows that it is stored.
 *
 * A loss sets `#missedSinceMs`. The gap record is written before the next event, by a retry timer, or when it can be
 * confirmed again, so it always precedes the events that follow the loss.
 *
 * The recorder also registers the stream as a _sink_: a destination that must have stored a device
 * report before the report is acknowledged.
 */
export class StreamRecorder {
  /** The bus subscription that delivers the events. */
  readonly feed: RecorderFeed;
  /** If set, `stop` passes the subscription on to it instead of ending it. */
  successor: PausedFeed | undefined;
  readonly #ownSink: FeedSink;
  readonly #leader: StreamLeader;
  readonly #parts: RecorderParts;
  readonly #sinkRegistration: Claim;
  /** Start of a loss that no gap record covers yet. */
  #missedSinceMs: number | undefined;
  /** Start of the failed writes. It is cleared once a gap record that covers them is durable. */
  #failingSinceMs: number | undefined;
  #cancelRetry: CancelTimer | undefined;
  /** True while a gap record waits for a node that could confirm it. */
  #isGapDeferred = false;
  /**
   * Decides whether to try the encoder for small values. Each recorder has its own, so that a stream of large values
   * does not slow the others.
   */
  readonly #smallValueGate = new FastPathGate(largeInRowMax);
  /** The reusable metadata (head) for events without headers. */
  #plainHead: RecordHead | undefined;
  #isStopped = false;
  /**
   * Set once a gap record was written although the stream is at its size limit. A full stream gets one such record, so
   * that readers learn of the loss. Further ones wait for space, or they would let the stream grow without bound.
   * `sinceMs` is the start of that gap. `first` is the log's first sequence at that time, which changes when records
   * are deleted.
   */
  #gapWhileFull: { readonly sinceMs: number | undefined; readonly first: number } | undefined;
  /** The last promise from `leader.stored` that has a failure handler attached. */
  #lastWatchedWrite: Promise<void> | undefined;
  /** Clears the warning. Set while the stream rejects events. */
  #clearWarning: (() => void) | undefined;
  #skippedLog: LimitedLog | undefined;

  /** `early` is a subscription from a handover, or from before the stream got a new definition. */
  constructor(leader: StreamLeader, topics: readonly string[], parts: RecorderParts, early?: EarlyFeed) {
    this.#leader = leader;
    this.#parts = parts;
    const { name, definition, log } = leader;
    const partition = partitionOf(definition);
    const feedCallbacks: FeedSink = {
      record: (event, timing) => {
        const isForThisPartition =
          partition === undefined || findTopicPartition(event.topic, partition) === partition.index;
        return isForThisPartition ? this.#record(event, timing) : undefined;
      },
      miss: (sinceMs) => this.#noteLoss(sinceMs),
    };
    this.#ownSink = feedCallbacks;
    this.feed = early?.attach(feedCallbacks) ?? new RecorderFeed(parts.bus, partition ?? name, topics, feedCallbacks);
    this.#sinkRegistration = parts.sinks.claim({
      kind: 'stream',
      name,
      patterns: topics,
      streamId: log.id,
      partition,
    });
    this.#tryWriteGap();
  }

  /**
   * Since when writes have been failing. It stays set until a gap record is stored and the stream has had space again.
   * On a full disk, or while the gap record is deferred, this is the only sign of the gap.
   */
  get failingSinceMs(): number | undefined {
    const gap = this.#gapWhileFull;
    const isStillFull = gap?.first === this.#leader.log.first && !this.#leader.hasCapacity();
    const deferredSinceMs = this.#isGapDeferred ? this.#missedSinceMs : undefined;
    return (isStillFull ? gap.sinceMs : undefined) ?? this.#failingSinceMs ?? deferredSinceMs;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** The time up to which every event is either recorded or covered by a gap record. */
  get recordedUntilMs(): number {
    const nowMs = this.#parts.clock.wallMs();
    return Math.min(this.failingSinceMs ?? nowMs, this.#missedSinceMs ?? nowMs);
  }

  /** Records that events since `sinceMs` may be missing, for example because this node was down. */
  recordGapSince(sinceMs: number): void {
    this.#missedSinceMs = sinceMs;
    this.#tryWriteGap();
  }

  /** Writes a deferred gap record if it can be confirmed now. Call it before a new follower begins to catch up. */
  writeDeferredGap(): void {
    if (this.#isGapDeferred && !this.#isStopped) this.#tryWriteGap();
  }

  async ready(): Promise<void> {
    await Promise.all([this.feed.subscription.ready({ scope: 'cluster' }), this.whenListed()]);
  }

  /** Resolves when the registry lists the stream as a sink, or after a few seconds. */
  whenListed(): Promise<void> {
    return this.#sinkRegistration.known();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry?.();
    // A handover to another node replaces the sink. That node records the later events, so they must not be buffered.
    if (this.successor === undefined || this.feed.sink !== this.#ownSink) this.feed.subscription.stop();
    else this.successor.pause(this.feed, () => (this.#missedSinceMs ?? this.failingSinceMs) !== undefined);
    this.#sinkRegistration.release();
    this.#clearWarning?.();
    this.#tryWriteGap();
  }

  /** Stops, and resolves when all events and gaps up to now are stored. */
  async finish(): Promise<void> {
    this.feed.subscription.stop();
    await this.#leader.stored();
    this.#writeGap();
    await this.#leader.stored();
  }

  #record(event: BusEvent, timing: WriteTiming): Promise<void> {
    const { topic, value, headers, source } = event;
    try {
      if (this.#missedSinceMs !== undefined) {
        // Check the capacity first, because a gap record for each rejected event would let a full stream grow.
        this.#leader.checkCapacity();
        this.#writeGap();
      }
      const bytes = this.#encode(value);
      this.#leader.write({ topic, head: this.#headOf(source, headers), value: bytes }, timing);
    } catch (error) {
      if (isInvalidEventError(error)) this.#warnEventSkipped(topic, error);
      else this.#warnRecordingStopped(error);
      this.#handleWriteFailure(this.#parts.clock.wallMs(), error);
      throw error;
    }
    this.#clearWarning?.();
    this.#clearWarning = undefined;
    this.#gapWhileFull = undefined;
    const stored = this.#leader.stored(timing);
    // All events of one write share the promise, so attach the handler only once.
    if (stored !== this.#lastWatchedWrite) {
      this.#lastWatchedWrite = stored;
      const sinceMs = this.#parts.clock.wallMs();
      stored.catch((error: unknown) => this.#handleWriteFailure(sinceMs, error));
    }
    return stored;
  }

  #warnRecordingStopped(error: unknown): void {
    this.#clearWarning ??= this.#parts.concerns.raise({
      kind: 'stopped',
      subject: `the recording of stream ${this.#leader.name}`,
      message: `Events are not recorded: ${errorText(error)}`,
      remedy:
        'Free up space on the disk or in the stream. Recording continues with the next event, and the stream shows a gap.',
    });
  }

  /**
   * Warns about an event that can never be stored. Unlike the warning of `#warnRecordingStopped`, this one is not
   * cleared by the next stored event. Consumers skip a gap silently, so the warning may be the only sign of the loss.
   */
  #warnEventSkipped(topic: string, error: ClusterError): void {
    const { clock, logger, concerns } = this.#parts;
    const stream = this.#leader.name;
    const remedy = 'Publish smaller values that are data, or take the topic out of the stream.';
    // Set this directly, because the warning of `#noteLoss` would blame a lost node or the disk.
    this.#missedSinceMs ??= clock.wallMs();
    this.#skippedLog ??= new LimitedLog(logger, clock);
    this.#skippedLog.warn('a stream cannot store an event, and shows a gap in its place', { stream, topic, error });
    const message = `An event on ${topic} was not recorded: ${errorText(error)}`;
    concerns.raise({ kind: 'lost', subject: `events for stream ${stream}`, message, remedy });
  }

  #encode(value: unknown): Uint8Array {
    const bytes = this.#smallValueGate.isWorthTrying() ? smallValues.write(value) : undefined;
    if (bytes === undefined) return this.#parts.codec.encode(value);
    this.#smallValueGate.succeed();
    return bytes;
  }

  /**
   * Returns the head of a record, reusing the previous object if possible, because the leader does not encode the same
   * head twice. A publisher's headers may change, so only events without headers share one.
   */
  #headOf(source: string, headers: RecordHead['headers']): RecordHead {
    if (headers === noHeaders && this.#plainHead?.source === source) return this.#plainHead;
    const head = { source, headers, id: undefined, key: undefined, edge: this.#parts.edge, missed: undefined };
    return headers === noHeaders ? (this.#plainHead = head) : head;
  }

  /** Extends the current loss back to `sinceMs`, and schedules an attempt to write its gap record. */
  #handleWriteFailure(sinceMs: number, error?: unknown): void {
    const { clock } = this.#parts;
    if (this.#failingSinceMs === undefined) this.#noteLoss(sinceMs, error);
    this.#failingSinceMs = Math.min(sinceMs, this.#missedSinceMs ?? sinceMs, this.#failingSinceMs ?? sinceMs);
    this.#missedSinceMs = this.#failingSinceMs;
    if (this.#isStopped) return;
    this.#cancelRetry ??= clock.setTimer(after(clock.now(), retryMs), () => {
      this.#cancelRetry = undefined;
      const isFull = !this.#leader.hasCapacity();
      const missedMs = this.#missedSinceMs;
      // A full stream that already has its gap record gets no second one, so only schedule the next attempt.
      if (isFull && this.#gapWhileFull !== undefined && missedMs !== undefined) {
        this.#handleWriteFailure(missedMs);
        return;
      }
      this.#gapWhileFull = isFull ? { sinceMs: missedMs, first: this.#leader.log.first } : undefined;
      this.#tryWriteGap();
    });
  }

  #noteLoss(sinceMs: number = this.#parts.clock.wallMs(), error?: unknown): void {
    if (this.#missedSinceMs !== undefined) return;
    this.#missedSinceMs = sinceMs;
    this.#parts.logger.warn(
      'a stream may miss events: a publishing node was lost, or the disk or this node is too slow',
      // Readers learn of the loss from the gap that follows a shutdown.
      expectedAtStop({ stream: this.#leader.name, ...(error !== undefined && { error }) }, isTransient(error)),
    );
  }

  #tryWriteGap(): void {
    // No reader would see the record yet, and the outage is not over. If this node stopped before its end, the next
    // leader would add a second gap for the same outage.
    this.#isGapDeferred = this.#missedSinceMs !== undefined && this.#leader.replicated?.isStranded() === true;
    if (this.#isGapDeferred) return;
    // A stopping leader without followers would repeat the unconfirmed gap record at each attempt. The gap of its next
    // start covers this loss, so it is written here only before an event, or for a handover (`finish`).
    if (this.#parts.stopRequested?.cancelled === true && this.#leader.replicated?.inSyncFollowers().length === 0) {
      return;
    }
    try {
      this.#writeGap();
    } catch (error) {
      if (this.#failingSinceMs === undefined || this.#isStopped) {
        this.#parts.logger.warn('a stream cannot record that it misses events', { stream: this.#leader.name, error });
      }
      this.#handleWriteFailure(this.#parts.clock.wallMs());
    }
  }

  #writeGap(): void {
    const sinceMs = this.#missedSinceMs;
    if (sinceMs === undefined) return;
    const missed = { sinceMs, untilMs: this.#parts.clock.wallMs() };
    // No device report was acknowledged during the gap, so the devices resend theirs. The headers tell readers that the
    // gap hides no acknowledged report.
    const head = { source: '', headers: heldGapHeaders, id: undefined, key: undefined, edge: undefined, missed };
    this.#leader.write({ topic: '', head, value: new Uint8Array(0) });
    this.#missedSinceMs = undefined;
    this.#parts.counts.gaps += 1;
    void this.#watchGap(sinceMs);
  }

  /** Ends the failure once the gap record is durable, unless a new loss has begun. */
  async #watchGap(sinceMs: number): Promise<void> {
    try {
      await this.#leader.stored();
      if (this.#missedSinceMs === undefined) this.#failingSinceMs = undefined;
    } catch (error) {
      // The next attempt writes the gap again, and `failingSinceMs` reports it until then.
      this.#handleWriteFailure(sinceMs, error);
    }
  }
}
