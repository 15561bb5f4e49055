import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import type { StateTable } from '../../../io/storage/state-store.ts';

/**
 * Key of the row that exists while trimming is suspended (a *hold*), so that a restarted leader does not trim either.
 * The table's other keys are consumer names, and this is not a valid one.
 */
export const trimHoldKey = '$hold';

/**
 * Duration of a hold. The new program renews it with each attempt to join, twice a second, and this is long enough for
 * that program to restart.
 */
const holdMs = 60_000;

/**
 * Suspends the deletion of acknowledged records (`retention.untilAcknowledged`) during a deploy that changes the topics
 * of a consumer. The new program cannot join while the old one still uses the consumer. Meanwhile the consumer skips
 * the events on the new topics, so they would count as acknowledged and be deleted. `onEnd` is called when the hold
 * expires.
 */
export class TrimHold {
  readonly #table: StateTable;
  readonly #clock: Clock;
  readonly #alarm: Alarm;
  #untilMs = 0;

  constructor(table: StateTable, { clock, logger }: { clock: Clock; logger: Logger }, onEnd: () => void) {
    this.#table = table;
    this.#clock = clock;
    this.#alarm = new Alarm(clock, () => {
      if (clock.now() < this.#untilMs) return this.#alarm.set(this.#untilMs);
      try {
        table.delete(trimHoldKey);
      } catch (error) {
        logger.warn('a stream cannot store that no program waits; it is retried', { error });
        return this.#alarm.set(clock.now() + holdMs);
      }
      return onEnd();
    });
  }

  /** Starts or extends the hold. Throws if the write fails. */
  renew(): void {
    if (!this.#table.has(trimHoldKey)) this.#table.put(trimHoldKey, Uint8Array.of(1));
    this.#untilMs = this.#clock.now() + holdMs;
    this.#alarm.set(this.#untilMs);
  }

  stop(): void {
    this.#alarm.stop();
  }
}
