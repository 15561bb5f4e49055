import { isLoopbackHost } from '../../base/address.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { every } from '../../base/time/every.ts';
import { within } from '../../base/time/waiting.ts';
import type { Access } from '../../cluster/access/api.ts';
import { refusal } from '../error-response.ts';
import { type ConsoleRequest, type PlainResponse, readHeader } from '../http-message.ts';
import type { AuditLog } from '../../host/audit-log.ts';
import { type ApiTokens, isApiToken } from '../../node/logins/api-tokens.ts';
import type { Logger } from '../../base/logger.ts';
import { isConsoleToken } from '../../node/logins/console-token-file.ts';
import type { ConsoleToken } from './console-token.ts';
import { findCorsOrigin } from './cors.ts';
import { Caller, type ConsoleUser, mayUseConsole } from '../../node/logins/caller.ts';
import { EarlyLogin, isUser, type KnownUser, type Logins } from '../../node/logins/logins.ts';
import type { OidcLogin } from './oidc-login.ts';
import type { SessionCookies } from './session-cookies.ts';
import type { GuessLimit } from '../../cluster/access/guess-limit.ts';

/**
 * Finds the user of a request by its headers, such as a token or the cookie of another program. `from` is the address
 * of the client.
 */
export type ConsoleAuthenticate = (request: {
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly from: string;
}) => ConsoleUser | undefined | Promise<ConsoleUser | undefined>;

export interface GuardParts {
  readonly clock: Clock;
  readonly access: Access;
  readonly logins: Logins;
  readonly cookies: SessionCookies;
  readonly tokens: ApiTokens;
  readonly consoleToken: ConsoleToken;
  readonly oidc: OidcLogin | undefined;
  readonly logger: Logger;
  readonly audit: AuditLog;
  readonly failedLoginLimit: GuessLimit;
  readonly authenticate: ConsoleAuthenticate | undefined;
  /**
   * Interval at which the user of an open connection is verified again, if a hook of the application has authenticated
   * it.
   */
  readonly recheckMs: number;
  /** Other origins whose pages may use the API. */
  readonly corsOrigins?: readonly string[] | undefined;
}

/**
 * How a caller has logged in, which determines how the end of its login is detected. `hook` means that a function of
 * the application has authenticated it: `authenticate`, or a login function that checks passwords. Neither `hook` nor
 * `cookie` is set for tokens, or for Basic credentials that are checked against a stored hash.
 */
interface LoginDetails {
  readonly source?: 'hook' | 'cookie';
  /** Checks whether the login has ended, using only this node's state. */
  readonly hasEnded?: (() => boolean) | undefined;
}

type TokenVerifier = Pick<ApiTokens, 'check' | 'rateLimitNameOf'>;

/** Timeout for checking credentials, including the hooks of the application. */
const loginTimeoutMs = 10_000;

/**
 * Authenticates the HTTP requests and WebSocket connections of the console.
 *
 * `checkOrigin` first rejects cross-site requests. `findCaller` then tries the `authenticate` hook, and otherwise uses
 * a bearer token (API, OIDC or that of the console), Basic credentials or the session cookie, in that order. Failed
 * passwords and tokens are rate-limited.
 *
 * An open connection must not outlive its login. The guard therefore remembers how each caller has logged in, and
 * `watchLogin` triggers a new check after a revocation, an expiry or a logout, and periodically for hooks. A connection
 * never changes its identity.
 */
export class RequestGuard {
  readonly #parts: GuardParts;
  readonly #loginDetails = new WeakMap<Caller, LoginDetails>();
  /** True once the warning about a token without TLS has been logged. */
  #hasWarned = false;

  constructor(parts: GuardParts) {
    this.#parts = parts;
  }

  /**
   * Authenticates an HTTP request. Returns the `Caller`, which is the user with its permissions, or else the 401 or 403
   * response to send. Rejects with `overloaded` after too many wrong passwords or tokens.
   */
  async admit(request: ConsoleRequest): Promise<Caller | PlainResponse> {
    const callerOrRefusal =
      this.checkOrigin(request) ??
      (await this.findCaller(request)) ??
      loginChallenge(request, this.#parts.consoleToken);
    return (
      (callerOrRefusal instanceof Caller ? this.checkTenant(callerOrRefusal.account) : undefined) ?? callerOrRefusal
    );
  }

  /** Returns a 403 response if the account belongs to a tenant that is not active. */
  checkTenant(account: string | undefined): PlainResponse | undefined {
    const tenant = account === undefined ? undefined : this.#parts.access.findTenantOf(account);
    // A tenant has a `phase` only while it is not active.
    return tenant?.phase === undefined
      ? undefined
      : refusal(403, `tenant ${tenant.name} is suspended: ask the operator`);
  }

  /** Returns a 403 response for pages of unlisted origins. */
  checkOrigin(request: ConsoleRequest): PlainResponse | undefined {
    const isListed = findCorsOrigin(request, this.#parts.corsOrigins) !== undefined;
    const crossSiteError = isListed ? undefined : findCrossSiteError(request);
    return crossSiteError === undefined ? undefined : refusal(403, crossSiteError);
  }

  /**
   * Authenticates a request that has passed `checkOrigin`.
   *
   * `currentCaller` is the current caller of an open connection. If this node knows that its login has ended, the
   * method returns `undefined` without a remote call or a password hash, and the old secret is not counted as a failed
   * attempt. It also returns `undefined` if the credentials now identify someone else, because everything that is open
   * on the connection was authorized for `currentCaller`.
   */
  async findCaller(request: ConsoleRequest, currentCaller?: Caller): Promise<Caller | undefined> {
    if (currentCaller !== undefined && this.#hasEnded(currentCaller)) return undefined;
    const { user, ...loginDetails } = await this.#findUser(request);
    if (user === undefined) return undefined;
    const caller = user instanceof Caller ? user : new Caller(user, this.#parts.access);
    if (!mayUseConsole(this.#parts.access, caller.account)) return undefined;
    if (
      currentCaller !== undefined &&
      !(currentCaller.isSame(caller) && currentCaller.token?.id === caller.token?.id)
    ) {
      return undefined;
    }
    this.#loginDetails.set(caller, loginDetails);
    return caller;
  }

  /** Calls `check` whenever the login of an open connection may have ended. `check` MUST NOT reject. */
  watchLogin(request: ConsoleRequest, caller: Caller, check: () => Promise<unknown>): Unlisten {
    const { clock, cookies, recheckMs } = this.#parts;
    const loginMethod = this.#loginDetails.get(caller)?.source;
    const unlistens = [caller.onRevoked(() => void check()), caller.onExpired(clock, () => void check())];
    if (loginMethod === 'cookie') unlistens.push(cookies.onEnd(request, () => void check()));
    if (loginMethod === 'hook') {
      // A hook cannot announce a change, so it is polled, with at most one call in flight.
      let pendingCheck: Promise<unknown> | undefined;
      unlistens.push(
        every(clock, recheckMs, () => void (pendingCheck ??= check().finally(() => (pendingCheck = undefined)))),
      );
    }
    // The login may have ended before the listeners above were registered.
    if (this.#hasEnded(caller)) void check();
    return () => unlistens.forEach((unlisten) => unlisten());
  }

  #hasEnded(caller: Caller): boolean {
    if (!mayUseConsole(this.#parts.access, caller.account)) return true;
    if (this.checkTenant(caller.account) !== undefined) return true;
    return (caller.token ?? this.#loginDetails.get(caller))?.hasEnded?.() === true;
  }

  /**
   * Verifies the caller's password before it creates something long-lived, such as an API token. Returns true for a
   * correct password, and false if none was given. Throws `unauthorized` for a wrong one, and also if a cookie session
   * gives none, so that a stolen cookie cannot create anything that outlives it.
   */
  async confirmPassword(caller: Caller, password: string | undefined, from: string): Promise<boolean> {
    if (password === undefined && this.#loginDetails.get(caller)?.source !== 'cookie') return false;
    if (password !== undefined && (await this.checkPassword(caller.name, password, from)) !== undefined) return true;
    throw new ClusterError('unauthorized', `the password of ${caller.name} is missing or wrong`);
  }

  /**
   * Returns the user, or `undefined` if the password is wrong or the account may not use the console. Rejects with
   * `overloaded` after too many wrong passwords.
   */
  async checkPassword(name: string, password: string, from: string): Promise<KnownUser | undefined> {
    const { access, failedLoginLimit: guesses, logins } = this.#parts;
    // Failed attempts are counted by address and account. After too many, the password is not even checked.
    const found = await guesses.guard(
      { way: 'console', remote: from, account: name },
      () => this.#withTimeout(logins.check(name, password)),
      {
        isSecretCorrect: (user) => user !== undefined,
        held: () => {
          throw new ClusterError('overloaded', 'too many wrong passwords: wait a minute');
        },
      },
    );
    return mayUseConsole(access, found?.user.account) ? found : undefined;
  }

  async #findUser(
    request: ConsoleRequest,
  ): Promise<LoginDetails & { readonly user?: ConsoleUser | Caller | undefined }> {
    const { authenticate, cookies } = this.#parts;
    const { headers, from } = request;
    const hookUser = authenticate && (await this.#withTimeout(Promise.resolve({ headers, from }).then(authenticate)));
    if (isUser(hookUser)) return { user: hookUser, source: 'hook' };
    const token = readBearer(request);
    const verifier = token === undefined ? undefined : this.#findVerifier(token);
    if (token !== undefined && verifier !== undefined) {
      return { user: await this.checkToken(verifier, token, request) };
    }
    const credentials = readCredentials(request);
    if (credentials === undefined) return { ...(await cookies.find(request)), source: 'cookie' };
    const verified = await this.checkPassword(credentials.name, credentials.password, from);
    // A user without a stored password hash was verified by the application's login function. Such a login can end
    // without notice, so it is polled like that of the `authenticate` hook.
    return verified?.credentialsHash === undefined
      ? { user: verified?.user, source: 'hook' }
      : { user: verified.user, hasEnded: verified.hasEnded };
  }

  /** Returns `undefined` for the token of another program, such as a proxy, which leaves the login to the cookie. */
  #findVerifier(token: string): TokenVerifier | undefined {
    const { tokens, consoleToken, oidc } = this.#parts;
    if (isConsoleToken(token)) return consoleToken;
    return isApiToken(token) ? tokens : oidc;
  }

  /** Returns the caller of a token. Rejects with `overloaded` after too many wrong tokens. */
  checkToken(verifier: TokenVerifier, token: string, request: ConsoleRequest): Promise<Caller | undefined> {
    const { failedLoginLimit: guesses } = this.#parts;
    this.#warnOfClearText(request);
    return guesses.guard(
      { way: 'console', remote: request.from, account: verifier.rateLimitNameOf(token), secret: textToBytes(token) },
      () => this.#withTimeout(verifier.check(token)),
      {
        isSecretCorrect: (caller) => caller !== undefined,
        held: (isExpired) => {
          // Report an expired token as invalid even while throttled, so that its owner fetches a new one.
          if (isExpired) return undefined;
          throw new ClusterError('overloaded', 'too many wrong tokens: wait a minute');
        },
      },
    );
  }

  #warnOfClearText(request: ConsoleRequest): void {
    const { from, isSecure } = request;
    if (this.#hasWarned || isSecure || isLoopbackHost(from) || readHeader(request, 'x-forwarded-proto') === 'https') {
      return;
    }
    this.#hasWarned = true;
    this.#parts.logger.warn('a token has come over the network without TLS: give the console a certificate', { from });
  }

  /**
   * Applies the `loginTimeoutMs` timeout to a credential check, and hides the details of its errors from the client.
   */
  #withTimeout<T>(work: Promise<T>): Promise<T> {
    // The client is not authenticated yet, so the cause only goes to the log.
    const guarded = work.catch((cause: unknown) => {
      // An `EarlyLogin` means that the node is still starting and cannot check logins. Its message is safe to show.
      if (cause instanceof EarlyLogin) throw cause;
      if (cause instanceof ClusterError && cause.code === 'overloaded') {
        throw new ClusterError('overloaded', 'too many logins wait for their check: try again', { cause });
      }
      throw new ClusterError('internal', 'the login failed: see the log of the node', { cause });
    });
    const timeoutError = (): Error =>
      new ClusterError('deadline-exceeded', `the login took more than ${loginTimeoutMs} ms`);
    return within(this.#parts.clock, loginTimeoutMs, guarded, timeoutError);
  }
}

function loginChallenge(request: ConsoleRequest, consoleToken: ConsoleToken): PlainResponse {
  const needed = consoleToken.isValid
    ? 'the token of the console is needed, as the header authorization: Bearer TOKEN. It is in the link that the node printed at its start'
    : 'a user and a password are needed';
  const missing = readBearer(request) === undefined ? needed : 'the token is wrong, has expired or was revoked';
  const response = refusal(401, readCredentials(request) === undefined ? missing : 'wrong user or password');
  // The console's page has its own login form. With `Basic`, the browser would also show its dialog.
  const scheme = readHeader(request, 'x-requested-with') === undefined ? 'Basic' : 'Cookie';
  return { ...response, headers: { 'www-authenticate': `${scheme} realm="scalebus", charset="UTF-8"` } };
}

/**
 * CSRF check. Returns an error message if a browser has sent the request from a page of another site, because the
 * browser adds its stored credentials to such requests. Other programs send neither `Sec-Fetch-Site` nor `Origin`, and
 * pass.
 */
function findCrossSiteError(request: ConsoleRequest): string | undefined {
  const site = readHeader(request, 'sec-fetch-site');
  if (site !== undefined) {
    const isLink =
      site === 'none' || (request.method === 'GET' && readHeader(request, 'sec-fetch-mode') === 'navigate');
    return site === 'same-origin' || isLink ? undefined : 'requests from pages of other sites are refused';
  }
  const origin = readHeader(request, 'origin');
  if (origin === undefined || origin.replace(/^https?:\/\//, '') === readHeader(request, 'host')) return undefined;
  return 'requests from pages of other sites are refused';
}

function readBearer(request: ConsoleRequest): string | undefined {
  return /^bearer +(\S+)$/i.exec(readHeader(request, 'authorization') ?? '')?.[1];
}

function readCredentials(request: ConsoleRequest): { readonly name: string; readonly password: string } | undefined {
  const [scheme, text = ''] = (readHeader(request, 'authorization') ?? '').split(' ');
  if (scheme?.toLowerCase() !== 'basic') return undefined;
  const decoded = base64ToString(text);
  const colon = decoded?.indexOf(':') ?? -1;
  if (decoded === undefined || colon < 0) return undefined;
  return { name: decoded.slice(0, colon), password: decoded.slice(colon + 1) };
}

function base64ToString(text: string): string | undefined {
  try {
    return bytesToText(Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0)));
  } catch {
    // Invalid base64 or UTF-8 is treated like missing credentials.
    return undefined;
  }
}
