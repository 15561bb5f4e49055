import type { MonotonicMs } from '../../../base/clock.ts';
import type { KeyStore } from './key-store.ts';

/** A longer interval between two checks means that the leader's process was stalled. */
const stallMs = 1000;

/**
 * Tracks when the sessions of the embedded registry expire. A node renews its session to show that it is alive. If it
 * stops, the Raft leader closes the session, which releases the node's locks and deletes its ephemeral keys. The
 * deadlines exist only on the leader, and a new leader gives every session its full timeout.
 */
export class SessionDeadlines {
  readonly #sessions: KeyStore['sessions'];
  /**
   * The deadline of each session. An `ending` session can no longer be renewed, because its close may already be in the
   * log.
   */
  readonly #deadlines = new Map<string, number | 'ending'>();
  #checkedAt: MonotonicMs;

  constructor(sessions: KeyStore['sessions'], now: MonotonicMs) {
    this.#sessions = sessions;
    this.#checkedAt = now;
  }

  /** Extends a session, or returns false if it has ended. Call it only after a majority has confirmed the leader. */
  renew(id: string, now: MonotonicMs): boolean {
    const session = this.#sessions.get(id);
    if (session === undefined || this.#deadlines.get(id) === 'ending') return false;
    this.#deadlines.set(id, now + session.sessionMs);
    return true;
  }

  /** Returns the expired sessions. Each is returned at every check until it is closed. */
  check(now: MonotonicMs): readonly string[] {
    const wasStalled = now - this.#checkedAt > stallMs;
    this.#checkedAt = now;
    // After a stall, skip one check, so that renewals waiting in the sockets are read first.
    if (wasStalled) return [];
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
