import { laneBatchMax } from '../subscribe-options.ts';
import type { Subscriber } from '../subscriber.ts';

/**
 * Backpressure across nodes for one subscription with `overflow: 'block'`. Each peer sends to it on its own channel, or
 * *lane*, and may send a *frame*, one batch of up to `#batchMax` events, only when it has *credit* for it. This class
 * grants credit for a frame only after it has reserved queue space for a full batch, so no event has to be dropped.
 *
 * An idle peer never uses its credit, so a few idle peers could reserve the whole queue and starve the others. Each
 * lane therefore enlarges the queue by one batch, which only that lane may use. Credit for further frames comes from
 * the subscription's normal capacity, the *shared space*. Lanes may reserve three quarters of it, and the rest is left
 * for events that this node publishes.
 *
 * The subscription's `state` has the counters, in events:
 * - `laneCapacity`: the space that all lanes have added, one batch each.
 * - `laneCapacityWithheld`: the added space of those lanes that have no credit now. Nobody else may use it.
 * - `reserved`: the space for frames that have credit and have not arrived yet.
 */
export class LaneFeed {
  readonly #subscriber: Subscriber;
  readonly #batchMax: number;
  /** The part of the shared space that lanes may reserve. */
  readonly #reservedMax: number;
  /** The unused credit of each lane, in frames. The map's order is the round-robin order. */
  readonly #creditByLane = new Map<FedLane, number>();
  #isGranting = false;

  constructor(subscriber: Subscriber) {
    const { queueMax, concurrency } = subscriber.options;
    this.#subscriber = subscriber;
    this.#batchMax = laneBatchMax(subscriber.options);
    this.#reservedMax = Math.max(this.#batchMax, Math.floor(((queueMax + concurrency) * 3) / 4));
    subscriber.state.onProgress = (): void => this.#grant();
  }

  add(lane: FedLane): void {
    this.#creditByLane.set(lane, 0);
    this.#subscriber.state.laneCapacity += this.#batchMax;
    this.#subscriber.state.laneCapacityWithheld += this.#batchMax;
    this.#grant();
  }

  /** Called when a frame has arrived, and its events are queued or already handled. */
  onFrameReceived(lane: FedLane): void {
    const granted = this.#creditByLane.get(lane);
    if (granted !== undefined && granted > 0) {
      this.#creditByLane.set(lane, granted - 1);
      this.#subscriber.state.reserved -= this.#batchMax;
      if (granted === 1) this.#subscriber.state.laneCapacityWithheld += this.#batchMax;
    }
    this.#grant();
  }

  /** Grants credit round-robin, one frame at a time, while there is capacity. */
  #grant(): void {
    if (this.#isGranting) return;
    this.#isGranting = true;
    this.#removeClosedLanes();
    for (let isDone = this.#creditByLane.size === 0; !isDone;) {
      isDone = true;
      for (const [lane, granted] of this.#creditByLane) {
        if (granted >= laneCreditMax || !this.#canGrant(granted)) continue;
        this.#subscriber.state.reserved += this.#batchMax;
        if (granted === 0) this.#subscriber.state.laneCapacityWithheld -= this.#batchMax;
        // Moves the lane to the end, so that others come first next time.
        this.#creditByLane.delete(lane);
        this.#creditByLane.set(lane, granted + 1);
        lane.request(1);
        isDone = false;
        break;
      }
    }
    this.#isGranting = false;
  }

  /** Takes back the credit of lanes whose connection has ended. */
  #removeClosedLanes(): void {
    for (const [lane, granted] of this.#creditByLane) {
      if (lane.isOpen) continue;
      this.#creditByLane.delete(lane);
      this.#subscriber.state.reserved -= granted * this.#batchMax;
      this.#subscriber.state.laneCapacity -= this.#batchMax;
      if (granted === 0) this.#subscriber.state.laneCapacityWithheld -= this.#batchMax;
    }
  }

  /**
   * Checks whether a lane can get credit for another frame. A lane without credit uses the space that it has added
   * itself. A further frame needs shared space: it must stay within `#reservedMax`, and must not take the space that is
   * withheld for lanes without credit.
   */
  #canGrant(unusedCredit: number): boolean {
    const { capacity, state } = this.#subscriber;
    const { reserved, laneCapacity, laneCapacityWithheld } = state;
    if (unusedCredit === 0) return capacity >= this.#batchMax;
    const fitsSharedLimit = reserved + laneCapacityWithheld + this.#batchMax <= this.#reservedMax + laneCapacity;
    return fitsSharedLimit && capacity - laneCapacityWithheld >= this.#batchMax;
  }
}

/** A lane from a peer. */
export interface FedLane {
  readonly isOpen: boolean;
  /** Grants credit for more frames. */
  request(count: number): void;
}

/** Maximum number of frames for which one lane may have credit. */
const laneCreditMax = 4;
