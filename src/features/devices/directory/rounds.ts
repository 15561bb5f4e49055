import { after, type CancelTimer } from '../../../core/clock.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';

const pauseMsMax = 300_000;

/** Repeats a check: soon after a change or a failure, then with doubling pauses. Two checks never run at once. */
export class Rounds {
  readonly #context: DirectoryContext;
  readonly #firstMs: number;
  readonly #check: () => Promise<void>;
  #pauseMs = pauseMsMax;
  #dueAt = Infinity;
  #cancel: CancelTimer | undefined;
  #state: 'waiting' | 'running' | 'stopped' = 'waiting';

  constructor(context: DirectoryContext, firstMs: number, check: () => Promise<void>) {
    this.#context = context;
    this.#firstMs = firstMs;
    this.#check = check;
    this.#schedule(pauseMsMax);
  }

  /** Begins again with the shortest pause. */
  restart(delayMs: number = this.#firstMs): void {
    this.#pauseMs = this.#firstMs;
    this.#schedule(delayMs);
  }

  stop(): void {
    this.#state = 'stopped';
    this.#cancel?.();
  }

  #schedule(delayMs: number): void {
    const { clock } = this.#context;
    const dueAt = after(clock.now(), delayMs);
    if (this.#state !== 'waiting' || dueAt >= this.#dueAt) return;
    this.#cancel?.();
    this.#dueAt = dueAt;
    this.#cancel = clock.setTimer(dueAt, () => {
      this.#state = 'running';
      void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#dueAt = Infinity;
    this.#pauseMs = Math.min(2 * this.#pauseMs, pauseMsMax);
    try {
      await this.#check();
    } catch (error) {
      reportRetry(this.#context, error);
      this.#pauseMs = this.#firstMs;
    }
    if (this.#state === 'running') this.#state = 'waiting';
    this.#schedule(this.#pauseMs);
  }
}
