import { emptyBytes } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import { textToBytes } from '../../base/text.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import type { FixedAccess } from '../../cluster/access/api.ts';
import type { Passwords } from '../../cluster/access/passwords.ts';
import type { Secrets } from '../../base/secrets.ts';
import type { Startup } from '../../host/startup.ts';
import { type ConsoleUser, mayUseConsole } from './caller.ts';

/** Finds the user of a name and a password. */
export type ConsoleLogin = (
  name: string,
  password: string,
) => ConsoleUser | undefined | Promise<ConsoleUser | undefined>;

/** A user of one console. */
export interface ConsoleAccount {
  /** The password with which the user logs in. */
  readonly password: string;
  /** May publish, call services and change things. @defaultValue false */
  readonly mayChange?: boolean;
}

/** The sources of user names and passwords, and the functions that verify them. */
export interface LoginSources {
  readonly users: Readonly<Record<string, string | ConsoleAccount>>;
  readonly login: ConsoleLogin | undefined;
  readonly accounts: FixedAccess | undefined;
  readonly secrets: Secrets;
  readonly passwords: Passwords;
  readonly sha256: (bytes: Uint8Array) => Uint8Array;
  /** Resolves with false if the node is still loading its stored accounts after a short wait. */
  readonly waitForAccounts: () => Promise<boolean>;
}

/**
 * Thrown when the node cannot check a login yet. No secret was compared, so it does not count as a failed attempt. The
 * message is safe to show to an unauthenticated client.
 */
export class EarlyLogin extends ClusterError {
  constructor(reason: string) {
    super('unavailable', `${reason}: try again`, { ran: false });
  }
}

/** Stored accounts are resources (configuration documents), so they are loaded once that feature has started. */
export function isLoadingAccounts(startup: Startup): boolean {
  return startup.parts().some(({ name, state }) => name === 'resources' && state === 'starting');
}

/** A user whose password was verified. */
export interface KnownUser {
  readonly user: ConsoleUser;
  /** A hash of the user's credentials, which changes whenever they do. Undefined for a user from a login function. */
  readonly credentialsHash?: Uint8Array;
  /** True if the account key or the password that was verified has since been replaced. */
  readonly hasEnded?: () => boolean;
}

/**
 * A user with its credentials. An account can log in with an account key, whose SHA-256 is `hashedKey`, or with a
 * password, for which `password` holds the password or its hash. The password of a user of the console is checked like
 * an account key.
 */
interface StoredUser extends Required<Pick<KnownUser, 'user' | 'credentialsHash'>> {
  readonly hashedKey: Uint8Array | undefined;
  readonly password?: string | undefined;
}

/** The data of a session. `proof` binds it to the password, so that the session ends when the password changes. */
export interface SessionUser {
  readonly user: ConsoleUser;
  readonly proof?: Uint8Array;
  /** The values of the user's OIDC claim that are mapped to roles. Only for a user of an OIDC provider. */
  readonly groups?: readonly string[];
}

/**
 * Checks passwords against the users of the console, the accounts of the cluster, and the login function, in this
 * order.
 */
export class Logins {
  readonly #sources: LoginSources;

  constructor(sources: LoginSources) {
    this.#sources = sources;
  }

  /**
   * Returns the user if the password is correct. Rejects with an `EarlyLogin` if the name is unknown and the accounts
   * are still loading.
   */
  async check(name: string, password: string): Promise<KnownUser | undefined> {
    const { secrets, login, waitForAccounts } = this.#sources;
    const stored = this.#find(name);
    if (stored !== undefined) {
      const { user, credentialsHash } = stored;
      const matchedCredential = await this.#findMatchingCredential(stored, textToBytes(password));
      // The account may have changed during the check.
      if (
        matchedCredential === undefined ||
        !secrets.isEqual(credentialsHash, this.#find(name)?.credentialsHash ?? emptyBytes)
      ) {
        return undefined;
      }
      return {
        user,
        credentialsHash,
        hasEnded: () => String(this.#find(name)?.[matchedCredential]) !== String(stored[matchedCredential]),
      };
    }
    const user = await login?.(name, password);
    if (isUser(user)) return { user };
    // The name may belong to an account that is not loaded yet, so wait for the accounts and check again. `waitForUser`
    // rejects if they do not load, which does not count as a failed attempt. If a login function has refused the
    // password, the attempt must count, so use the wait that never rejects.
    await (login === undefined ? this.waitForUser(name) : waitForAccounts());
    return this.#find(name) && this.check(name, password);
  }

  /**
   * Waits for the accounts to load if the name is unknown, and rejects with an `EarlyLogin` if they do not. The login
   * must not be refused as wrong instead, because the name may belong to a valid account, and clients do not retry
   * after a refusal.
   */
  async waitForUser(name: string): Promise<void> {
    if (this.#find(name) !== undefined || (await this.#sources.waitForAccounts())) return;
    if (this.#find(name) === undefined) throw new EarlyLogin('this node is loading its accounts');
  }

  /**
   * Creates the data of a session. Its `proof` is an HMAC of the token, keyed with the user's credentials, which
   * `resume` verifies.
   */
  toSession({ user, credentialsHash }: KnownUser, token: string): SessionUser {
    return credentialsHash === undefined
      ? { user }
      : { user, proof: this.#sources.secrets.hmac(credentialsHash, textToBytes(token)) };
  }

  /**
   * Returns the user of a session if this console would accept the same password. The session may have been opened on
   * another node.
   */
  resume({ user, proof }: SessionUser, token: string): ConsoleUser | undefined {
    const { secrets, login } = this.#sources;
    // A session without a proof came from a login function, so it is valid only at a console that has one.
    if (proof === undefined) return login === undefined ? undefined : user;
    const stored = this.#find(user.name);
    return stored !== undefined && secrets.isEqual(proof, secrets.hmac(stored.credentialsHash, textToBytes(token)))
      ? stored.user
      : undefined;
  }

  /** Returns which of the user's credentials the given secret matches, if any. */
  async #findMatchingCredential(
    { user, hashedKey, password }: StoredUser,
    secret: Uint8Array,
  ): Promise<'hashedKey' | 'password' | undefined> {
    const { secrets, sha256, passwords } = this.#sources;
    if (hashedKey !== undefined && secrets.isEqual(hashedKey, sha256(secret))) return 'hashedKey';
    const { tenant } = readLoginName(user.name);
    return password !== undefined && (await passwords.check(password, secret, tenant)) ? 'password' : undefined;
  }

  /** Returns a user whose password is stored here, so that the console can detect when it changes. */
  findKnown(name: string): KnownUser | undefined {
    return this.#find(name);
  }

  #find(name: string): StoredUser | undefined {
    const { users, accounts, sha256 } = this.#sources;
    const consoleUser = Object.hasOwn(users, name) ? users[name] : undefined;
    if (consoleUser !== undefined) {
      const { password, mayChange = false } =
        typeof consoleUser === 'string' ? { password: consoleUser, mayChange: true } : consoleUser;
      const credentialsHash = sha256(textToBytes(password));
      return { user: { name, mayChange }, credentialsHash, hashedKey: credentialsHash };
    }
    const [hashedKey, password] = [accounts?.keyOf(name), accounts?.passwordOf?.(name)];
    const key = password === undefined ? hashedKey : sha256(textToBytes(`${hashedKey?.join()} ${password}`));
    if (key === undefined || !mayUseConsole(accounts, name)) return undefined;
    return { user: { name, account: name }, credentialsHash: key, hashedKey, password };
  }
}

/** Checks the result of a login function, which in plain JavaScript may refuse with `false` or `null`. */
export function isUser(value: unknown): value is ConsoleUser {
  return typeof value === 'object' && value !== null && 'name' in value && typeof value.name === 'string';
}
