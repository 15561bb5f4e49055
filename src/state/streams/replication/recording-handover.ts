/**
 * A leader that stops or moves hands the recording of a stream's topics over to its follower without a gap. Both
 * subscribe, and then each member of the cluster publishes a _marker_, an event on a topic that is unique to this
 * handover. The events of one member stay in order, so both nodes see the same events before its marker. The leader
 * records those, and the follower the rest.
 */
import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Partition } from '../../../base/partition.ts';
import { waitUntil } from '../../../base/time/waiting.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import { type EarlyFeed, type FeedSink, RecorderFeed } from '../recorder-feed.ts';
import type { HostedStream } from '../hosted-stream.ts';
import type { ReplicationParts } from './replication-context.ts';
import type { RecordingEnd } from './replication-peer.ts';

/** Timeout of each step in which all members take part. */
export const markerWaitMs = 2000;
/** A follower that has not become the leader within this time drops its buffered events. */
const standbyMaxMs = 60_000;

/**
 * The leader's side of the handover. The leader records nothing afterwards. If this rejects, the next leader writes a
 * gap.
 */
export async function handOverRecording(
  { leader, recorder }: HostedStream,
  follower: string,
  parts: ReplicationParts,
): Promise<void> {
  if (recorder === undefined) return;
  // The subscription of a stopped recorder has ended, or belongs to the next recorder.
  if (recorder.isStopped) throw new ClusterError('unavailable', `stream ${leader.name} is closed`);
  const { feed } = recorder;
  const { name: stream, definition } = leader;
  // Use a logging topic, so that the marker does not reach subscriptions to all topics.
  const marker = `/logging/debug/handover-${parts.newId()}`;
  const markers = new Markers(marker, parts.clock);
  // The feed's `sink` stores each event. From now on, pass it only those that precede their member's marker.
  const { sink, subscription } = feed;
  feed.sink = {
    record: (event, timing) =>
      markers.recordMarker(event) || markers.has(event.source) ? undefined : sink.record(event, timing),
    miss: sink.miss,
  };
  subscription.update([...(definition.topics ?? []), marker]);
  await Promise.all([
    subscription.ready({ scope: 'cluster', timeoutMs: markerWaitMs }),
    parts.peer(follower).standBy({ stream, marker }),
  ]);
  const members = await parts.publishMarkers(marker);
  await markers.waitFor(members);
  await recorder.finish();
  await parts.peer(follower).endRecording({ stream, marker, members });
}

/** The follower's side of the handover: buffers events until this node is the leader. */
export class Standby implements EarlyFeed {
  /** True once all markers have arrived, so that no event is missing between the two leaders. */
  isComplete = false;
  /** True once the standby was stopped or has expired, or a recorder has taken over its subscription. */
  isEnded = false;
  readonly #topics: readonly string[];
  readonly #feed: RecorderFeed;
  readonly #markers: Markers;
  readonly #cancelTimer: CancelTimer;
  readonly #sinceMs: number;
  /** The buffered events, as callbacks. The subscription limits their number. */
  readonly #buffered: ((sink: FeedSink) => void)[] = [];
  /** Members that have sent events, but no marker yet. */
  readonly #membersWithoutMarker = new Set<string>();
  #hasMissed = false;

  constructor(stream: string | Partition, marker: string, topics: readonly string[], { bus, clock }: ReplicationParts) {
    this.#topics = topics;
    this.#sinceMs = clock.wallMs();
    this.#markers = new Markers(marker, clock);
    this.#feed = new RecorderFeed(bus, stream, [...topics, marker], {
      record: (event) => this.#bufferEvent(event),
      miss: () => void (this.#hasMissed = true),
    });
    this.#cancelTimer = clock.setTimer(after(clock.now(), standbyMaxMs), () => this.stop());
  }

  ready(): Promise<void> {
    return this.#feed.subscription.ready({ scope: 'cluster', timeoutMs: markerWaitMs });
  }

  /** Completes the handover once the markers of all `members` have arrived here too. */
  async complete({ marker, members }: RecordingEnd): Promise<void> {
    if (marker !== this.#markers.topic) throw new ClusterError('unavailable', 'another handover has begun');
    await this.#markers.waitFor(members);
    this.isComplete = true;
  }

  /**
   * Called when this node has become the leader: passes the buffered events, and all later ones, to its `sink`. It
   * first reports a gap if events were dropped, or a marker is missing.
   */
  attach(sink: FeedSink): RecorderFeed {
    if (this.#hasMissed || this.#membersWithoutMarker.size > 0) sink.miss(this.#sinceMs);
    this.#end(sink);
    this.#feed.subscription.update(this.#topics);
    return this.#feed;
  }

  /** Abandons the handover. Publishers that wait for their events get an error. */
  stop(): void {
    if (this.isEnded) return;
    this.#feed.subscription.stop();
    const error = new ClusterError('unavailable', 'this node has not become the leader of the stream');
    this.#end({ record: () => Promise.reject(error), miss: () => undefined });
  }

  #end(sink: FeedSink): void {
    this.isEnded = true;
    this.#cancelTimer();
    this.#feed.sink = sink;
    for (const deliver of this.#buffered.splice(0)) deliver(sink);
  }

  #bufferEvent(event: BusEvent): Promise<void> | undefined {
    if (this.#markers.recordMarker(event)) return void this.#membersWithoutMarker.delete(event.source);
    // An event before its member's marker is the old leader's to record. If that marker never arrives, the old leader
    // may have stopped without the event, so its publisher gets an error.
    const isBeforeMarker = !this.#markers.has(event.source);
    if (isBeforeMarker) this.#membersWithoutMarker.add(event.source);
    const deliver = async (sink: FeedSink): Promise<void> => {
      if (!isBeforeMarker) await sink.record(event, 'turn');
      else if (!this.#markers.has(event.source)) {
        throw new ClusterError('unavailable', 'the stream changed its leader, and may lack this event');
      }
    };
    return new Promise((resolve) => void this.#buffered.push((sink) => resolve(deliver(sink))));
  }
}

/** Tracks the members whose marker has arrived. */
class Markers {
  readonly topic: string;
  readonly #clock: Clock;
  readonly #sources = new Set<string>();
  #onMarker: (() => void) | undefined;

  constructor(topic: string, clock: Clock) {
    this.topic = topic;
    this.#clock = clock;
  }

  has(member: string): boolean {
    return this.#sources.has(member);
  }

  /** Records a marker. Returns false if the event is not one. */
  recordMarker({ topic, source }: BusEvent): boolean {
    if (topic !== this.topic) return false;
    this.#sources.add(source);
    this.#onMarker?.();
    return true;
  }

  async waitFor(members: readonly string[]): Promise<void> {
    const missing = (): readonly string[] => members.filter((member) => !this.has(member));
    const hasAll = (): boolean => missing().length === 0;
    if (await waitUntil(this.#clock, markerWaitMs, hasAll, (check) => void (this.#onMarker = check))) return;
    throw new ClusterError('deadline-exceeded', `the last events of ${missing().join(', ')} have not arrived`);
  }
}
