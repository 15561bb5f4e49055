import { BoundedQueue } from '../../../base/collections/bounded-queue.ts';
import type { Clock } from '../../../base/clock.ts';
import { TurnClock } from '../../../base/time/turn-clock.ts';
import type { Progress } from '../machine/group.ts';
import { MemberProgress } from '../member-progress.ts';

/**
 * Counts the pending events of each `least-pending` group at the other end of one *lane*, the channel that carries
 * numbered events to a peer. The count has two parts: this node's events that the peer has not acknowledged, and the
 * *load* that the peer has last reported, which is the number of events that its members have queued or running.
 *
 * A report travels in the frame of an acknowledgement, so an event moves from the first part to the second in one step.
 *
 * The members have made *progress* when the load falls, or when events are acknowledged that have not raised it.
 */
export class PendingEvents {
  readonly #clock: Clock;
  /** Each event checks how long the chosen member has been silent, for which a cached time is exact enough. */
  readonly #turnClock: TurnClock;
  /** The groups that have pending events, and idle ones for the sake of their progress. */
  readonly #groups = new Map<string, GroupCount>();
  /** In sequence order. The lane's limit on unacknowledged events bounds this queue. */
  readonly #unacknowledged = new BoundedQueue<GroupRange>(2 ** 30);
  /** The range that was queued last. While it has events, the next one may extend it. */
  #newest: GroupRange | undefined;
  /** The entry of `#groups` that was found last. Each choice of a member looks up its group twice on every lane. */
  #lastFound: GroupCount | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#turnClock = new TurnClock(clock);
  }

  progressOf(group: string): Progress | undefined {
    return this.#find(group)?.progress;
  }

  countOf(group: string): number {
    const count = this.#find(group);
    return count === undefined ? 0 : count.unacknowledged + count.load;
  }

  /** Counts the event with this sequence number for a group. */
  add(number: number, group: string): void {
    const count = this.#getOrCreate(group);
    count.progress.begin();
    count.unacknowledged += 1;
    const newest = this.#newest;
    if (newest?.count === count && newest.to === number - 1 && newest.from <= newest.to) {
      newest.to = number;
      return;
    }
    this.#newest = { from: number, to: number, count };
    this.#unacknowledged.push(this.#newest);
  }

  /** Stops counting the events up to `number`. */
  acknowledge(number: number): void {
    const queue = this.#unacknowledged;
    if (queue.size === 0) return;
    const nowMs = this.#clock.now();
    for (let first = queue.peek(); first !== undefined && first.from <= number; first = queue.peek()) {
      const { count } = first;
      const events = Math.min(first.to, number) - first.from + 1;
      first.from += events;
      if (first.from > first.to) queue.shift();
      count.unacknowledged -= events;
      if (events > count.reported) this.#finish(count, nowMs);
      count.reported = Math.max(0, count.reported - events);
    }
  }

  setLoad(group: string, load: number): void {
    const count = this.#getOrCreate(group);
    const increase = load - count.load;
    count.load = load;
    count.reported = Math.max(0, Math.min(increase, count.unacknowledged));
    if (increase > 0) count.progress.begin();
    else this.#finish(count, this.#clock.now());
  }

  /**
   * Forgets all reports. On a new connection the peer reports on a group only after it has got an event for it, so a
   * load from the last connection could keep its members idle forever.
   */
  forgetLoads(): void {
    for (const group of this.#groups.keys()) this.setLoad(group, 0);
  }

  #find(group: string): GroupCount | undefined {
    if (this.#lastFound?.group !== group) this.#lastFound = this.#groups.get(group);
    return this.#lastFound;
  }

  #getOrCreate(group: string): GroupCount {
    let count = this.#find(group);
    if (count === undefined) {
      count = { group, unacknowledged: 0, load: 0, reported: 0, progress: new MemberProgress(this.#turnClock) };
      this.#groups.set(group, count);
    }
    return count;
  }

  #finish({ group, unacknowledged, load, progress }: GroupCount, nowMs: number): void {
    const isIdle = unacknowledged + load === 0;
    progress.finish(nowMs, isIdle);
    if (!isIdle || this.#groups.size <= retainedGroupsMax) return;
    this.#groups.delete(group);
    this.#lastFound = undefined;
  }
}

/** Consecutive sequence numbers of one group's events. Both ends are included. */
interface GroupRange {
  from: number;
  to: number;
  readonly count: GroupCount;
}

interface GroupCount {
  readonly group: string;
  unacknowledged: number;
  load: number;
  /** The unacknowledged events that the load includes already, because a report precedes its acknowledgement. */
  reported: number;
  readonly progress: MemberProgress;
}

/** A program may keep creating groups with new names. Beyond this number, a group is forgotten when it becomes idle. */
const retainedGroupsMax = 256;
