import { textToBytes } from '../../core/text.js';
import type { FixedAccess } from '../../cluster/access/api.js';
import type { Secrets } from '../../core/secrets.js';
import type { ConsoleUser } from './caller.js';

/** Finds the user of a name and a password. */
export type ConsoleLogin = (
  name: string,
  password: string,
) => ConsoleUser | undefined | Promise<ConsoleUser | undefined>;

/** A user of one console. */
export interface ConsoleAccount {
  readonly password: string;
  /** May publish, call services and change things. @defaultValue false */
  readonly mayChange?: boolean;
}

/** Where names and passwords are known. */
export interface LoginSources {
  readonly users: Readonly<Record<string, string | ConsoleAccount>>;
  readonly login: ConsoleLogin | undefined;
  readonly accounts: FixedAccess | undefined;
  readonly secrets: Secrets;
  readonly sha256: (bytes: Uint8Array) => Uint8Array;
}

/** A user whose password was right. */
export interface KnownUser {
  readonly user: ConsoleUser;
  /** The hash of the password. A login function gives none. */
  readonly key?: Uint8Array;
}

/** What a session keeps. `proof` ties it to the password, so that it ends when the password changes. */
export interface SessionUser {
  readonly user: ConsoleUser;
  readonly proof?: Uint8Array;
}

/** Checks passwords against the users of the console, the accounts of the cluster, and the login function, in this order. */
export class Logins {
  readonly #sources: LoginSources;

  constructor(sources: LoginSources) {
    this.#sources = sources;
  }

  async check(name: string, password: string): Promise<KnownUser | undefined> {
    const { secrets, sha256, login } = this.#sources;
    const given = sha256(textToBytes(password));
    const known = this.#find(name);
    if (known !== undefined) return secrets.isEqual(known.key, given) ? known : undefined;
    const user = await login?.(name, password);
    return isUser(user) ? { user } : undefined;
  }

  toSession({ user, key }: KnownUser, token: string): SessionUser {
    return key === undefined ? { user } : { user, proof: this.#sources.secrets.hmac(key, textToBytes(token)) };
  }

  /** The user of a session, if this console would accept the same password. Another node may have opened the session. */
  resume({ user, proof }: SessionUser, token: string): ConsoleUser | undefined {
    const { secrets, login } = this.#sources;
    if (proof === undefined) return login === undefined ? undefined : user;
    const known = this.#find(user.name);
    return known !== undefined && secrets.isEqual(proof, secrets.hmac(known.key, textToBytes(token)))
      ? known.user
      : undefined;
  }

  #find(name: string): Required<KnownUser> | undefined {
    const { users, accounts, sha256 } = this.#sources;
    const own = Object.hasOwn(users, name) ? users[name] : undefined;
    if (own !== undefined) {
      const { password, mayChange = false } = typeof own === 'string' ? { password: own, mayChange: true } : own;
      return { user: { name, mayChange }, key: sha256(textToBytes(password)) };
    }
    const key = accounts?.keyOf(name);
    // The rights of an edge with a prefix name other topics than they would here.
    if (key === undefined || accounts?.prefixOf?.(name) !== undefined) return undefined;
    return { user: { name, account: name }, key };
  }
}

/** A function written in JavaScript may refuse with `false` or `null`. */
export function isUser(value: unknown): value is ConsoleUser {
  return typeof value === 'object' && value !== null && 'name' in value && typeof value.name === 'string';
}
