import type { Unlisten } from '../../core/listeners.js';
import type { Secrets } from '../../core/secrets.js';
import { call, defineService } from '../../cluster/rpc/contract.js';
import { ask, nodesOf } from '../../host/operations/ask-nodes.js';
import { wiresOf } from '../../host/operations/wire.js';
import type { ConsoleNode } from '../console-node.js';
import { type ConsoleRequest, readHeader } from '../http-message.js';
import type { Caller, ConsoleUser } from './caller.js';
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

/** What cookies are made from. */
export interface CookieParts {
  readonly node: ConsoleNode;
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

  /** Returns the header `set-cookie`. Without a session no node is asked, so that a stranger cannot make all of them work. */
  async end(request: ConsoleRequest): Promise<string> {
    const { rpc } = this.#parts.node;
    const cookie = this.#read(request);
    if (cookie !== undefined && (await this.#findSession(cookie)) !== undefined) {
      await ask(rpc, endSession, cookie.token, { node: cookie.home });
      // Any node may have live data of the session. One that misses this finds out with its next check.
      const others = nodesOf(rpc, sessionsContract).filter((node) => node !== cookie.home);
      await Promise.allSettled(others.map((node) => ask(rpc, endSession, cookie.token, { node, timeoutMs: 1000 })));
    }
    return toCookie(request, '', 0);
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
