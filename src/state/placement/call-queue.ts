import { emptySlots } from '../../base/collections/empty-slots.ts';

/** A call as its queue sees it. */
export interface QueuedCall {
  /** Later calls have higher numbers. */
  readonly sequence: number;
  /** True if the call has ended, for example by its deadline. */
  readonly isOver: boolean;
  /** Tries to send the call. If it cannot, the call returns to the queue. `hint` is the owner that a redirect named. */
  attempt(hint: string | undefined): void;
}

/**
 * Keeps this node's calls to one key in order while the key moves between owner nodes. `KeyCaller` has one queue for
 * each key with open ordered calls, and one for each call that is not ordered.
 *
 * All calls in flight take the same *route*: one link, or the handler on this node. If one is refused, or the route
 * changes, the others wait until none is in flight. Then they are resent in their original order.
 */
export class CallQueue {
  readonly role: string;
  readonly key: string;
  /** The key's hash, below `slotsMax`. Its low bits are the key's slot, the group of keys that share an owner. */
  readonly hash: number;
  /**
   * True for the separate queue of calls whose method the owner's version does not have. They wait for another owner.
   */
  readonly isParked: boolean;
  /** The next queue in the same bucket of `CallQueues`. */
  next: CallQueue | undefined = undefined;
  /** Number of calls that have not ended. */
  open = 0;
  /** Number of calls that are in flight or running. */
  sent = 0;
  /** The link, or the local role, to which the calls in flight were sent. */
  route: unknown = undefined;
  /**
   * Identifies the calls that are in flight together. It grows when a call is sent while none is in flight. The
   * receiving node refuses the rest of a series once it has refused one of its calls. 0 if the calls are not ordered.
   */
  series = 0;
  /** The owner that the last refusal named. */
  hint: string | undefined = undefined;
  #waiting: QueuedCall[] | undefined = undefined;

  constructor(role: string, key: string, hash: number, isParked = false) {
    this.isParked = isParked;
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

  /** Sends the waiting calls, unless earlier ones are still in flight. */
  resume(): void {
    const { hint } = this;
    const waiting = this.#waiting;
    if (waiting === undefined || this.sent > 0) return;
    this.#waiting = undefined;
    this.hint = undefined;
    waiting.sort((left, right) => left.sequence - right.sequence);
    for (const call of waiting) {
      if (call.isOver) continue;
      // Once a call has gone back to waiting, all later calls must wait behind it.
      if (this.hasWaiting) this.hold(call);
      else call.attempt(hint);
    }
  }
}

/**
 * A hash table of the queues that have open calls. Most calls add a queue and remove it again, which would make a `Map`
 * rehash all the time.
 */
export class CallQueues {
  readonly #buckets: (CallQueue | undefined)[] = emptySlots(bucketCount);

  /** Finds the queue of a key, or adds it. */
  queueOf(role: string, key: string, hash: number, isParked = false): CallQueue {
    const bucket = hash & (bucketCount - 1);
    const first = this.#buckets[bucket];
    for (let queue = first; queue !== undefined; queue = queue.next) {
      if (queue.key === key && queue.role === role && queue.isParked === isParked) return queue;
    }
    const queue = new CallQueue(role, key, hash, isParked);
    queue.next = first;
    this.#buckets[bucket] = queue;
    return queue;
  }

  remove(queue: CallQueue): void {
    const bucket = queue.hash & (bucketCount - 1);
    let previous = this.#buckets[bucket];
    if (previous === queue) this.#buckets[bucket] = queue.next;
    else {
      while (previous !== undefined && previous.next !== queue) previous = previous.next;
      if (previous !== undefined) previous.next = queue.next;
    }
    queue.next = undefined;
  }
}

const bucketCount = 16_384;
