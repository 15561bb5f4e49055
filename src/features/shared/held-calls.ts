import { after, type Clock } from '../../core/clock.js';

/** Calls whose answer waits for a change, in the order of their arrival. */
export class HeldCalls {
  readonly #waiting = new Set<() => void>();

  /** Resolves when it is woken, or after the time. */
  hold(clock: Clock, durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#waiting.delete(wake);
        // One answer then has all changes of the turn.
        clock.afterTurn(resolve);
      };
      const cancel = clock.setTimer(after(clock.now(), durationMs), wake);
      this.#waiting.add(wake);
    });
  }

  wakeFirst(): void {
    const [wake] = this.#waiting;
    wake?.();
  }

  wakeAll(): void {
    for (const wake of this.#waiting) wake();
  }
}
