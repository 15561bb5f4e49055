import type { Clock } from '../../base/clock.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { MemberEvent } from './api.ts';

/**
 * Delivers member events to listeners in order, and never while the state machine runs, because a listener may call the
 * membership again. Events caused by a datagram or a tick are delivered at its end, and those caused by a user's call
 * in the next turn.
 */
export class MemberNotifier {
  readonly #clock: Clock;
  readonly #listeners = new Listeners<MemberEvent>();
  #queuedEvents: MemberEvent[] = [];
  #isNotifying = false;
  #isFlushScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  listen(listener: (event: MemberEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** Queues an event until the next `flush`. */
  add(event: MemberEvent): void {
    this.#queuedEvents.push(event);
  }

  /** Delivers the queued events to the listeners. */
  flush(): void {
    if (this.#isNotifying) return;
    this.#isNotifying = true;
    try {
      // Listeners may cause further events, which are delivered afterwards.
      while (this.#queuedEvents.length > 0) {
        const events = this.#queuedEvents;
        this.#queuedEvents = [];
        for (const event of events) this.#listeners.tell(event);
      }
    } finally {
      this.#isNotifying = false;
    }
  }

  /** Schedules a `flush` after this turn of the event loop. */
  flushLater(): void {
    if (this.#isFlushScheduled || this.#queuedEvents.length === 0) return;
    this.#isFlushScheduled = true;
    this.#clock.afterTurn(() => {
      this.#isFlushScheduled = false;
      this.flush();
    });
  }
}
