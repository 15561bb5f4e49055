import type { Clock } from '../../../core/clock.js';
import { countSteps, type Sliced, SliceQueue } from '../../../core/time/slices.js';
import { FilterTree } from '../../../io/mqtt/machine/filter-tree.js';

const deletesPerSlice = 500;

/** The filters of all slots of a node. A session or a slot ends in one step, so its filters stop matching at once, and leave the tree later. */
export class StoredSubscribers<Subscriber> {
  readonly #tree = new FilterTree<Subscriber>();
  readonly #slices: SliceQueue;
  /** With their filters. */
  readonly #ended = new Map<Subscriber, string>();
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#slices = new SliceQueue(clock);
  }

  /** A subscriber has one filter, and is added once. */
  add(filter: string, subscriber: Subscriber): void {
    this.#tree.add(filter, subscriber);
  }

  delete(filter: string, subscriber: Subscriber): void {
    this.#ended.set(subscriber, filter);
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    this.#slices.add(this.#sweep());
  }

  match(topic: string, found: (subscribers: ReadonlySet<Subscriber>) => void): void {
    if (this.#ended.size === 0) this.#tree.match(topic, found);
    else this.#tree.match(topic, (all) => found(new Set([...all].filter((one) => !this.#ended.has(one)))));
  }

  *#sweep(): Sliced<void> {
    const isFull = countSteps(deletesPerSlice);
    for (const [subscriber, filter] of this.#ended) {
      this.#tree.delete(filter, subscriber);
      this.#ended.delete(subscriber);
      if (isFull()) yield;
    }
    this.#isSweeping = false;
  }
}
