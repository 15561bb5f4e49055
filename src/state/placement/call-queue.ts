import { emptySlots } from '../../base/collections/empty-slots.js';

/** A call as its queue sees it. */
export interface QueuedCall {
  /** Later calls have higher numbers. */
  readonly sequence: number;
  readonly isOver: boolean;
  /** Tries to send the call. If it cannot, the call returns to the queue. */
  attempt(hint: string | undefined): void;
}

/**
 * The open calls of this node to one key, when they must run in order. Calls that are on their way together all take the same route. If one
 * comes back, or the route changes, the others wait until none is on its way. Then they are sent again in their order.
 */
export class CallQueue {
  readonly role: string;
  readonly key: string;
  /** The slot of the key in a role with the most slots. Its low bits are the slot in other roles. */
  readonly hash: number;
  /** Its calls wait for an owner that has their methods. */
  readonly isAside: boolean;
  /** The next queue in its bucket. */
  next: CallQueue | undefined = undefined;
  /** Calls that have not ended. */
  open = 0;
  /** Calls that are on their way or run. */
  sent = 0;
  /** The link or the local role that has the sent calls. */
  route: unknown = undefined;
  /** See `CallHead.series`. */
  series = 0;
  /** The owner that the last refusal named. */
  hint: string | undefined = undefined;
  #waiting: QueuedCall[] | undefined = undefined;

  constructor(role: string, key: string, hash: number, isAside = false) {
    this.isAside = isAside;
    this.role = role;
    this.key = key;
    this.hash = hash;
  }

  get hasWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  hold(call: QueuedCall): void {
    (this.#waiting ??= []).push(call);
  }

  /** Sends the waiting calls, unless earlier ones are still on their way. */
  resume(): void {
    const { hint } = this;
    const waiting = this.#waiting;
    if (waiting === undefined || this.sent > 0) return;
    this.#waiting = undefined;
    this.hint = undefined;
    waiting.sort((left, right) => left.sequence - right.sequence);
    for (const call of waiting) {
      if (call.isOver) continue;
      // Behind a call that waits again, no attempt can succeed.
      if (this.hasWaiting) this.hold(call);
      else call.attempt(hint);
    }
  }
}

/** The queues with open calls. Most calls add one and remove it, and a `Map` would rebuild its table all the time. */
export class CallQueues {
  readonly #buckets: (CallQueue | undefined)[] = emptySlots(bucketCount);

  /** Finds the queue of a key, or adds it. */
  queueOf(role: string, key: string, hash: number, isAside = false): CallQueue {
    const bucket = hash & (bucketCount - 1);
    const first = this.#buckets[bucket];
    for (let queue = first; queue !== undefined; queue = queue.next) {
      if (queue.key === key && queue.role === role && queue.isAside === isAside) return queue;
    }
    const queue = new CallQueue(role, key, hash, isAside);
    queue.next = first;
    this.#buckets[bucket] = queue;
    return queue;
  }

  remove(queue: CallQueue): void {
    const bucket = queue.hash & (bucketCount - 1);
    let before = this.#buckets[bucket];
    if (before === queue) this.#buckets[bucket] = queue.next;
    else {
      while (before !== undefined && before.next !== queue) before = before.next;
      if (before !== undefined) before.next = queue.next;
    }
    queue.next = undefined;
  }
}

const bucketCount = 16_384;
