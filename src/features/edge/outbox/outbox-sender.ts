import type { CancelTimer, Clock } from '../../../base/clock.ts';
import { errorText } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { Listeners } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { findEpochMs } from '../../../base/time/epoch.ts';
import { every } from '../../../base/time/every.ts';
import { sleep, waitFor } from '../../../base/time/waiting.ts';
import { matchesPattern, topicToSegments } from '../../../base/topic.ts';
import { findReceivedMs, outboxStream, outdatedHeader } from '../../../cluster/access/system-names.ts';
import { singleAttempt } from '../../../cluster/rpc/machine/retry-policy.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import type { Counter } from '../../../io/metrics/api.ts';
import type { StreamEvent, StreamGap } from '../../../state/streams/api.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';
import type { ByteThrottle } from '../byte-throttle.ts';
import type { BacklogIndex } from '../../../state/streams/api/backlog-index.ts';
import type { HubClock } from './hub-clock.ts';
import { type OutboxEntry, type OutboxResponse, outboxWindow } from './outbox-messages.ts';
import { toOutboxTopics } from './outbox-topics.ts';

/** The dependencies that stay the same for all connections of an edge's node. */
export interface OutboxParts {
  readonly node: string;
  readonly streams: NodeStreams;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly health: NodeHealth;
  readonly lost: Counter;
  /** Enforces `edge.bytesPerSecond`, for the outbox and the collected streams together. */
  readonly throttle: ByteThrottle | undefined;
  readonly codec: Codec;
  /** The last receipt, which may be newer than the stored position. The next connection continues from there. */
  readonly progress: { log: string | undefined; sequence: number };
  readonly backlog: BacklogIndex;
}

/** The connection on which an `OutboxSender` sends. */
export interface OutboxLink {
  /** The topic patterns that the edge's account may publish at the hub. */
  readonly publish: readonly string[];
  readonly hubClock: HubClock;
  /** Returns false if the event must not be sent, because it has come from the hub. */
  readonly send: (event: StreamEvent, entry: OutboxEntry | undefined) => boolean;
  readonly hasCapacity: () => boolean;
}

/** The consumer whose position is the first record that the hub does not have. */
const consumer = 'hub';
/** Size of the outbox at which its oldest records are deleted. */
const outboxBytesMax = 1024 * 1024 * 1024;
/** Interval at which the position is stored, and the pause between attempts. */
const periodMs = 1000;
/** Approximate size of what a message of the link adds to its event, such as the `OutboxEntry`. */
const envelopeBytes = 100;

/**
 * Sends the outbox of an edge to its hub, for the duration of one live link.
 *
 * The outbox is a stream that records the reports and events of devices, as far as the edge may publish them at the
 * hub. It exists from the first contact with a hub. The live link leaves these topics to this class, so the hub gets
 * them once and in order, whether or not the line was up when they arrived.
 *
 * While the stream cannot record, because its node is down or its disk is full, the live link forwards them directly.
 */
export class OutboxSender {
  readonly #parts: OutboxParts;
  readonly #link: OutboxLink;
  readonly #log: LimitedLog;
  /** The patterns that the stream records, or will record as soon as it is defined. */
  readonly #topics: readonly string[];
  readonly #responses = new Listeners<undefined>();
  readonly #cancelTicks: CancelTimer | undefined;
  /** The events of this attempt that have no receipt yet, oldest first. */
  #inFlight: { readonly sequence: number; readonly bytes: number }[] = [];
  #inFlightBytes = 0;
  #attempt = 0;
  #reading = new AbortController();
  /** The last record of this attempt that was sent or skipped. */
  #readSequence = 0;
  /** Records that only mark a period without recording, and lie beyond `#readSequence`. */
  readonly #markers = new Set<number>();
  /** The last sequence that the stream's consumer has acknowledged. */
  #storedSequence = 0;
  #isRecording = true;
  #isStopped = false;

  constructor(parts: OutboxParts, link: OutboxLink) {
    this.#parts = parts;
    this.#link = link;
    this.#log = new LimitedLog(parts.logger, parts.clock);
    const exists = parts.streams.definitionOf(outboxStream) !== undefined;
    this.#topics = toOutboxTopics(link.publish);
    if (!exists && this.#topics.length === 0) return;
    this.#cancelTicks = every(parts.clock, periodMs, () => void this.#tick());
    void this.#run();
  }

  /** Whether the events of a topic reach the hub through the outbox. */
  carries(topic: string): boolean {
    if (!this.#isRecording || !topic.startsWith('/device/')) return false;
    // Only the stream's present definition counts, because creating or changing it takes time.
    const entry = this.#parts.streams.parts.directory.find(outboxStream);
    if (entry?.definition.topics === undefined || !entry.present) return false;
    const segments = topicToSegments(topic);
    for (const pattern of entry.definition.topics) if (matchesPattern(pattern, segments)) return true;
    return false;
  }

  receive(response: OutboxResponse): void {
    if (response.attempt !== this.#attempt) return;
    if (response.kind === 'receipt') {
      this.#confirm(response.sequence);
      return;
    }
    this.#log.warn('the hub does not accept device messages now; they are sent again', { reason: response.reason });
    this.#endAttempt();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTicks?.();
    this.#endAttempt();
    if (this.#cancelTicks !== undefined) void this.#tick();
  }

  #endAttempt(): void {
    this.#reading.abort();
    this.#responses.tell(undefined);
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      this.#reading = new AbortController();
      const { signal } = this.#reading;
      try {
        await this.#define();
        await this.#send(signal);
      } catch (error) {
        if (signal.aborted) this.#parts.logger.debug('an attempt to send the outbox has ended', { error });
        else this.#log.warn('the outbox of this edge cannot be read now', { reason: errorText(error) });
      }
      await sleep(this.#parts.clock, periodMs);
    }
  }

  /**
   * Creates the stream, or adapts its topics to the account. Limits that an operator has changed stay, but a weaker
   * `sync` does not, because the acknowledgements of reports rely on this stream.
   */
  async #define(): Promise<void> {
    const { streams } = this.#parts;
    const [existing, topics] = [streams.definitionOf(outboxStream), this.#topics];
    try {
      if (existing === undefined) {
        const retention = { untilAcknowledged: true, bytes: outboxBytesMax };
        await streams.defineIfAbsent(outboxStream, { retention, topics });
      } else if ((existing.topics ?? []).join() !== topics.join() || existing.sync !== undefined) {
        const { retention, whenFull } = existing;
        await streams.update(outboxStream, withoutUndefined({ retention, whenFull, topics }));
      }
    } catch (error) {
      this.#isRecording = false;
      throw error;
    }
  }

  async #send(signal: AbortSignal): Promise<void> {
    const { streams, clock, progress, backlog, throttle, codec } = this.#parts;
    const { id, next = 1, consumers = [] } = await streams.hostOf(outboxStream).sourceInfo(outboxStream);
    const stream = await streams.open(outboxStream);
    const isEnded = (): boolean => signal.aborted;
    if (isEnded()) return;
    this.#storedSequence = (consumers.find(({ name }) => name === consumer)?.position ?? 1) - 1;
    const isKnown = progress.log === id && progress.sequence < next;
    progress.sequence = Math.max(this.#storedSequence, isKnown ? progress.sequence : 0);
    progress.log = id;
    [this.#inFlight, this.#inFlightBytes, this.#readSequence] = [[], 0, progress.sequence];
    this.#markers.clear();
    if (!isKnown) backlog.clear();
    this.#attempt += 1;
    const from = { sequence: progress.sequence + 1 };
    for await (const event of stream.read({ from, signal, onGap: (gap) => this.#onGap(gap) })) {
      const bytes = toHeapBytes(event.value);
      if (backlog.mustRead(event, this.#ageOf(event))) await backlog.read(stream, event, signal);
      if (throttle !== undefined) {
        await throttle.take(codec.encode([event.topic, event.value, event.headers]).length + envelopeBytes);
      }
      while (!isEnded() && this.#mustWait(bytes)) {
        // Nothing wakes this loop when the queue of the link drains, so it polls too.
        await waitFor(clock, 100, (wake) => this.#responses.add(wake));
      }
      if (isEnded()) return;
      this.#sendEvent(event, bytes);
    }
  }

  /** An event that is larger than the whole window waits until that is empty. */
  #mustWait(bytes: number): boolean {
    const { eventsMax, bytesMax } = outboxWindow;
    const { length } = this.#inFlight;
    return length >= eventsMax || (length > 0 && this.#inFlightBytes + bytes > bytesMax) || !this.#link.hasCapacity();
  }

  #ageOf(event: StreamEvent): number {
    const receivedMs = findReceivedMs(event) ?? event.timeMs;
    // The age is unknown if the clock was not set yet, as after the start of a computer without a battery.
    if (findEpochMs(receivedMs) !== receivedMs) return 0;
    return Math.max(0, Math.round(this.#parts.clock.wallMs() - receivedMs));
  }

  #sendEvent(event: StreamEvent, bytes: number): void {
    const { node, progress, backlog, clock } = this.#parts;
    const { hubClock } = this.#link;
    const { sequence, timeMs } = event;
    const ageMs = this.#ageOf(event);
    // An edge that is a hub itself passes on what its own edges have found.
    const outdated = event.headers[outdatedHeader] ?? backlog.findOutdated(event, ageMs);
    backlog.onSent(event);
    // A hub closes the link over a message that is too large for it. Repeating that would block the outbox forever.
    const needsReceipt = bytes <= outboxWindow.bytesMax;
    const entry = needsReceipt
      ? {
          node,
          log: progress.log ?? '',
          attempt: this.#attempt,
          sequence,
          timeMs,
          ageMs,
          hubMs: hubClock.toHubMs(clock.now()),
          ...(outdated && { outdated }),
        }
      : undefined;
    if (this.#link.send(event, entry) && needsReceipt) {
      this.#inFlight.push({ sequence, bytes });
      this.#inFlightBytes += bytes;
    }
    this.#advance(sequence);
  }

  #advance(sequence: number): void {
    this.#readSequence = sequence;
    while (this.#markers.delete(this.#readSequence + 1)) this.#readSequence += 1;
    if (this.#inFlight.length === 0) this.#parts.progress.sequence = this.#readSequence;
  }

  #confirm(sequence: number): void {
    const firstOpen = this.#inFlight.findIndex((one) => one.sequence > sequence);
    for (const { bytes } of this.#inFlight.splice(0, firstOpen < 0 ? Infinity : firstOpen)) {
      this.#inFlightBytes -= bytes;
    }
    this.#parts.progress.sequence = this.#inFlight.length === 0 ? this.#readSequence : sequence;
    this.#responses.tell(undefined);
  }

  #onGap({ from, to, reason }: StreamGap): void {
    if (reason === 'not-recorded') {
      this.#markers.add(from);
      this.#advance(this.#readSequence);
      return;
    }
    if (reason === 'merged') return;
    this.#parts.lost.add(to - from);
    this.#parts.health.raise({
      check: 'edge',
      kind: 'lost',
      subject: 'device messages for the hub',
      message: `${to - from} messages were ${reason} before the hub had them.`,
      remedy: `Check the disk of this edge, and the retention of the stream ${outboxStream}.`,
    });
  }

  /** Stores the position, and checks whether the stream records. */
  async #tick(): Promise<void> {
    const { streams, progress, logger } = this.#parts;
    const { sequence, log } = progress;
    try {
      const leader = streams.hostOf(outboxStream);
      const { id, failingSinceMs, definition } = await leader.sourceInfo(outboxStream, singleAttempt);
      this.#isRecording = failingSinceMs === undefined && (definition.topics ?? []).join() === this.#topics.join();
      if (id !== log || sequence <= this.#storedSequence) return;
      await leader.acknowledge({ stream: outboxStream, consumer, settings: {} }, sequence, singleAttempt);
      this.#storedSequence = sequence;
    } catch (error) {
      // The next period stores the position. Until then, a restart only repeats some events.
      logger.debug('the position of the outbox is not stored', { error });
    }
  }
}
