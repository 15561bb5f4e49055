import { KeyLimit } from './time/rate-limit.ts';
import type { Clock } from './clock.ts';
import type { LogFields, Logger } from './logger.ts';

/**
 * Logs problems that a person must fix, at the level `warn`. Many repeat with each attempt, so each message is logged
 * at most once a minute per subject, such as a node or an address.
 */
export class WarningLog {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #logger: Logger;
  readonly #limit = new KeyLimit(60_000, 1024);

  constructor(clock: Pick<Clock, 'now'>, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** `message` MUST name the cause and the remedy. */
  warn(message: string, subject: string, fields: LogFields): void {
    if (this.#limit.take(`${subject} ${message}`, this.#clock.now())) this.#logger.warn(message, fields);
  }
}
