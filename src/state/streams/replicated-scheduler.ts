import { emptyBytes } from '../../base/bytes.ts';
import { after } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { TimerQueue } from '../../base/time/timer-queue.ts';
import { dueNowMs } from '../../base/time/cautious-time.ts';
import type { CallResult, OwnedCall, PlacedRole, Placement } from '../placement/api.ts';
import {
  type ScheduledEvent,
  scheduledEventToBytes,
  timerDelayMaxMs,
  publishScheduledEvent,
  scheduledMax,
  type SchedulerParts,
  sortKeys,
} from './scheduler.ts';

/** The placement role that stores scheduled events. It has one slot, so that they keep their order. */
export const schedulerRole = '$later';

export interface ReplicatedSchedulerParts extends Pick<
  SchedulerParts,
  'self' | 'sinks' | 'codec' | 'clock' | 'logger'
> {
  readonly placement: Placement;
  /** An id that is unique for each start of the node. */
  readonly instanceId: string;
}

/** Timeout for storing an event. It is longer than a failover. */
const scheduleTimeoutMs = 15_000;
const retryMs = 100;

/**
 * Implements `publishAt` with several replicas, so that a scheduled event survives the loss of a node.
 *
 * The events are stored in placement, the replicated key-value store for small state. A _role_ is one namespace of it,
 * and a _slot_ is a group of keys with one owner node. This role has only slot 0, whose owner publishes the events when
 * they are due.
 *
 * A key consists of the due time, a counter, and an id that is unique to this start of the node. It is deleted only
 * when the _sinks_ of the event (the streams, rules and bridges that select its topic) have accepted it.
 */
export class ReplicatedScheduler {
  readonly #parts: ReplicatedSchedulerParts;
  readonly #alarm: Alarm;
  #role: PlacedRole | undefined;
  /** The keys of the scheduled events, by due time. Empty unless this node owns the slot. */
  #dueQueue = new TimerQueue<string>();
  #counter = 0;

  constructor(parts: ReplicatedSchedulerParts) {
    this.#parts = parts;
    this.#alarm = new Alarm(parts.clock, () => this.#publishDue());
  }

  /** Joins the placement role. A cluster that never calls `publishAt` does not have the role. */
  join(): void {
    this.#role ??= this.#parts.placement.join({
      name: schedulerRole,
      slots: 1,
      strict: true,
      handle: (call) => this.#handleScheduleCall(call),
      loaded: () => this.#load(),
      released: () => void (this.#dueQueue = new TimerQueue()),
    });
  }

  /**
   * Resolves when two disks or more have the event. Rejects with `disk-full` while the state store of a replica is
   * full.
   */
  async schedule(event: ScheduledEvent, atMs: number): Promise<void> {
    const { placement, instanceId: life } = this.#parts;
    const body = scheduledEventToBytes(event, this.#parts);
    this.join();
    const key = `${atMs} ${(this.#counter += 1)} ${life}`;
    // `repeat` allows retries, which are safe because they store the same key.
    await placement.call({ role: schedulerRole, key, body, repeat: true, timeoutMs: scheduleTimeoutMs });
  }

  stop(): void {
    this.#alarm.stop();
  }

  /** Handles a `schedule` call on the owner. The event is queued once the replicas have confirmed it. */
  #handleScheduleCall({ key, body }: OwnedCall): CallResult {
    const dueQueue = this.#dueQueue;
    if (dueQueue.size >= scheduledMax) {
      throw new ClusterError('overloaded', `${scheduledMax} events wait for their time in this cluster`);
    }
    // Refuse the event if a replica of the slot has no space left, because placement cannot roll the write back.
    const capacityError = this.#role?.findRoomFault?.(0);
    if (capacityError !== undefined) throw capacityError;
    const confirmed = (): void => {
      dueQueue.add(Number(key.split(' ')[0]), key);
      this.#setAlarm(0);
    };
    return { answer: emptyBytes, change: { value: body }, confirmed };
  }

  #load(): void {
    const keys = Array.from(this.#role?.records(0) ?? [], ([key]) => key);
    for (const key of sortKeys(keys)) this.#dueQueue.add(Number(key.split(' ')[0]), key);
    this.#setAlarm(0);
  }

  #setAlarm(delayMinMs: number): void {
    if (this.#dueQueue.size === 0) return;
    const { clock } = this.#parts;
    // Tells a simulated clock when the next event is due. The timer's delay is capped, so that a jump of the wall clock
    // is noticed.
    clock.expect?.(this.#dueQueue.nextMs, timerDelayMaxMs);
    this.#alarm.set(
      after(clock.now(), Math.min(timerDelayMaxMs, Math.max(delayMinMs, this.#dueQueue.nextMs - dueNowMs(clock)))),
    );
  }

  #publishDue(): void {
    const role = this.#role;
    if (role?.isServing(0) !== true) {
      this.#setAlarm(retryMs);
      return;
    }
    const nowMs = dueNowMs(this.#parts.clock);
    for (let key = this.#dueQueue.take(nowMs); key !== undefined; key = this.#dueQueue.take(nowMs)) {
      void this.#publish(role, key);
    }
    this.#setAlarm(0);
  }

  async #publish(role: PlacedRole, key: string): Promise<void> {
    // If this node stops, the key stays, so that the next owner publishes the event.
    if (!(await publishScheduledEvent(role.read(key) ?? emptyBytes, key, this.#parts))) return;
    // Writing `undefined` deletes the key.
    await role.write(key, undefined).catch((error: unknown) => {
      this.#parts.logger.debug('the next owner publishes an event once more', { key, error });
    });
  }
}
