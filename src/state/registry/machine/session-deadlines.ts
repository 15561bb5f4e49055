import type { MonotonicMs } from '../../../base/clock.js';
import type { KeyStore } from './key-store.js';

/** A longer time between two checks means that the leader stood still. */
const stillMs = 1000;

/** When sessions end. Only the leader knows this, and each new leader gives every session its whole time again. */
export class SessionDeadlines {
  readonly #sessions: KeyStore['sessions'];
  /** A session that is `ending` can no longer be renewed, because its end may be in the log. */
  readonly #deadlines = new Map<string, number | 'ending'>();
  #checkedAt: MonotonicMs;

  constructor(sessions: KeyStore['sessions'], now: MonotonicMs) {
    this.#sessions = sessions;
    this.#checkedAt = now;
  }

  /** Call it only after a majority has confirmed the leader. Returns false if the session has ended. */
  renew(id: string, now: MonotonicMs): boolean {
    const session = this.#sessions.get(id);
    if (session === undefined || this.#deadlines.get(id) === 'ending') return false;
    this.#deadlines.set(id, now + session.sessionMs);
    return true;
  }

  /** Returns the sessions that must be closed, at each check until they are. */
  check(now: MonotonicMs): readonly string[] {
    const stoodStill = now - this.#checkedAt > stillMs;
    this.#checkedAt = now;
    // Renewals that wait in the sockets are read first.
    if (stoodStill) return [];
    for (const id of this.#deadlines.keys()) if (!this.#sessions.has(id)) this.#deadlines.delete(id);
    const ending: string[] = [];
    for (const id of this.#sessions.keys()) {
      const deadline = this.#deadlines.get(id);
      if (deadline === undefined) this.renew(id, now);
      else if (deadline === 'ending' || deadline <= now) ending.push(id);
    }
    for (const id of ending) this.#deadlines.set(id, 'ending');
    return ending;
  }
}
