import type { Clock } from '../../base/clock.ts';
import { endTurnWith, type Sliced } from '../../base/time/slices.ts';

/** Work of one link that can pause after each step. */
export interface ClientWork {
  readonly isDone: boolean;
  /** Runs one step and returns its cost, in frames. It MUST NOT throw. */
  step(): number;
}

/**
 * Frame budget per turn of the event loop. A time budget alone is not enough, because a frame also queues work for
 * promise callbacks and timers.
 */
export const clientFramesPerTurn = 256;
const clientMsPerTurn = 10;

/**
 * Keeps busy clients from blocking the event loop of a node. All RSocket clients and edges (nodes in another place that
 * connect with an account) share one budget of frames and time per *turn*, one iteration of the event loop. Work beyond
 * the budget runs in later turns, round-robin among logins, and among the links of each login.
 */
export class ClientScheduler {
  readonly #clock: Clock;
  /** Deferred work by login. The insertion order of the map and of each set is the round-robin order. */
  readonly #deferredByLogin = new Map<string, Set<ClientWork>>();
  #spentFrames = 0;
  #spentMs = 0;
  /** True while `#resetBudget` is scheduled. */
  #isResetScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Does as much of the work now as the turn allows, and the rest in later turns. */
  run(login: string, work: ClientWork): void {
    while (!work.isDone && this.#deferredByLogin.size === 0 && this.#hasCapacity) this.#step(work);
    if (!work.isDone) this.#deferredByLogin.set(login, (this.#deferredByLogin.get(login) ?? new Set()).add(work));
  }

  /** Like `run`, for a generator. Each of its slices costs one frame. */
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
    return this.#spentFrames < clientFramesPerTurn && this.#spentMs < clientMsPerTurn;
  }

  #step(work: ClientWork): void {
    if (!this.#isResetScheduled) endTurnWith(this.#clock, this.#resetBudget);
    this.#isResetScheduled = true;
    const begunAt = this.#clock.now();
    const frames = work.step();
    this.#spentFrames += frames;
    this.#spentMs += this.#clock.now() - begunAt;
  }

  /**
   * Resets the budget and runs deferred work. The loop moves each login to the end of the map, so it keeps cycling
   * until the budget or the work is used up.
   */
  readonly #resetBudget = (): void => {
    if (this.#spentMs >= 2 * clientMsPerTurn) {
      // This turn has already run long, so postpone the new budget to the next one.
      this.#spentMs = clientMsPerTurn;
      endTurnWith(this.#clock, this.#resetBudget);
      return;
    }
    this.#isResetScheduled = false;
    this.#spentFrames = 0;
    this.#spentMs = 0;
    for (const [login, pendingWork] of this.#deferredByLogin) {
      if (!this.#hasCapacity) return;
      const [work] = pendingWork;
      if (work !== undefined) {
        if (!work.isDone) this.#step(work);
        pendingWork.delete(work);
        if (!work.isDone) pendingWork.add(work);
      }
      this.#deferredByLogin.delete(login);
      if (pendingWork.size > 0) this.#deferredByLogin.set(login, pendingWork);
    }
  };
}
