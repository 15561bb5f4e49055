import { isLoopbackHost } from '../../core/address.js';
import { after, type Clock, type MonotonicMs } from '../../core/clock.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import { ClusterError } from '../../core/errors.js';
import { bytesToText } from '../../core/text.js';
import { within } from '../../core/time/waiting.js';
import type { Access } from '../../cluster/access/api.js';
import { refusal } from '../error-answer.js';
import { type ConsoleRequest, type PlainAnswer, readHeader } from '../http-message.js';
import type { AuditLog } from '../../host/audit-log.js';
import { Caller, type ConsoleUser } from './caller.js';
import { isUser, type KnownUser, type Logins } from './logins.js';
import type { SessionCookies } from './session-cookies.js';

/** Finds the user of a request by its headers, such as a token or the cookie of another program. `from` is the address of the client. */
export type ConsoleAuthenticate = (request: {
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly from: string;
}) => ConsoleUser | undefined | Promise<ConsoleUser | undefined>;

/** What the guard is made from. */
export interface GuardParts {
  readonly clock: Clock;
  readonly access: Access;
  readonly logins: Logins;
  readonly cookies: SessionCookies;
  readonly audit: AuditLog;
  readonly authenticate: ConsoleAuthenticate | undefined;
  readonly needsLogin: () => boolean;
}

/** Without a login everybody on this machine may do everything. */
const localUser: ConsoleUser = { name: 'local', mayChange: true };
/** Wrong passwords for one name from one address, and for all names, until the address has to wait. Many users may share the address of a proxy. */
const failuresMax = 20;
const addressFailuresMax = 200;
const failureWindowMs = 60_000;
/** Counters at a time. The oldest gives way. */
const countersMax = 10_000;
/** Time that a function of the program has to find a user. */
const hookMs = 10_000;

/** Decides who may send a request. */
export class RequestGuard {
  readonly #parts: GuardParts;
  readonly #failures = new BoundedMap<string, number>(countersMax);
  #windowEnd: MonotonicMs;

  constructor(parts: GuardParts) {
    this.#parts = parts;
    this.#windowEnd = parts.clock.now();
  }

  /** Returns the caller, or the refusal. Rejects like `checkPassword`. */
  async admit(request: ConsoleRequest): Promise<Caller | PlainAnswer> {
    return this.checkSource(request) ?? (await this.findCaller(request)) ?? askForLogin(request);
  }

  /** Refuses pages of other sites, and other machines while there is no login. */
  checkSource(request: ConsoleRequest): PlainAnswer | undefined {
    const foreign = findForeignSite(request);
    if (foreign !== undefined) return refusal(403, foreign);
    return this.#parts.needsLogin() ? undefined : checkLocal(request);
  }

  /** Finds the caller of a request that has passed `checkSource`. */
  async findCaller(request: ConsoleRequest): Promise<Caller | undefined> {
    const user = await this.#findUser(request);
    return user === undefined ? undefined : new Caller(user, this.#parts.access);
  }

  /** Rejects with `overloaded` after too many wrong passwords. */
  async checkPassword(name: string, password: string, from: string): Promise<KnownUser | undefined> {
    const pair = JSON.stringify([from, name.slice(0, 100)]);
    this.#checkFailures(from, pair);
    const known = await this.#inTime(this.#parts.logins.check(name, password));
    // Guesses that were sent at the same time have all passed the first check.
    this.#checkFailures(from, pair);
    if (known !== undefined) return known;
    for (const key of [from, pair]) this.#failures.set(key, (this.#failures.get(key) ?? 0) + 1);
    this.#parts.audit.record({ user: name, from, action: 'login', subject: '', result: 'unauthorized' });
    return undefined;
  }

  async #findUser(request: ConsoleRequest): Promise<ConsoleUser | undefined> {
    const { needsLogin, authenticate, cookies } = this.#parts;
    if (!needsLogin()) return localUser;
    const { headers, from } = request;
    const found = authenticate && (await this.#inTime(Promise.resolve({ headers, from }).then(authenticate)));
    if (isUser(found)) return found;
    const given = readCredentials(request);
    return given === undefined
      ? cookies.find(request)
      : (await this.checkPassword(given.name, given.password, from))?.user;
  }

  #checkFailures(from: string, pair: string): void {
    const now = this.#parts.clock.now();
    if (now >= this.#windowEnd) {
      this.#failures.clear();
      this.#windowEnd = after(now, failureWindowMs);
    }
    if ((this.#failures.get(pair) ?? 0) < failuresMax && (this.#failures.get(from) ?? 0) < addressFailuresMax) return;
    throw new ClusterError('overloaded', 'too many wrong passwords: wait a minute');
  }

  #inTime<T>(work: Promise<T>): Promise<T> {
    // The client is not known yet, so only the log gets the cause.
    const guarded = work.catch((cause: unknown) => {
      throw new ClusterError('internal', 'the login failed: see the log of the node', { cause });
    });
    const late = (): Error => new ClusterError('deadline-exceeded', `the login took more than ${hookMs} ms`);
    return within(this.#parts.clock, hookMs, guarded, late);
  }
}

function askForLogin(request: ConsoleRequest): PlainAnswer {
  const answer = refusal(
    401,
    readCredentials(request) === undefined ? 'a user and a password are needed' : 'wrong user or password',
  );
  // The page has its own form. With `Basic` the browser would show another one.
  const scheme = readHeader(request, 'x-requested-with') === undefined ? 'Basic' : 'Cookie';
  return { ...answer, headers: { 'www-authenticate': `${scheme} realm="scalebus", charset="UTF-8"` } };
}

/**
 * A page of another site can make a browser send requests here, with the password that the browser has. Browsers say where a request comes from;
 * programs do not.
 */
function findForeignSite(request: ConsoleRequest): string | undefined {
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

/** A site can point its own name at this machine, and then its page counts as local. So without a login only local names are answered. */
function checkLocal(request: ConsoleRequest): PlainAnswer | undefined {
  if (!isLoopbackHost(request.from)) return refusal(403, 'the console has no login, so it answers only this machine');
  const host = readHeader(request, 'host')?.replace(/:\d+$/, '') ?? '';
  if (isLoopbackHost(host.replace(/^\[(.*)\]$/, '$1'))) return undefined;
  return refusal(403, `the console has no login, so it answers only under localhost and 127.0.0.1, not under ${host}`);
}

function readCredentials(request: ConsoleRequest): { readonly name: string; readonly password: string } | undefined {
  const [scheme, text = ''] = (readHeader(request, 'authorization') ?? '').split(' ');
  if (scheme?.toLowerCase() !== 'basic') return undefined;
  const decoded = base64ToText(text);
  const colon = decoded?.indexOf(':') ?? -1;
  if (decoded === undefined || colon < 0) return undefined;
  return { name: decoded.slice(0, colon), password: decoded.slice(colon + 1) };
}

function base64ToText(text: string): string | undefined {
  try {
    return bytesToText(Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0)));
  } catch {
    // Not base64, or not UTF-8: the same as no credentials.
    return undefined;
  }
}
