import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.js';

/**
 * Called with a name that is due. It may process other names too, and then returns the total count, which is at most
 * `capacity`.
 */
export type OnDue = (name: string, capacity: number) => number | void;

/** A delay queue that releases each name a fixed time after it was added, with one timer for all names. */
export class DelayedNames {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #gapMs: number;
  readonly #onDue: OnDue;
  readonly #dueAt = new Map<string, MonotonicMs>();
  #cancel: CancelTimer | undefined;

  /** At most `namesPerGap` names are released per `gapMs`. */
  constructor(clock: Clock, delayMs: number, gapMs: number, onDue: OnDue) {
    this.#clock = clock;
    this.#delayMs = delayMs;
    this.#gapMs = gapMs;
    this.#onDue = onDue;
  }

  has(name: string): boolean {
    return this.#dueAt.has(name);
  }

  /** Adds a name. One that is already pending keeps its due time. */
  add(name: string): void {
    if (this.#dueAt.has(name)) return;
    const dueAt = after(this.#clock.now(), this.#delayMs);
    this.#dueAt.set(name, dueAt);
    this.#cancel ??= this.#clock.setTimer(dueAt, () => this.#release());
  }

  /** Removes a name, and returns whether it was pending. */
  delete(name: string): boolean {
    return this.#dueAt.delete(name);
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#dueAt.clear();
  }

  #release(): void {
    const now = this.#clock.now();
    let capacity = namesPerGap;
    for (const [name, dueAt] of this.#dueAt) {
      if (dueAt > now || capacity === 0) {
        this.#cancel = this.#clock.setTimer(after(now, Math.max(this.#gapMs, dueAt - now)), () => this.#release());
        return;
      }
      this.#dueAt.delete(name);
      capacity -= this.#onDue(name, capacity) ?? 1;
    }
    this.#cancel = undefined;
  }
}

const namesPerGap = 250;
