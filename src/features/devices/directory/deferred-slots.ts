import type { CancelTimer, Clock, MonotonicMs } from '../../../base/clock.js';
import { atGrid, nextOnGrid } from '../../../base/time/grid.js';

/** What `DeferredSlots` asks and tells. */
export interface DeferredUser {
  /** False while the values may have no backup. */
  mayWait(): boolean;
  send(name: string): void;
}

const delayMs = 1000;
const tickMs = 250;
/** So each of 1,024 slots has its turn within 32 s. */
const slotsPerTick = 8;
const namesPerTick = 250;
/** The slots of all ticks of this time go at its beginning, so that they share their writes to peers and their syncs. */
const roundMs = 1000;

/**
 * The devices whose values a backup has. Their slots take turns, so that one write stores all devices of a slot, and the number of writes does not
 * grow with the reports. While few slots wait, each has its turn after about a second.
 */
export class DeferredSlots {
  readonly #clock: Clock;
  readonly #user: DeferredUser;
  /** In the order of their turns. */
  readonly #slots = new Map<number, { readonly since: MonotonicMs; readonly names: Set<string> }>();
  #cancel: CancelTimer | undefined;
  #roundEnd = -Infinity;

  constructor(clock: Clock, user: DeferredUser) {
    this.#clock = clock;
    this.#user = user;
  }

  add(slot: number, name: string): void {
    if (this.#slots.get(slot)?.names.add(name) !== undefined) return;
    this.#slots.set(slot, { since: this.#clock.now(), names: new Set([name]) });
    this.#cancel ??= atGrid(this.#clock, tickMs, this.#tick);
  }

  has(slot: number, name: string): boolean {
    return this.#slots.get(slot)?.names.has(name) === true;
  }

  /** Says whether the device was waiting. */
  delete(slot: number, name: string): boolean {
    const names = this.#slots.get(slot)?.names;
    if (names?.delete(name) !== true) return false;
    if (names.size === 0) this.#slots.delete(slot);
    return true;
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#slots.clear();
  }

  readonly #tick = (): void => {
    const now = this.#clock.now();
    if (!this.#user.mayWait()) this.#sendDue(now, Infinity);
    else if (now >= this.#roundEnd) {
      this.#roundEnd = nextOnGrid(this.#clock, roundMs);
      for (let at: number = now; at < this.#roundEnd; at += tickMs) this.#sendDue(at, slotsPerTick);
    }
    this.#cancel = this.#slots.size > 0 ? atGrid(this.#clock, tickMs, this.#tick) : undefined;
  };

  /** Sends the slots whose turn is the tick at this time. */
  #sendDue(at: number, slotsMax: number): void {
    let slotCapacity = slotsMax;
    let nameCapacity = namesPerTick;
    for (const [slot, { since, names }] of this.#slots) {
      if (slotCapacity === 0 || nameCapacity <= 0 || at - since < delayMs) break;
      slotCapacity -= 1;
      nameCapacity -= names.size;
      this.#slots.delete(slot);
      for (const name of names) this.#user.send(name);
    }
  }
}
