import type { Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Secrets } from '../../base/secrets.js';
import { copyText } from '../../base/text.js';
import { RateLimit } from '../../base/time/rate-limit.js';
import { within } from '../../base/time/waiting.js';
import { ask, askEach, nodesOf } from '../../host/operations/ask-nodes.js';
import { wiresOf } from '../../host/operations/wire.js';
import type { ConsoleNode } from '../console-node.js';
import { type ConsoleRequest, readHeader } from '../http-message.js';
import { sessionsContract } from '../../node/logins/node-logins.js';
import type { Caller, ConsoleUser } from '../../node/logins/caller.js';
import type { Logins, SessionUser } from '../../node/logins/logins.js';
import type { OidcLogin } from './oidc-login.js';
import { PendingEnds } from '../../node/logins/pending-ends.js';
import { sessionMs, type SessionTable } from '../../node/logins/session-table.js';

const { findSession, endSession } = wiresOf(sessionsContract);

/** After this time a logout tells the other nodes without an answer from the node of the session. */
const homeWaitMs = 500;
/** Logouts that reach all nodes although nobody has confirmed their session. A stranger can send them while a node is silent. */
const [unprovenPerSecond, unprovenBurst] = [1, 10];

/** The result of a logout. */
export interface Logout {
  /** The header `set-cookie`. */
  readonly header: string;
  /** The name of the user, if there was a session. */
  readonly user: string | undefined;
  /** Set if the node of the session has not confirmed the end. */
  readonly failure?: ClusterError | undefined;
}

/** What cookies are made from. */
export interface CookieParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly secrets: Secrets;
  readonly logins: Logins;
  readonly sessions: SessionTable;
  readonly oidc: OidcLogin | undefined;
}

/** The user of a cookie. */
export interface CookieLogin {
  readonly user: ConsoleUser | Caller;
  /** Says whether this node has heard of a logout or of a new password since. */
  readonly hasEnded: () => boolean;
}

/** A cookie names the node that keeps its session. So each node behind one address can check it, and a logout counts on all. */
export class SessionCookies {
  readonly #parts: CookieParts;
  /** The last sessions that this console has found, by token. They are no inventions of a stranger. */
  readonly #seen = new BoundedMap<string, { readonly home: string; readonly user: string }>(10_000);
  readonly #unproven = new RateLimit(unprovenPerSecond, unprovenBurst);
  readonly #pending: PendingEnds;

  constructor(parts: CookieParts) {
    const { node, clock, logger } = parts;
    this.#parts = parts;
    const end = (token: string, home: string): Promise<unknown> =>
      ask(node.rpc, endSession, token, { node: home, timeoutMs: 1000 });
    this.#pending = new PendingEnds({ clock, logger, end, lifeMs: sessionMs });
  }

  stop(): void {
    this.#pending.stop();
  }

  /** Returns the header `set-cookie`. */
  open(request: ConsoleRequest, toSession: (token: string) => SessionUser): string {
    const { node, secrets, sessions } = this.#parts;
    const token = Array.from(secrets.randomBytes(32), (byte) => byte.toString(16).padStart(2, '0')).join('');
    sessions.open(token, toSession(token));
    return toCookie(request, `${token}.${node.name}`, sessionMs / 1000);
  }

  async find(request: ConsoleRequest): Promise<CookieLogin | undefined> {
    const { logins, oidc, sessions } = this.#parts;
    const cookie = readCookie(request);
    if (cookie === undefined) return undefined;
    const { token, home } = cookie;
    const loggedOut = sessions.signalOf(token);
    // The node of the session may have missed its logout.
    const found = loggedOut.cancelled ? undefined : await this.#findSession(cookie);
    if (found?.user.account !== undefined && found.proof !== undefined) await logins.waitForUser(found.user.name);
    if (found === undefined || loggedOut.cancelled) return undefined;
    this.#seen.set(token, { home, user: found.user.name });
    const resume = (): CookieLogin['user'] | undefined =>
      found.groups === undefined ? logins.resume(found, token) : oidc?.resume(found, token);
    const user = resume();
    return user && { user, hasEnded: () => loggedOut.cancelled || resume() === undefined };
  }

  /** Calls `handle` after a logout at any node. */
  onEnd(request: ConsoleRequest, handle: () => void): Unlisten {
    return this.#parts.sessions.onEnd(readCookie(request)?.token ?? '', handle);
  }

  /** Ends a session at all nodes that answer, and at its own node when that is back. */
  async end(request: ConsoleRequest): Promise<Logout> {
    const header = toCookie(request, '', 0);
    const cookie = readCookie(request);
    if (cookie === undefined) return { header, user: undefined };
    const seen = this.#seen.get(cookie.token);
    if (seen?.home !== cookie.home) return { header, ...(await this.#endUnseen(cookie)) };
    this.#seen.delete(cookie.token);
    return { header, user: seen.user, failure: await this.#endEverywhere(cookie) };
  }

  /** It asks the node of the session first, so that a stranger cannot make all nodes work. */
  async #endUnseen(cookie: Cookie): Promise<Omit<Logout, 'header'>> {
    const { clock } = this.#parts;
    const finding = this.#findSession(cookie);
    let [first] = await Promise.allSettled([within(clock, homeWaitMs, finding)]);
    if (first.status === 'rejected' && !this.#unproven.take(clock.now())) {
      [first] = await Promise.allSettled([finding]);
      if (first.status === 'rejected') {
        const text = `node ${cookie.home} keeps the session and does not answer. To end the session, change your password`;
        return { user: undefined, failure: new ClusterError('unavailable', text, { cause: first.reason }) };
      }
    }
    if (first.status === 'fulfilled' && first.value === undefined) return { user: undefined };
    const failure = await this.#endEverywhere(cookie);
    if (failure !== undefined && first.status === 'rejected') return { user: undefined, failure };
    const [found] = await Promise.allSettled([finding]);
    return { user: found.status === 'fulfilled' ? found.value?.user.name : undefined, failure };
  }

  /** Any node may have live data of the session. One that misses this finds out with its next check. */
  async #endEverywhere({ token, home }: Cookie): Promise<ClusterError | undefined> {
    const { answers } = await askEach(this.#parts.node.rpc, endSession, token, { timeoutMs: 1000 });
    if (answers.some(({ node }) => node === home)) return undefined;
    this.#pending.add(token, home);
    const text = `node ${home} keeps the session and does not answer. The other nodes refuse the session, and it ends there when that node is back`;
    return new ClusterError('unavailable', text);
  }

  async #findSession({ token, home }: Cookie): Promise<SessionUser | undefined> {
    const { node, sessions } = this.#parts;
    if (!nodesOf(node.rpc, sessionsContract).includes(home)) return undefined;
    if (home === node.name) return sessions.find(token);
    return (await ask(node.rpc, findSession, token, { node: home, timeoutMs: 3000 }))[0];
  }
}

interface Cookie {
  readonly token: string;
  readonly home: string;
}

/** Its parts are stored, and must not keep a long header alive. */
function readCookie(request: ConsoleRequest): Cookie | undefined {
  const start = `${cookieName(request)}=`;
  const cookie = readHeader(request, 'cookie')
    ?.split(/; */)
    .find((one) => one.startsWith(start));
  const [, token, home = ''] = /^([\da-f]{64})\.(.+)$/.exec(cookie?.slice(start.length) ?? '') ?? [];
  return token === undefined ? undefined : { token: copyText(token), home: copyText(home) };
}

/** Browsers share cookies among the ports of a host. */
function cookieName(request: ConsoleRequest): string {
  return `scalebus${/:(\d+)$/.exec(readHeader(request, 'host') ?? '')?.[1] ?? ''}`;
}

/** Without `Path`, the cookie counts for the folder `api`, wherever the console is mounted. */
function toCookie(request: ConsoleRequest, value: string, seconds: number): string {
  const isSecure = request.isSecure || readHeader(request, 'origin')?.startsWith('https:') === true;
  return `${cookieName(request)}=${value}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${isSecure ? '; Secure' : ''}`;
}
