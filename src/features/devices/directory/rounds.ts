import { Alarm } from '../../../base/time/alarm.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';

const pauseMsMax = 300_000;

/**
 * Runs a background check of the device directory repeatedly, such as a comparison with another node. It runs soon
 * after a change or a failure, and then with exponential backoff up to five minutes. Two checks never run concurrently.
 */
export class Rounds {
  readonly #context: DirectoryContext;
  readonly #backoff: Backoff;
  readonly #check: () => Promise<void>;
  /** Number of checks since the last change or failure. It starts at `Infinity`, which gives the longest pause. */
  #quietRounds = Infinity;
  readonly #alarm: Alarm;
  #isRunning = false;

  constructor(context: DirectoryContext, firstMs: number, check: () => Promise<void>) {
    this.#context = context;
    this.#backoff = { backoffMs: firstMs, backoffMaxMs: pauseMsMax };
    this.#check = check;
    this.#alarm = new Alarm(context.clock, () => void this.#run());
    this.#schedule(pauseMsMax);
  }

  /** Resets the backoff to the shortest delay. */
  restart(delayMs: number = this.#backoff.backoffMs): void {
    this.#quietRounds = 0;
    this.#schedule(delayMs);
  }

  stop(): void {
    this.#alarm.stop();
  }

  #schedule(delayMs: number): void {
    if (!this.#isRunning) this.#alarm.set(this.#context.clock.now() + delayMs);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    this.#quietRounds += 1;
    try {
      await this.#check();
    } catch (error) {
      reportRetry(this.#context, error);
      this.#quietRounds = 0;
    }
    this.#isRunning = false;
    this.#schedule(retryDelayMs(this.#backoff, this.#quietRounds));
  }
}
