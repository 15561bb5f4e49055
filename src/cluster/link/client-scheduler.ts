import type { Clock } from '../../base/clock.js';
import { endTurnWith, type Sliced } from '../../base/time/slices.js';

/** Work of one link that can pause after each step. */
export interface ClientWork {
  readonly isDone: boolean;
  /** Returns its cost, in frames. It MUST NOT throw. */
  step(): number;
}

/** The time alone is no measure, because a frame also leaves work for promise callbacks and timers. */
export const clientFramesPerTurn = 256;
const clientMsPerTurn = 10;

/** Limits what the links of all RSocket clients and edges do in one turn of the event loop. Beyond it the logins take turns, and so do the links of each. */
export class ClientScheduler {
  readonly #clock: Clock;
  readonly #waiting = new Map<string, Set<ClientWork>>();
  #frames = 0;
  #spentMs = 0;
  #isPlanned = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Does as much of the work now as the turn allows, and the rest in later turns. */
  run(login: string, work: ClientWork): void {
    while (!work.isDone && this.#waiting.size === 0 && this.#hasCapacity) this.#step(work);
    if (!work.isDone) this.#waiting.set(login, (this.#waiting.get(login) ?? new Set()).add(work));
  }

  /** The same for work of which each slice costs as much as a frame. */
  runSliced(login: string, slices: Sliced<void>): void {
    const work = {
      isDone: false,
      step: (): number => {
        work.isDone = slices.next().done === true;
        return 1;
      },
    };
    this.run(login, work);
  }

  get #hasCapacity(): boolean {
    return this.#frames < clientFramesPerTurn && this.#spentMs < clientMsPerTurn;
  }

  #step(work: ClientWork): void {
    if (!this.#isPlanned) endTurnWith(this.#clock, this.#renew);
    this.#isPlanned = true;
    const begunAt = this.#clock.now();
    const frames = work.step();
    this.#frames += frames;
    this.#spentMs += this.#clock.now() - begunAt;
  }

  /** The loop also visits what it puts back at the end. */
  readonly #renew = (): void => {
    if (this.#spentMs >= 2 * clientMsPerTurn) {
      // This turn is long enough without a second time slice.
      this.#spentMs = clientMsPerTurn;
      endTurnWith(this.#clock, this.#renew);
      return;
    }
    this.#isPlanned = false;
    this.#frames = 0;
    this.#spentMs = 0;
    for (const [login, works] of this.#waiting) {
      if (!this.#hasCapacity) return;
      const [work] = works;
      if (work !== undefined) {
        if (!work.isDone) this.#step(work);
        works.delete(work);
        if (!work.isDone) works.add(work);
      }
      this.#waiting.delete(login);
      if (works.size > 0) this.#waiting.set(login, works);
    }
  };
}
