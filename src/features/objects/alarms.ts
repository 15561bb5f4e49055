import { after, type Clock } from '../../base/clock.ts';
import { TimerWheel, type WheelEntry } from '../../base/time/timer-wheel.ts';

interface Alarm extends WheelEntry {
  /** The slot of the object: the group of keys that moves between nodes as a whole. */
  readonly slot: number;
  readonly key: string;
  atMs: number;
  isFiring: boolean;
}

export interface AlarmsDeps {
  readonly clock: Clock;
  /** The current time on the clock in which alarm times are given. */
  readonly nowMs: () => number;
  /** Does the work that is due for an object. Resolves with false if that failed, and never rejects. */
  readonly fire: (key: string) => Promise<boolean>;
}

/**
 * Wakes keyed objects when a timer, a reminder or a delivery is due. It holds one alarm per object, like an alarm clock, and
 * is unrelated to the alarms of rules. An alarm keeps firing until it is cleared or set to a later time.
 */
export class Alarms {
  readonly #deps: AlarmsDeps;
  readonly #wheel: TimerWheel;
  readonly #slots = new Map<number, Map<string, Alarm>>();
  /**
   * Alarms that are due, and wait for the end of the event loop's turn, or until fewer than `firingMax` are firing.
   */
  readonly #due = new Set<Alarm>();
  #firingCount = 0;
  #isFiringScheduled = false;

  constructor(deps: AlarmsDeps) {
    this.#deps = deps;
    this.#wheel = new TimerWheel(deps.clock);
  }

  /** Sets the alarm of an object. `undefined` clears it. */
  set(slot: number, key: string, atMs: number | undefined): void {
    const alarms = this.#slots.get(slot) ?? new Map<string, Alarm>();
    const alarm = alarms.get(key) ?? this.#create(slot, key);
    this.#disarm(alarm);
    if (atMs === undefined) {
      alarms.delete(key);
      return;
    }
    this.#slots.set(slot, alarms.set(key, alarm));
    alarm.atMs = atMs;
    if (!alarm.isFiring) this.#arm(alarm, 0);
  }

  clearSlot(slot: number): void {
    for (const alarm of this.#slots.get(slot)?.values() ?? []) this.#disarm(alarm);
    this.#slots.delete(slot);
  }

  #create(slot: number, key: string): Alarm {
    const alarm: Alarm = {
      slot,
      key,
      atMs: 0,
      isFiring: false,
      // The bookkeeping fields of the timer wheel, with the values of an entry that is not in it.
      wheelNext: undefined,
      wheelPrevious: undefined,
      wheelSlot: -1,
      wheelTick: 0,
      onDeadline: () => this.#arm(alarm, 0),
    };
    return alarm;
  }

  #arm(alarm: Alarm, waitMsMin: number): void {
    const { clock, nowMs } = this.#deps;
    const waitMs = Math.max(waitMsMin, Math.min(alarm.atMs - nowMs(), checkMs));
    if (waitMs > 0) {
      clock.expect?.(clock.wallMs() + alarm.atMs - nowMs(), checkMs);
      this.#wheel.set(alarm, after(clock.now(), Math.ceil(waitMs)));
      return;
    }
    this.#due.add(alarm);
    this.#scheduleFiring();
  }

  #disarm(alarm: Alarm): void {
    this.#wheel.cancel(alarm);
    this.#due.delete(alarm);
  }

  #scheduleFiring(): void {
    if (this.#isFiringScheduled || this.#due.size === 0) return;
    this.#isFiringScheduled = true;
    this.#deps.clock.afterTurn(() => {
      this.#isFiringScheduled = false;
      for (const alarm of this.#due) {
        if (this.#firingCount >= firingMax) return;
        void this.#fire(alarm);
      }
    });
  }

  async #fire(alarm: Alarm): Promise<void> {
    this.#due.delete(alarm);
    alarm.isFiring = true;
    this.#firingCount += 1;
    const hasRun = await this.#deps.fire(alarm.key);
    this.#firingCount -= 1;
    alarm.isFiring = false;
    if (this.#slots.get(alarm.slot)?.get(alarm.key) === alarm) this.#arm(alarm, hasRun ? 0 : retryMs);
    this.#scheduleFiring();
  }
}

/** Maximum number of alarms that fire concurrently. After a restart, many reminders are due together. */
const firingMax = 1024;
/** Maximum wait before the time is checked again, because the wall clock may jump. */
const checkMs = 600_000;
const retryMs = 1000;
