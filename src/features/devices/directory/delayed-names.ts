import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../core/clock.js';

/** Gives names back a fixed time after they were added, with one timer for all. */
export class DelayedNames {
  readonly #clock: Clock;
  readonly #delayMs: number;
  readonly #gapMs: number;
  readonly #onDue: (name: string) => void;
  readonly #dueAt = new Map<string, MonotonicMs>();
  #cancel: CancelTimer | undefined;

  /** At most `namesPerGap` names are given back in `gapMs`. */
  constructor(clock: Clock, delayMs: number, gapMs: number, onDue: (name: string) => void) {
    this.#clock = clock;
    this.#delayMs = delayMs;
    this.#gapMs = gapMs;
    this.#onDue = onDue;
  }

  has(name: string): boolean {
    return this.#dueAt.has(name);
  }

  /** A name that waits already keeps its time. */
  add(name: string): void {
    if (this.#dueAt.has(name)) return;
    const dueAt = after(this.#clock.now(), this.#delayMs);
    this.#dueAt.set(name, dueAt);
    this.#cancel ??= this.#clock.setTimer(dueAt, () => this.#release());
  }

  delete(name: string): void {
    this.#dueAt.delete(name);
  }

  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#dueAt.clear();
  }

  #release(): void {
    const now = this.#clock.now();
    let room = namesPerGap;
    for (const [name, dueAt] of this.#dueAt) {
      if (dueAt > now || room === 0) {
        this.#cancel = this.#clock.setTimer(after(now, Math.max(this.#gapMs, dueAt - now)), () => this.#release());
        return;
      }
      room -= 1;
      this.#dueAt.delete(name);
      this.#onDue(name);
    }
    this.#cancel = undefined;
  }
}

const namesPerGap = 250;
