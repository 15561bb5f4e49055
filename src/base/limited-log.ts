import { WindowLimit } from './time/rate-limit.ts';
import type { Clock } from './clock.ts';
import type { LogFields, Logger } from './logger.ts';

/**
 * Logs at most `linesMax` lines a minute, so that clients cannot flood the log. The next line reports the number of
 * dropped ones in `leftOut`.
 */
export class LimitedLog {
  readonly #logger: Logger;
  readonly #clock: Pick<Clock, 'now'>;
  readonly #limit: WindowLimit;
  #droppedCount = 0;

  constructor(logger: Logger, clock: Pick<Clock, 'now'>, linesMax = 20) {
    this.#logger = logger;
    this.#clock = clock;
    this.#limit = new WindowLimit(linesMax, 60_000);
  }

  error(text: string, fields: LogFields): void {
    if (this.#tryAcquire()) this.#logger.error(text, this.#withDroppedCount(fields));
  }

  warn(text: string, fields: LogFields): void {
    if (this.#tryAcquire()) this.#logger.warn(text, this.#withDroppedCount(fields));
  }

  #tryAcquire(): boolean {
    if (this.#limit.take(this.#clock.now())) return true;
    this.#droppedCount += 1;
    return false;
  }

  #withDroppedCount(fields: LogFields): LogFields {
    const leftOut = this.#droppedCount;
    this.#droppedCount = 0;
    return leftOut === 0 ? fields : { ...fields, leftOut };
  }
}
