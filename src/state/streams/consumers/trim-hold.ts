import type { Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/logger.js';
import { Alarm } from '../../../base/time/alarm.js';
import type { StateTable } from '../../../io/storage/state-store.js';

/** The row is there while the hold lasts, so that the next start of the leader deletes nothing either. No consumer has this name. */
export const trimHoldKey = '$hold';

/** A waiting program asks twice a second. This is long enough for its restart. */
const holdMs = 60_000;

/** Keeps acknowledged records while a program waits for a consumer with other topics, because that consumer passes events which the program wants. */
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

  /** Begins or lengthens the hold. Throws if the disk refuses. */
  renew(): void {
    if (!this.#table.has(trimHoldKey)) this.#table.put(trimHoldKey, Uint8Array.of(1));
    this.#untilMs = this.#clock.now() + holdMs;
    this.#alarm.set(this.#untilMs);
  }

  stop(): void {
    this.#alarm.stop();
  }
}
