import { readField } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { textToBytes } from '../../base/text.ts';
import { waitFor, waitUntil } from '../../base/time/waiting.ts';
import { consolePermissions } from '../../cluster/access/api.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { NodeSecrets } from '../../io/nodejs/node-secrets.ts';
import { Caller, type ConsoleUser } from '../../node/logins/caller.ts';
import { chooseConsoleToken, hasConsoleToken, storeConsoleToken } from '../../node/logins/console-token-file.ts';
import { EarlyLogin, isLoadingAccounts, type SessionUser } from '../../node/logins/logins.ts';
import { registry } from '../../state/registry/feature.ts';
import { resources } from '../../state/resources/feature.ts';
import { clusterDataOf } from '../../state/sinks/api/cluster-data.ts';

/** The options of a console that decide whether it needs the token. */
type LoginOptions = Readonly<Partial<Record<'accounts' | 'users' | 'login' | 'authenticate' | 'oidc', unknown>>>;

/** The user of the token. */
const localUser: ConsoleUser = { name: 'local', mayChange: true };
/** How long a check waits for the accounts. A script may send the token as soon as a new node listens. */
const accountsWaitMs = 8000;
const retryMs = 250;
const secrets = new NodeSecrets();

/**
 * The login of a console that has no other: a random token with all permissions (decision 201).
 *
 * States:
 * - `loading`: the node does not know yet whether there are accounts, because it has not reached its cluster or cannot
 *   read the registry. A check waits.
 * - `valid`: no account has a console permission. The token is stored in the data directory.
 * - `ended`: final, so that deleting the last account revives no token. The file is deleted. A console whose options
 *   give it a login begins here.
 *
 * The sessions that the token has opened outlast it, so that the first account locks nobody out.
 */
export class ConsoleToken {
  readonly value: string;
  readonly #host: FeatureHost;
  readonly #data: string | undefined;
  readonly #changes = new Listeners<void>();
  readonly #unlistens: Unlisten[] = [];
  #state: 'loading' | 'valid' | 'ended' = 'loading';

  constructor(host: FeatureHost, { accounts, users, login, authenticate, oidc }: LoginOptions) {
    const data = readField(host.options, 'data');
    this.#host = host;
    this.#data = typeof data === 'string' ? data : undefined;
    // The consoles of a node share the token, because they share its file.
    this.value = host.keep('console token', () => chooseConsoleToken(this.#data));
    if ((users ?? login ?? authenticate ?? oidc) !== undefined) this.#state = 'ended';
    else if (accounts === false) this.#enter('valid');
    else this.#followAccounts();
  }

  get isValid(): boolean {
    return this.#state === 'valid';
  }

  get hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** Calls `handle` when the token is known to be valid, which may be now or never. */
  whenValid(handle: () => void): void {
    if (this.isValid) handle();
    else this.#changes.add(() => (this.isValid ? handle() : undefined));
  }

  /** Wrong tokens share a name, so that they do not lock out the right one behind the same proxy. */
  rateLimitNameOf(token: string): string {
    return this.#matches(token) ? 'token of the console' : 'unknown token';
  }

  /** Returns the caller if the token is correct and valid. Rejects with an `EarlyLogin` if the accounts do not load. */
  async check(token: string): Promise<Caller | undefined> {
    const { clock, access } = this.#host.parts;
    if (!this.#matches(token)) return undefined;
    const isKnown = (): boolean => this.#state !== 'loading';
    if (!(await waitUntil(clock, accountsWaitMs, isKnown, (check) => this.#changes.add(check)))) {
      throw new EarlyLogin('this node is loading its accounts');
    }
    return this.isValid ? new Caller(localUser, access) : undefined;
  }

  /** Creates the data of a session. Its proof binds it to the token, as that of an account does to the password. */
  toSession(sessionToken: string): Required<Pick<SessionUser, 'user' | 'proof'>> {
    return { user: localUser, proof: secrets.hmac(textToBytes(this.value), textToBytes(sessionToken)) };
  }

  /** Returns the user of a session that this token has opened, possibly in another process. */
  resume({ proof }: SessionUser, sessionToken: string): ConsoleUser | undefined {
    return proof !== undefined && secrets.isEqual(proof, this.toSession(sessionToken).proof) ? localUser : undefined;
  }

  stop(): void {
    for (const unlisten of this.#unlistens.splice(0)) unlisten();
  }

  #matches(token: string): boolean {
    return secrets.isEqual(textToBytes(token), textToBytes(this.value));
  }

  #followAccounts(): void {
    const { parts } = this.#host;
    const usesConsole = (account: string): boolean => {
      const permissions = parts.access.rightsOf(account);
      return consolePermissions.some((permission) => (permissions[permission] ?? []).length > 0);
    };
    this.#unlistens.push(parts.access.listen((account) => (usesConsole(account) ? this.#enter('ended') : undefined)));
    if ([...parts.access.accounts].some((account) => usesConsole(account))) this.#enter('ended');
    void this.#awaitAccounts();
  }

  async #awaitAccounts(): Promise<void> {
    const { startup, parts } = this.#host;
    // A stored token was valid in the last run, so an operator can still use it while the registry is down.
    const wasValid = hasConsoleToken(this.#data);
    const isWaiting = (): boolean => this.#state === 'loading' && this.#unlistens.length > 0;
    while (isWaiting()) {
      const isLoaded = !isLoadingAccounts(startup) && (wasValid || (await this.#hasReadAccounts()));
      if (!isLoaded) await waitFor(parts.clock, retryMs, (done) => startup.listen(done));
      else if (isWaiting()) this.#enter('valid');
    }
  }

  async #hasReadAccounts(): Promise<boolean> {
    const host = this.#host;
    if (!host.api(registry).isPresent) return !clusterDataOf(host).isExpected;
    try {
      await host.api(resources).catchUp();
      return true;
    } catch (error) {
      host.parts.logger.debug('the console does not know yet whether there are accounts', { error });
      return false;
    }
  }

  #enter(state: 'valid' | 'ended'): void {
    this.#state = state;
    if (state === 'ended') this.stop();
    try {
      if (this.#data !== undefined) storeConsoleToken(this.#data, state === 'valid' ? this.value : undefined);
    } catch (error) {
      // A node must be able to start on a full disk.
      this.#host.parts.logger.warn('the file console-token could not be updated: check the data directory', { error });
    }
    this.#changes.tell();
  }
}
