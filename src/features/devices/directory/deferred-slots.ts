import type { CancelTimer, Clock, MonotonicMs } from '../../../base/clock.ts';
import { atGrid, nextOnGrid } from '../../../base/time/grid.ts';

/** Callbacks of `DeferredSlots`. */
export interface DeferredSlotsCallbacks {
  /** Returns the minimum time for which a slot waits. It also applies to the slots that are already waiting. */
  findDelayMs(): number;
  /** While this returns true, all due slots are sent, without the limit on slots per tick. */
  isUrgent(): boolean;
  /** Starts the write of one device's values. */
  send(name: string): void;
}

const tickMs = 250;
/** Slots sent per tick. At this rate each of 1,024 slots is sent within 32 s. */
const slotsPerTick = 8;
/** A tick sends no further slot once it has sent this many devices. */
const namesPerTick = 250;
/**
 * The rate is defined per tick, but unless they are urgent, the slots of four ticks are sent together at the start of
 * each round, so that they share network writes and disk syncs.
 */
const roundMs = 1000;

/**
 * Schedules the writes of latest values to device records when there is no hurry, because a backup on another node
 * already has the values. Records are grouped in slots, and one write can store all devices of a slot. The slots are
 * therefore sent in rotation, so that the number of writes does not grow with the number of reports. While few slots
 * are pending, each is sent right after its delay.
 */
export class DeferredSlots {
  readonly #clock: Clock;
  readonly #callbacks: DeferredSlotsCallbacks;
  /** Pending slots, in the order in which they will be sent. */
  readonly #slots = new Map<number, { readonly since: MonotonicMs; readonly names: Set<string> }>();
  #cancel: CancelTimer | undefined;
  #roundEnd = -Infinity;

  constructor(clock: Clock, callbacks: DeferredSlotsCallbacks) {
    this.#clock = clock;
    this.#callbacks = callbacks;
  }

  /** Counts the pending devices. */
  count(): number {
    let count = 0;
    for (const { names } of this.#slots.values()) count += names.size;
    return count;
  }

  add(slot: number, name: string): void {
    if (this.#slots.get(slot)?.names.add(name) !== undefined) return;
    this.#slots.set(slot, { since: this.#clock.now(), names: new Set([name]) });
    // `atGrid` fires at the next multiple of the interval, so that the periodic timers of a node wake it only once.
    this.#cancel ??= atGrid(this.#clock, tickMs, this.#tick);
  }

  /** Removes a device, and returns whether it was pending. */
  delete(slot: number, name: string): boolean {
    const names = this.#slots.get(slot)?.names;
    if (names?.delete(name) !== true) return false;
    if (names.size === 0) this.#slots.delete(slot);
    return true;
  }

  /** Sends all pending devices immediately. */
  flush(): void {
    for (const { names } of this.#slots.values()) for (const name of names) this.#callbacks.send(name);
    this.clear();
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#slots.clear();
  }

  readonly #tick = (): void => {
    const now = this.#clock.now();
    if (this.#callbacks.isUrgent()) this.#sendDue(now, Infinity);
    else if (now >= this.#roundEnd) {
      this.#roundEnd = nextOnGrid(this.#clock, roundMs);
      for (let at: number = now; at < this.#roundEnd; at += tickMs) this.#sendDue(at, slotsPerTick);
    }
    this.#cancel = this.#slots.size > 0 ? atGrid(this.#clock, tickMs, this.#tick) : undefined;
  };

  /** Sends the slots that are due in the tick at time `at`. */
  #sendDue(at: number, slotsMax: number): void {
    const delayMs = this.#callbacks.findDelayMs();
    let slotCapacity = slotsMax;
    let nameCapacity = namesPerTick;
    for (const [slot, { since, names }] of this.#slots) {
      if (slotCapacity === 0 || nameCapacity <= 0 || at - since < delayMs) break;
      slotCapacity -= 1;
      nameCapacity -= names.size;
      this.#slots.delete(slot);
      for (const name of names) this.#callbacks.send(name);
    }
  }
}
