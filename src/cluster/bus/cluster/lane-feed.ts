import { laneBatchMax } from '../subscribe-options.js';
import type { Subscriber } from '../subscriber.js';

/**
 * Shares the queue of one lossless subscription among the lanes of all peers. A lane gets credit for an item only when
 * there is capacity for all events of that item. Each lane brings capacity for one item, so that idle lanes cannot starve the
 * others. A quarter of the common capacity is left for events of this node.
 */
export class LaneFeed {
  readonly #subscriber: Subscriber;
  readonly #batchMax: number;
  readonly #reservedMax: number;
  readonly #granted = new Map<FedLane, number>();
  #isGranting = false;

  constructor(subscriber: Subscriber) {
    const { queueMax, concurrencyMax } = subscriber.options;
    this.#subscriber = subscriber;
    this.#batchMax = laneBatchMax(subscriber.options);
    this.#reservedMax = Math.max(this.#batchMax, Math.floor(((queueMax + concurrencyMax) * 3) / 4));
    subscriber.state.onProgress = (): void => this.#grant();
  }

  add(lane: FedLane): void {
    this.#granted.set(lane, 0);
    this.#subscriber.state.laneCapacity += this.#batchMax;
    this.#subscriber.state.laneCapacityKept += this.#batchMax;
    this.#grant();
  }

  /** An item arrived; its events are now in the queue or already done. */
  taken(lane: FedLane): void {
    const granted = this.#granted.get(lane);
    if (granted !== undefined && granted > 0) {
      this.#granted.set(lane, granted - 1);
      this.#subscriber.state.reserved -= this.#batchMax;
      if (granted === 1) this.#subscriber.state.laneCapacityKept += this.#batchMax;
    }
    this.#grant();
  }

  /** Gives credit for one item to each lane in turn, while there is capacity. */
  #grant(): void {
    if (this.#isGranting) return;
    this.#isGranting = true;
    this.#sweep();
    for (let isOver = this.#granted.size === 0; !isOver;) {
      isOver = true;
      for (const [lane, granted] of this.#granted) {
        if (granted >= grantedMax || !this.#hasPlace(granted)) continue;
        this.#subscriber.state.reserved += this.#batchMax;
        if (granted === 0) this.#subscriber.state.laneCapacityKept -= this.#batchMax;
        // Moves the lane to the end, so that others come first next time.
        this.#granted.delete(lane);
        this.#granted.set(lane, granted + 1);
        lane.request(1);
        isOver = false;
        break;
      }
    }
    this.#isGranting = false;
  }

  /** Takes back the credit of lanes whose connection has ended. */
  #sweep(): void {
    for (const [lane, granted] of this.#granted) {
      if (lane.isOpen) continue;
      this.#granted.delete(lane);
      this.#subscriber.state.reserved -= granted * this.#batchMax;
      this.#subscriber.state.laneCapacity -= this.#batchMax;
      if (granted === 0) this.#subscriber.state.laneCapacityKept -= this.#batchMax;
    }
  }

  /**
   * The first item of a lane always has its own capacity. For more items it needs common capacity, not counting the capacity of
   * lanes without credit.
   */
  #hasPlace(granted: number): boolean {
    const { capacity, state } = this.#subscriber;
    const { reserved, laneCapacity, laneCapacityKept } = state;
    if (granted === 0) return capacity >= this.#batchMax;
    const isCommon = reserved + laneCapacityKept + this.#batchMax <= this.#reservedMax + laneCapacity;
    return isCommon && capacity - laneCapacityKept >= this.#batchMax;
  }
}

/** A lane from a peer. */
export interface FedLane {
  readonly isOpen: boolean;
  /** Allows more items. */
  request(count: number): void;
}

/** Most items that one lane may have credit for. */
const grantedMax = 4;
