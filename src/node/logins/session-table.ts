import { Revocations, type RevokedSignal } from '../../cluster/access/revocations.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { after, type Clock, type MonotonicMs } from '../../base/clock.ts';
import type { ConsoleUser } from './caller.ts';
import type { SessionUser } from './logins.ts';
import { ownerOf } from './token-list.ts';

/** Maximum lifetime of a session, regardless of activity. */
export const sessionMs: number = 12 * 3_600_000;
const idleMs = 3_600_000;
/**
 * Maximum number of sessions. Above it, the owner (tenant, account or user) with the most sessions loses its oldest
 * one.
 */
const sessionsMax = 10_000;
/** Maximum number of sessions per user. Above it, the user's oldest session ends. */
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
  readonly #tokensByUser = new TokenGroups(({ name, account }) => JSON.stringify([name, account]));
  readonly #tokensByOwner = new TokenGroups(toOwner);
  readonly #revocations = new Revocations();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  open(token: string, user: SessionUser): void {
    const now = this.#clock.now();
    this.#sessions.set(token, { user, end: after(now, sessionMs), idleEnd: after(now, idleMs) });
    this.#tokensByOwner.add(user.user, token);
    const userTokens = this.#tokensByUser.add(user.user, token);
    if (userTokens.size > sessionsOfUserMax) this.#endOldest(userTokens);
    if (this.#sessions.size <= sessionsMax) return;
    this.#sessions.forEach((session, key) => {
      if (hasExpired(session, now)) this.#delete(key);
    });
    if (this.#sessions.size > sessionsMax) this.#endOldest(this.#tokensByOwner.findLargest());
  }

  find(token: string): SessionUser | undefined {
    const session = this.#sessions.get(token);
    const now = this.#clock.now();
    if (session === undefined || hasExpired(session, now)) {
      this.#delete(token);
      return undefined;
    }
    session.idleEnd = after(now, idleMs);
    return session.user;
  }

  /** Calls `handle` once when this node is notified of the end of a session, which may belong to another node. */
  onEnd(token: string, handle: () => void): Unlisten {
    return this.#revocations.once(token, handle);
  }

  /** Reports every session end of which this node is notified. */
  listen(handle: (token: string) => void): Unlisten {
    return this.#revocations.listen(handle);
  }

  /** Returns a signal for the end of a session. It is already cancelled if the session ended recently. */
  signalOf(token: string): RevokedSignal {
    return this.#revocations.signalOf(token, 0);
  }

  end(token: string): void {
    this.#delete(token);
    this.#revocations.revoke(token, { why: 'its session has ended', keepsSessions: false });
  }

  #endOldest([oldest]: ReadonlySet<string>): void {
    if (oldest !== undefined) this.end(oldest);
  }

  #delete(token: string): void {
    const session = this.#sessions.get(token);
    if (session === undefined) return;
    this.#sessions.delete(token);
    for (const groups of [this.#tokensByUser, this.#tokensByOwner]) groups.delete(session.user.user, token);
  }
}

/** Session tokens grouped by a key of their user, oldest first. */
class TokenGroups {
  readonly #keyOf: (user: ConsoleUser) => string;
  readonly #groups = new Map<string, Set<string>>();

  constructor(keyOf: (user: ConsoleUser) => string) {
    this.#keyOf = keyOf;
  }

  /** Adds a token, and returns all tokens of its group. */
  add(user: ConsoleUser, token: string): ReadonlySet<string> {
    const key = this.#keyOf(user);
    const group = this.#groups.get(key) ?? new Set();
    this.#groups.set(key, group.add(token));
    return group;
  }

  delete(user: ConsoleUser, token: string): void {
    const key = this.#keyOf(user);
    const group = this.#groups.get(key);
    if (group?.delete(token) === true && group.size === 0) this.#groups.delete(key);
  }

  /** Returns the largest group. The oldest group wins a tie. */
  findLargest(): ReadonlySet<string> {
    let largest: ReadonlySet<string> = new Set();
    for (const group of this.#groups.values()) if (group.size > largest.size) largest = group;
    return largest;
  }
}

/** Returns the owner of a session: the tenant, or else the account, or else the user name. */
function toOwner({ name, account }: ConsoleUser): string {
  return account === undefined ? `name ${name}` : ownerOf(account);
}

function hasExpired({ end, idleEnd }: Session, now: MonotonicMs): boolean {
  return now >= end || now >= idleEnd;
}
