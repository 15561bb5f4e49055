import { after, type CancelTimer } from '../../../core/clock.js';
import { type Backoff, retryDelayMs } from '../../../core/time/backoff.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';

const pauseMsMax = 300_000;

/** Repeats a check: soon after a change or a failure, then with doubling pauses. Two checks never run at once. */
export class Rounds {
  readonly #context: DirectoryContext;
  readonly #backoff: Backoff;
  readonly #check: () => Promise<void>;
  /** Checks since the last change or failure. */
  #quietRounds = Infinity;
  #dueAt = Infinity;
  #cancel: CancelTimer | undefined;
  #state: 'waiting' | 'running' | 'stopped' = 'waiting';

  constructor(context: DirectoryContext, firstMs: number, check: () => Promise<void>) {
    this.#context = context;
    this.#backoff = { backoffMs: firstMs, backoffMaxMs: pauseMsMax };
    this.#check = check;
    this.#schedule(pauseMsMax);
  }

  /** Begins again with the shortest pause. */
  restart(delayMs: number = this.#backoff.backoffMs): void {
    this.#quietRounds = 0;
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
    this.#quietRounds += 1;
    try {
      await this.#check();
    } catch (error) {
      reportRetry(this.#context, error);
      this.#quietRounds = 0;
    }
    if (this.#state === 'running') this.#state = 'waiting';
    this.#schedule(retryDelayMs(this.#backoff, this.#quietRounds));
  }
}
