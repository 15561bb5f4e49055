import { thrownToFields } from '../../base/handler-bugs.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';

/**
 * Listeners that the application has registered. If one throws or rejects, the error is logged and the others are still
 * called.
 */
export class UserListeners<T> {
  readonly #logger: Logger;
  readonly #subject: string;
  readonly #listeners = new Listeners<T>();

  /** `subject` says in the log what the listeners are for. */
  constructor(logger: Logger, subject: string) {
    this.#logger = logger;
    this.#subject = subject;
  }

  get size(): number {
    return this.#listeners.size;
  }

  add(listener: (event: T) => unknown): Unlisten {
    return this.#listeners.add((event) => {
      try {
        const result = listener(event);
        if (typeof result === 'object' && result !== null) {
          Promise.resolve(result).catch((error: unknown) => this.#report(error));
        }
      } catch (error) {
        this.#report(error);
      }
    });
  }

  notify(event: T): void {
    this.#listeners.tell(event);
  }

  #report(error: unknown): void {
    const fields = { listener: this.#subject, ...thrownToFields(error) };
    this.#logger.error('a listener of this program threw: catch the error there', fields);
  }
}
