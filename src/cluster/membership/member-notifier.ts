import type { Clock } from '../../base/clock.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import type { MemberEvent } from './api.js';

/**
 * Gives member events to listeners, in order, and never while the state machine runs: a listener may call the
 * membership again. Events of a datagram or a tick follow at its end, events of a user's call in the next turn.
 */
export class MemberNotifier {
  readonly #clock: Clock;
  readonly #listeners = new Listeners<MemberEvent>();
  #waiting: MemberEvent[] = [];
  #telling = false;
  #planned = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  listen(listener: (event: MemberEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** Keeps an event until the next `flush`. */
  add(event: MemberEvent): void {
    this.#waiting.push(event);
  }

  /** Gives the kept events to the listeners. */
  flush(): void {
    if (this.#telling) return;
    this.#telling = true;
    try {
      // Calls by listeners may add further events. They follow afterwards.
      while (this.#waiting.length > 0) {
        const events = this.#waiting;
        this.#waiting = [];
        for (const event of events) this.#listeners.tell(event);
      }
    } finally {
      this.#telling = false;
    }
  }

  /** Does the same in the next turn. */
  flushLater(): void {
    if (this.#planned || this.#waiting.length === 0) return;
    this.#planned = true;
    this.#clock.afterTurn(() => {
      this.#planned = false;
      this.flush();
    });
  }
}
