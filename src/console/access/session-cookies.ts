import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Secrets } from '../../base/secrets.ts';
import { copyText } from '../../base/text.ts';
import { RateLimit } from '../../base/time/rate-limit.ts';
import { within } from '../../base/time/waiting.ts';
import { callWire, callEachNode, nodesOf } from '../../host/operations/call-nodes.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import type { ConsoleNode } from '../console-node.ts';
import { type ConsoleRequest, readHeader } from '../http-message.ts';
import { sessionsContract } from '../../node/logins/node-logins.ts';
import type { Caller, ConsoleUser } from '../../node/logins/caller.ts';
import type { Logins, SessionUser } from '../../node/logins/logins.ts';
import type { ConsoleToken } from './console-token.ts';
import type { OidcLogin } from './oidc-login.ts';
import { PendingRevocations } from '../../node/logins/pending-revocations.ts';
import { sessionMs, type SessionTable } from '../../node/logins/session-table.ts';

const { findSession, endSession } = wiresOf(sessionsContract);

/** How long a logout waits for the node that stores the session, before it is broadcast without verification. */
const lookupWaitMs = 500;
/**
 * Rate limit for broadcasting logouts of unverified sessions. An unauthenticated client can send such logouts while a
 * node does not respond.
 */
const [unverifiedPerSecond, unverifiedBurst] = [1, 10];

/** The result of a logout. */
export interface Logout {
  /** The `set-cookie` header that clears the cookie. */
  readonly header: string;
  /** The name of the user, if there was a session. */
  readonly user: string | undefined;
  /** Set if the node that stores the session has not confirmed the logout. */
  readonly failure?: ClusterError | undefined;
}

export interface CookieParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly secrets: Secrets;
  readonly logins: Logins;
  readonly sessions: SessionTable;
  readonly consoleToken: Pick<ConsoleToken, 'resume'>;
  readonly oidc: OidcLogin | undefined;
}

/** The login that a session cookie stands for. */
export interface CookieLogin {
  readonly user: ConsoleUser | Caller;
  /** Checks whether this node has since learned of a logout or a password change. */
  readonly hasEnded: () => boolean;
}

/**
 * Opens, verifies and ends the cookie sessions of users who log in to the web console. A session is stored on the node
 * at which the user logged in, and the cookie holds a random token and the name of that node. Any node behind a load
 * balancer can therefore verify the cookie by calling that node, and a logout applies to all nodes.
 */
export class SessionCookies {
  readonly #parts: CookieParts;
  /**
   * The sessions that this console has verified recently, by token. They are known to be real, so their logout is
   * broadcast without a lookup.
   */
  readonly #verifiedSessions = new BoundedMap<string, { readonly home: string; readonly user: string }>(10_000);
  readonly #unverifiedLogouts = new RateLimit(unverifiedPerSecond, unverifiedBurst);
  /** Logouts that are retried until the node that stores the session confirms them. */
  readonly #pendingLogouts: PendingRevocations;

  constructor(parts: CookieParts) {
    const { node, clock, logger } = parts;
    this.#parts = parts;
    const end = (token: string, storingNode: string): Promise<unknown> =>
      callWire(node.rpc, endSession, token, { node: storingNode, timeoutMs: 1000 });
    this.#pendingLogouts = new PendingRevocations({ clock, logger, end, lifetimeMs: sessionMs });
  }

  stop(): void {
    this.#pendingLogouts.stop();
  }

  /** Opens a session on this node, and returns its `set-cookie` header. */
  open(request: ConsoleRequest, toSession: (token: string) => SessionUser): string {
    const { node, secrets, sessions } = this.#parts;
    const token = Array.from(secrets.randomBytes(32), (byte) => byte.toString(16).padStart(2, '0')).join('');
    sessions.open(token, toSession(token));
    return toCookie(request, `${token}.${node.name}`, sessionMs / 1000);
  }

  /**
   * Returns the login of the request's cookie, or `undefined` if there is no valid session. Rejects if the node that
   * stores the session is still a member but does not respond.
   */
  async find(request: ConsoleRequest): Promise<CookieLogin | undefined> {
    const { logins, consoleToken, oidc, sessions } = this.#parts;
    const cookie = readCookie(request);
    if (cookie === undefined) return undefined;
    const { token, home } = cookie;
    const logoutSignal = sessions.signalOf(token);
    // The local record of a logout comes first, because the node that stores the session may have missed it.
    const session = logoutSignal.cancelled ? undefined : await this.#findSession(cookie);
    // A session that was opened with a password is valid only while the account still has that password. A node that is
    // starting may not have loaded the account yet, so wait for it instead of rejecting the session.
    if (session?.user.account !== undefined && session.proof !== undefined) await logins.waitForUser(session.user.name);
    if (session === undefined || logoutSignal.cancelled) return undefined;
    this.#verifiedSessions.set(token, { home, user: session.user.name });
    // Rebuilds the user from the session, or returns `undefined` if the login is no longer valid. Only OIDC sessions
    // have `groups`.
    const resume = (): CookieLogin['user'] | undefined =>
      session.groups === undefined
        ? (logins.resume(session, token) ?? consoleToken.resume(session, token))
        : oidc?.resume(session, token);
    const user = resume();
    return user && { user, hasEnded: () => logoutSignal.cancelled || resume() === undefined };
  }

  /** Calls `handle` after a logout at any node. */
  onEnd(request: ConsoleRequest, handle: () => void): Unlisten {
    return this.#parts.sessions.onEnd(readCookie(request)?.token ?? '', handle);
  }

  /**
   * Ends a session on all nodes that respond. If the node that stores it is unreachable, the logout is retried until
   * that node is back.
   */
  async end(request: ConsoleRequest): Promise<Logout> {
    const header = toCookie(request, '', 0);
    const cookie = readCookie(request);
    if (cookie === undefined) return { header, user: undefined };
    const verified = this.#verifiedSessions.get(cookie.token);
    if (verified?.home !== cookie.home) return { header, ...(await this.#endUnverified(cookie)) };
    this.#verifiedSessions.delete(cookie.token);
    return { header, user: verified.user, failure: await this.#endEverywhere(cookie) };
  }

  /**
   * Ends a session that this console has not verified. It is looked up first, so that an unauthenticated client cannot
   * cause unlimited broadcasts with forged cookies.
   */
  async #endUnverified(cookie: Cookie): Promise<Omit<Logout, 'header'>> {
    const { clock } = this.#parts;
    const lookup = this.#findSession(cookie);
    let [lookupResult] = await Promise.allSettled([within(clock, lookupWaitMs, lookup)]);
    // If the lookup is slow or fails, broadcast without verification. Above the rate limit, wait for the lookup
    // instead.
    if (lookupResult.status === 'rejected' && !this.#unverifiedLogouts.take(clock.now())) {
      [lookupResult] = await Promise.allSettled([lookup]);
      if (lookupResult.status === 'rejected') {
        const message = `node ${cookie.home} keeps the session and does not respond. To end the session, change your password`;
        return { user: undefined, failure: new ClusterError('unavailable', message, { cause: lookupResult.reason }) };
      }
    }
    // The session does not exist, so there is nothing to end.
    if (lookupResult.status === 'fulfilled' && lookupResult.value === undefined) return { user: undefined };
    const failure = await this.#endEverywhere(cookie);
    // The storing node has responded neither to the lookup nor to the logout, so do not wait for the user's name.
    if (failure !== undefined && lookupResult.status === 'rejected') return { user: undefined, failure };
    const [found] = await Promise.allSettled([lookup]);
    return { user: found.status === 'fulfilled' ? found.value?.user.name : undefined, failure };
  }

  /**
   * Broadcasts the logout, because any node may be streaming live data to the session. A node that misses the broadcast
   * notices at its next check of the login.
   */
  async #endEverywhere({ token, home }: Cookie): Promise<ClusterError | undefined> {
    const { answers } = await callEachNode(this.#parts.node.rpc, endSession, token, { timeoutMs: 1000 });
    if (answers.some(({ node }) => node === home)) return undefined;
    this.#pendingLogouts.add(token, home);
    const message = `node ${home} keeps the session and does not respond. The other nodes refuse the session, and it ends there when that node is back`;
    return new ClusterError('unavailable', message);
  }

  async #findSession({ token, home }: Cookie): Promise<SessionUser | undefined> {
    const { node, sessions } = this.#parts;
    if (!nodesOf(node.rpc, sessionsContract).includes(home)) return undefined;
    if (home === node.name) return sessions.find(token);
    return (await callWire(node.rpc, findSession, token, { node: home, timeoutMs: 3000 }))[0];
  }
}

interface Cookie {
  readonly token: string;
  /** Name of the node that stores the session. */
  readonly home: string;
}

/** Parses the session cookie. The parts are copied, because a stored substring would retain the whole header. */
function readCookie(request: ConsoleRequest): Cookie | undefined {
  const start = `${cookieName(request)}=`;
  const cookie = readHeader(request, 'cookie')
    ?.split(/; */)
    .find((one) => one.startsWith(start));
  const [, token, home = ''] = /^([\da-f]{64})\.(.+)$/.exec(cookie?.slice(start.length) ?? '') ?? [];
  return token === undefined ? undefined : { token: copyText(token), home: copyText(home) };
}

/** The name includes the port, because browsers share cookies among the ports of a host. */
function cookieName(request: ConsoleRequest): string {
  return `scalebus${/:(\d+)$/.exec(readHeader(request, 'host') ?? '')?.[1] ?? ''}`;
}

/**
 * Builds the `set-cookie` header. It has no `Path`, so the cookie applies to the `api` path wherever the console is
 * mounted.
 */
function toCookie(request: ConsoleRequest, value: string, seconds: number): string {
  const isSecure = request.isSecure || readHeader(request, 'origin')?.startsWith('https:') === true;
  return `${cookieName(request)}=${value}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${isSecure ? '; Secure' : ''}`;
}
