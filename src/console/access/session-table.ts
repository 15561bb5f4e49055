import { Revocations, type RevokedSignal } from '../../cluster/access/revocations.js';
import type { Unlisten } from '../../core/listeners.js';
import { after, type Clock, type MonotonicMs } from '../../core/clock.js';
import type { SessionUser } from './logins.js';

/** A session ends after this time in any case. */
export const sessionMs: number = 12 * 3_600_000;
const idleMs = 3_600_000;
/** At either limit the oldest session ends. */
const sessionsMax = 10_000;
const sessionsOfUserMax = 100;

interface Session {
  readonly user: SessionUser;
  readonly end: MonotonicMs;
  idleEnd: MonotonicMs;
}

/** The logins of browsers at this node, by the token in their cookie. */
export class SessionTable {
  readonly #clock: Clock;
  readonly #sessions = new Map<string, Session>();
  readonly #ends = new Revocations();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  open(token: string, user: SessionUser): void {
    const own: string[] = [];
    this.#sessions.forEach((session, key) => {
      if (session.user.user.name === user.user.name) own.push(key);
    });
    if (own.length >= sessionsOfUserMax) this.end(own[0] ?? '');
    if (this.#sessions.size >= sessionsMax) this.end(this.#sessions.keys().next().value ?? '');
    const now = this.#clock.now();
    this.#sessions.set(token, { user, end: after(now, sessionMs), idleEnd: after(now, idleMs) });
  }

  find(token: string): SessionUser | undefined {
    const session = this.#sessions.get(token);
    const now = this.#clock.now();
    if (session === undefined || now >= session.end || now >= session.idleEnd) {
      this.#sessions.delete(token);
      return undefined;
    }
    session.idleEnd = after(now, idleMs);
    return session.user;
  }

  /** Calls `handle` once when this node hears of the end of a session, which may be that of another node. */
  onEnd(token: string, handle: () => void): Unlisten {
    return this.#ends.once(token, handle);
  }

  /** Reports every end that this node hears of. */
  listen(handle: (token: string) => void): Unlisten {
    return this.#ends.listen(handle);
  }

  /** Tells of the same end, also if it has come shortly before. */
  signalOf(token: string): RevokedSignal {
    return this.#ends.signalOf(token, 0);
  }

  end(token: string): void {
    this.#sessions.delete(token);
    this.#ends.revoke(token, { why: 'its session has ended', keepsSessions: false });
  }
}
