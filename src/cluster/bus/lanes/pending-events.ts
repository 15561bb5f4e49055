import { BoundedQueue } from '../../../base/collections/bounded-queue.js';

/**
 * Counts the pending events of each `least-pending` group at the other end of one *lane*, the channel that carries
 * numbered events to a peer. The count has two parts: this node's events that the peer has not acknowledged, and the
 * *load* that the peer has last reported, which is the number of events that its members have queued or running.
 *
 * A report travels in the frame of an acknowledgement, so an event moves from the first part to the second in one step.
 * Nodes up to release 0.3.0 report no load, and only the first part counts for them.
 */
export class PendingEvents {
  /** The groups that have pending events. */
  readonly #groups = new Map<string, GroupCount>();
  /** In sequence order. The lane's limit on unacknowledged events bounds this queue. */
  readonly #unacknowledged = new BoundedQueue<{ readonly number: number; readonly count: GroupCount }>(2 ** 30);

  countOf(group: string): number {
    const count = this.#groups.get(group);
    return count === undefined ? 0 : count.unacknowledged + count.load;
  }

  /** Counts the event with this sequence number for a group. */
  add(number: number, group: string): void {
    const count = this.#getOrCreate(group);
    count.unacknowledged += 1;
    this.#unacknowledged.push({ number, count });
  }

  /** Stops counting the events up to `number`. */
  acknowledge(number: number): void {
    const queue = this.#unacknowledged;
    for (let first = queue.peek(); first !== undefined && first.number <= number; first = queue.peek()) {
      queue.shift();
      first.count.unacknowledged -= 1;
      this.#removeIfIdle(first.count);
    }
  }

  setLoad(group: string, load: number): void {
    const count = this.#getOrCreate(group);
    count.load = load;
    this.#removeIfIdle(count);
  }

  /**
   * Forgets all reports. On a new connection the peer reports on a group only after it has got an event for it, so a
   * load from the last connection could keep its members idle forever.
   */
  forgetLoads(): void {
    for (const group of this.#groups.keys()) this.setLoad(group, 0);
  }

  #getOrCreate(group: string): GroupCount {
    let count = this.#groups.get(group);
    if (count === undefined) this.#groups.set(group, (count = { group, unacknowledged: 0, load: 0 }));
    return count;
  }

  #removeIfIdle({ group, unacknowledged, load }: GroupCount): void {
    if (unacknowledged + load === 0) this.#groups.delete(group);
  }
}

interface GroupCount {
  readonly group: string;
  unacknowledged: number;
  load: number;
}
