import { ignoringSink } from '../../link/machine/ignoring-sink.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Clock } from '../../../base/clock.ts';
import { SliceQueue } from '../../../base/time/slices.ts';
import type { Gap } from '../api.ts';
import { streamErrorCodes, type IncomingStream, type StreamSink } from '../../link/api.ts';
import type { BusCore } from '../bus-core.ts';
import type { BusMetrics } from '../bus-metrics.ts';
import type { Deliverer } from './deliverer.ts';
import { type ReceivedEvent, InLane } from '../lanes/in-lane.ts';
import { LaneFeed } from './lane-feed.ts';
import { readHello } from '../lanes/lane-hello.ts';
import type { Peer } from './peer.ts';
import { usesSharedLane } from '../subscribe-options.ts';
import type { Subscriber } from '../subscriber.ts';

export interface LaneAcceptorDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly core: BusCore;
  readonly meter: BusMetrics;
  readonly deliverer: Deliverer;
  onMalformed(peer: Peer): void;
}

/**
 * Accepts the lanes that peers open. Passes their events to the `Deliverer`, and reports *gaps*, ranges of events that
 * were lost on the way, to the affected subscriptions.
 *
 * A *lane* is an RSocket channel on which a peer sends numbered events, and its *window* tracks those numbers across
 * reconnects. Each lane has a key. The empty key means the shared lane, which serves all ordinary subscriptions. A
 * *lossless* subscription (`overflow: 'block'`) has its own lane from each peer, whose key is the subscription's
 * creation number (`order`).
 */
export class LaneAcceptor {
  readonly #deps: LaneAcceptorDeps;
  readonly #losslessByKey = new Map<string, Subscriber>();
  readonly #feeds = new Map<Subscriber, LaneFeed>();
  readonly #slices: SliceQueue;
  readonly #log: LimitedLog;

  constructor(deps: LaneAcceptorDeps) {
    this.#deps = deps;
    this.#slices = new SliceQueue(deps.clock);
    this.#log = new LimitedLog(deps.logger, deps.clock);
  }

  /** Allows peers to open lanes for this lossless subscription. */
  addLossless(subscriber: Subscriber): void {
    this.#losslessByKey.set(String(subscriber.order), subscriber);
  }

  removeLossless(subscriber: Subscriber): void {
    this.#losslessByKey.delete(String(subscriber.order));
    this.#feeds.delete(subscriber);
  }

  /**
   * Handles a channel that a peer has opened. Its first message, the *hello*, names the lane. Rejects the channel if
   * the peer or the subscription is unknown.
   */
  accept(peer: Peer | undefined, incoming: IncomingStream): StreamSink {
    const { stream } = incoming;
    const hello = incoming.interaction === 'channel' ? readHello(incoming.payload.metadata()) : undefined;
    const losslessSubscriber = hello === undefined ? undefined : this.#losslessByKey.get(hello.key);
    if (hello === undefined || peer === undefined || (hello.key !== '' && losslessSubscriber === undefined)) {
      stream.fail(streamErrorCodes.rejected, emptyBytes);
      return ignoringSink;
    }
    const { key } = hello;
    peer.inLanes.get(key)?.close();
    const { window, reports, isResumed, replacedWindow } = peer.openWindow(hello);
    // The peer has restarted its numbering without ending the old window. Any events that it sent after the last
    // received one are lost, and their number is unknown.
    if (replacedWindow !== undefined && !replacedWindow.finished) {
      this.#reportGap(peer, key, { from: replacedWindow.last + 1, to: undefined });
    }
    const { clock, core, meter, deliverer } = this.#deps;
    const host = {
      clock,
      slices: this.#slices,
      onEvent: (event: ReceivedEvent) => deliverer.deliver(peer, losslessSubscriber, event),
      findLoad: (group: string) => core.delivery.findLoad(group, losslessSubscriber),
      onGap: (_: InLane, range: LostRange) => this.#reportGap(peer, key, range),
      onMalformed: () => this.#deps.onMalformed(peer),
      onError: (error: unknown) => this.#onError(peer, error),
      onSkipped: () => meter.malformed.add(),
      onUnknownRecord: () => meter.unknownRecords.add(),
    };
    const lane = new InLane(host, { key, window, reports, stream, dictionary: peer.vocabulary });
    peer.inLanes.set(key, lane);
    if (losslessSubscriber === undefined) {
      lane.begin(isResumed, sharedCredit);
      return lane.sink(createCreditRefill(lane));
    }
    // A lossless lane starts without credit. Its `LaneFeed` grants credit as the subscription's queue has space.
    lane.begin(isResumed, 0);
    const feed = this.#feedOf(losslessSubscriber);
    feed.add(lane);
    return lane.sink(() => feed.onFrameReceived(lane));
  }

  /**
   * Reports gaps for a peer that is gone or has restarted. A peer that stops gracefully sends the last sequence number
   * of each lane, which marks the window as `finished`. On any other lane, events may have been lost in transit.
   */
  onPeerEnded(peer: Peer): void {
    for (const [key, window] of peer.windows) {
      if (!window.finished) this.#reportGap(peer, key, { from: window.last + 1, to: undefined });
    }
  }

  #onError({ id: { name: node } }: Peer, error: unknown): void {
    this.#log.warn('events from a peer could not be delivered', { node, error });
  }

  #feedOf(lossless: Subscriber): LaneFeed {
    const feed = this.#feeds.get(lossless) ?? new LaneFeed(lossless);
    this.#feeds.set(lossless, feed);
    return feed;
  }

  #reportGap(peer: Peer, key: string, range: LostRange): void {
    const { core, meter, logger } = this.#deps;
    const gap: Gap = { node: peer.id.name, epoch: peer.id.epoch, from: range.from, to: range.to };
    meter.gaps.add();
    logger.info('events from a peer were lost on the way here', { ...gap });
    if (key !== '') {
      this.#losslessByKey.get(key)?.reportGap(gap);
      return;
    }
    for (const subscriber of core.subscribers()) {
      // The option `broker` means that the subscription gets events from other nodes.
      if (subscriber.options.broker && usesSharedLane(subscriber.options)) subscriber.reportGap(gap);
    }
  }
}

interface LostRange {
  readonly from: number;
  /** The last lost sequence number, or `undefined` if the end of the gap is unknown. */
  readonly to: number | undefined;
}

/**
 * Number of frames (batches of events) that a peer may send on the shared lane before it needs new credit. It must
 * cover all frames that the peer produces in one event loop turn, or the peer would stall in each turn until new credit
 * arrives. Those can be many: with values of 4 KiB, a frame holds only three events. The connection has its own limit
 * on buffered bytes.
 */
const sharedCredit = 256;

/** Returns a callback for each received frame, which returns credit whenever half of it is used. */
function createCreditRefill(lane: InLane): () => void {
  let usedCredit = 0;
  return () => {
    usedCredit += 1;
    if (usedCredit < sharedCredit / 2) return;
    lane.request(usedCredit);
    usedCredit = 0;
  };
}
