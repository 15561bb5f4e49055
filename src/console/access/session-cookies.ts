import type { Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import type { Unlisten } from '../../core/listeners.js';
import type { Secrets } from '../../core/secrets.js';
import { within } from '../../core/time/waiting.js';
import { call, defineService } from '../../cluster/rpc/contract.js';
import { ask, askEach, nodesOf } from '../../host/operations/ask-nodes.js';
import { wiresOf } from '../../host/operations/wire.js';
import type { ConsoleNode } from '../console-node.js';
import { type ConsoleRequest, readHeader } from '../http-message.js';
import type { Caller, ConsoleUser } from './caller.js';
import type { TokenNews } from './ended-tokens.js';
import type { Logins, SessionUser } from './logins.js';
import type { OidcLogin } from './oidc-login.js';
import { sessionMs, type SessionTable } from './session-table.js';

/** The service by which consoles share sessions. */
export const sessionsContract = defineService('scalebus.console', {
  version: '1.0.0',
  methods: {
    findSession: call<string, readonly SessionUser[]>({ idempotent: true }),
    endSession: call<string>({ idempotent: true }),
  },
});
const { findSession, endSession } = wiresOf(sessionsContract);

/** After this time a logout tells the other nodes without an answer from the node of the session. */
const homeWaitMs = 500;

/** The result of a logout. */
export interface Logout {
  /** The header `set-cookie`. */
  readonly header: string;
  /** The name of the user, if there was a session. */
  readonly user: string | undefined;
}

/** What cookies are made from. */
export interface CookieParts {
  readonly node: ConsoleNode;
  readonly clock: Clock;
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

  constructor(parts: CookieParts) {
    this.#parts = parts;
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
    const cookie = this.#read(request);
    if (cookie === undefined) return undefined;
    const { token } = cookie;
    const loggedOut = sessions.signalOf(token);
    const found = await this.#findSession(cookie);
    if (found === undefined) return undefined;
    const resume = (): CookieLogin['user'] | undefined =>
      found.groups === undefined ? logins.resume(found, token) : oidc?.resume(found, token);
    const user = resume();
    return user && { user, hasEnded: () => loggedOut.cancelled || resume() === undefined };
  }

  /** Calls `handle` after a logout at any node. */
  onEnd(request: ConsoleRequest, handle: () => void): Unlisten {
    return this.#parts.sessions.onEnd(this.#read(request)?.token ?? '', handle);
  }

  /**
   * Ends a session at all nodes that answer. If its node says that there is none, no other node is asked, so that a stranger cannot make all of them
   * work. Rejects with `unavailable` if its node does not confirm the end.
   */
  async end(request: ConsoleRequest): Promise<Logout> {
    const header = toCookie(request, '', 0);
    const cookie = this.#read(request);
    if (cookie === undefined) return { header, user: undefined };
    const finding = this.#findSession(cookie);
    // A failure counts like silence: the session may exist, and the call that ends it reports the fault.
    const mayExist = await within(this.#parts.clock, homeWaitMs, finding, 'no answer').then(
      (found) => found !== undefined,
      () => true,
    );
    if (!mayExist) return { header, user: undefined };
    await this.#endEverywhere(cookie);
    const [found] = await Promise.allSettled([finding]);
    return { header, user: found.status === 'fulfilled' ? found.value?.user.name : undefined };
  }

  /** Any node may have live data of the session. One that misses this finds out with its next check. */
  async #endEverywhere({ token, home }: Cookie): Promise<void> {
    const { missing } = await askEach(this.#parts.node.rpc, endSession, token, { timeoutMs: 1000 });
    const isListed = nodesOf(this.#parts.node.rpc, sessionsContract).includes(home);
    if (isListed && !missing.some(({ node }) => node === home)) return;
    const text = `node ${home} keeps the session and does not answer. Live data at the other nodes has ended; log out again when it is back`;
    throw new ClusterError('unavailable', text);
  }

  async #findSession({ token, home }: Cookie): Promise<SessionUser | undefined> {
    const { node, sessions } = this.#parts;
    if (home === node.name) return sessions.find(token);
    return (await ask(node.rpc, findSession, token, { node: home, timeoutMs: 3000 }))[0];
  }

  #read(request: ConsoleRequest): Cookie | undefined {
    const start = `${cookieName(request)}=`;
    const cookie = readHeader(request, 'cookie')
      ?.split(/; */)
      .find((one) => one.startsWith(start));
    const [, token, home = ''] = /^([\da-f]{64})\.(.+)$/.exec(cookie?.slice(start.length) ?? '') ?? [];
    return token !== undefined && nodesOf(this.#parts.node.rpc, sessionsContract).includes(home)
      ? { token, home }
      : undefined;
  }
}

/** The end of an API token travels like that of a session, under a name that no cookie can have. Earlier releases ignore it. */
export function createTokenNews({ rpc }: ConsoleNode, sessions: SessionTable): TokenNews {
  const prefix = 'token ';
  return {
    tellEnd: (id) => askEach(rpc, endSession, prefix + id, { timeoutMs: 1000 }),
    onEnd: (handle) =>
      sessions.listen((name) => {
        if (name.startsWith(prefix)) handle(name.slice(prefix.length));
      }),
  };
}

interface Cookie {
  readonly token: string;
  readonly home: string;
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
