/**
 * The intrusive linked lists in which `ConsumerMachine` tracks the unfinished events of a consumer. A _member_ is one
 * handler or loop of a program, to which the machine delivers events.
 */

/** One event that a consumer has read and not finished. Its links belong to `WorkList` and `FlightList`. */
export interface WorkItem {
  readonly sequence: number;
  readonly key: string;
  /** The version header of a typed event. */
  readonly version: string | undefined;
  /** Deliveries so far. */
  attempt: number;
  /** The last attempt that the consumer's counters include. */
  countedAttempt: number;
  /** How often a member was lost while it had the event, since a handler last reported a result for it. */
  crashes: number;
  /** Why the event goes to the dead-letter stream. Once this is set, it is never delivered again. */
  reason: string | undefined;
  /**
   * True if the event may have crashed the leader's previous process, so each attempt is stored before the event is
   * sent.
   */
  isStoredFirst: boolean;
  /**
   * True while the event, which is suspected of a crash, waits at its member until nothing else runs in that process.
   * Until then, the delivery does not count.
   */
  needsTurn: boolean;
  /**
   * The stage of the event:
   * - `queued`: waits for a member.
   * - `behind`: waits until an earlier event of its key is finished.
   * - `parked`: waits for a member that knows its version.
   * - `flying`: is in flight to a member, or being handled by it.
   * - `resting`: waits for its retry delay.
   * - `burying`: is being written to the dead-letter stream.
   * - `finished`: is no longer in any list.
   */
  state: 'queued' | 'behind' | 'parked' | 'flying' | 'resting' | 'burying' | 'finished';
  /** The member that has the event, while it is `flying`. -1 before the first delivery. */
  member: number;
  /** The deadline of the state `flying` or `resting`. */
  dueMs: number;
  /** The next event of the same key. */
  nextOfKey: WorkItem | undefined;
  next: WorkItem | undefined;
  previous: WorkItem | undefined;
  nextFlying: WorkItem | undefined;
  previousFlying: WorkItem | undefined;
}

/** Creates an item that is in no list. */
export function createWorkItem(sequence: number, key: string, version: string | undefined): WorkItem {
  return {
    sequence,
    key,
    version,
    attempt: 0,
    countedAttempt: 0,
    crashes: 0,
    reason: undefined,
    isStoredFirst: false,
    needsTurn: false,
    state: 'queued',
    member: -1,
    dueMs: 0,
    nextOfKey: undefined,
    next: undefined,
    previous: undefined,
    nextFlying: undefined,
    previousFlying: undefined,
  };
}

/** All unfinished events in the order of their sequences. */
export class WorkList {
  first: WorkItem | undefined;
  size = 0;
  #last: WorkItem | undefined;

  append(item: WorkItem): void {
    item.previous = this.#last;
    if (this.#last === undefined) this.first = item;
    else this.#last.next = item;
    this.#last = item;
    this.size += 1;
  }

  remove(item: WorkItem): void {
    if (item.previous === undefined) this.first = item.next;
    else item.previous.next = item.next;
    if (item.next === undefined) this.#last = item.previous;
    else item.next.previous = item.previous;
    item.next = undefined;
    item.previous = undefined;
    this.size -= 1;
  }
}

/** The events in flight, ordered by deadline. All have the same timeout, so appending keeps the order. */
export class FlightList {
  first: WorkItem | undefined;
  size = 0;
  #last: WorkItem | undefined;

  append(item: WorkItem): void {
    item.previousFlying = this.#last;
    if (this.#last === undefined) this.first = item;
    else this.#last.nextFlying = item;
    this.#last = item;
    this.size += 1;
  }

  remove(item: WorkItem): void {
    if (item.previousFlying === undefined) this.first = item.nextFlying;
    else item.previousFlying.nextFlying = item.nextFlying;
    if (item.nextFlying === undefined) this.#last = item.previousFlying;
    else item.nextFlying.previousFlying = item.previousFlying;
    item.nextFlying = undefined;
    item.previousFlying = undefined;
    this.size -= 1;
  }
}
