import { noPermissions } from '../../cluster/access/account-access.ts';
import { permissionsToGrants } from '../../cluster/access/account-grants.ts';
import type { Access } from '../../cluster/access/api.ts';
import type { Grants } from '../../cluster/access/grants.ts';
import { firstRevoked, Revocations } from '../../cluster/access/revocations.ts';
import { base64ToBytes } from '../../base/base64.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { timeToText } from '../../base/date-text.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { Secrets } from '../../base/secrets.ts';
import { createSerializer, type Serializer } from '../../base/time/serializer.ts';
import { within } from '../../base/time/waiting.ts';
import type { NodeHealth, HealthFinding } from '../../host/node-health.ts';
import { expiresSoon } from '../../host/expires-soon.ts';
import type { Registry, RegistryEvent } from '../../state/registry/api.ts';
import { Caller } from './caller.ts';
import type { Logins } from './logins.ts';
import { PendingRevocations } from './pending-revocations.ts';
import { findStoredToken, pathToId, type StoredToken, LazyToken } from './stored-token.ts';
import { ownerOf, requireCapacity, TokenList, type TokenListParts } from './token-list.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import { tokensPath } from '../../state/resources/api/tokens-path.ts';

/** Lets consoles notify each other of a revoked token without the registry. */
export interface TokenNotifier {
  /** Notifies all reachable consoles, including this one. */
  notifyRevoked(id: string): Promise<unknown>;
  onRevoked(handle: (id: string) => void): Unlisten;
}

export interface TokenParts extends TokenListParts {
  readonly registry: Registry & { whenPresent(run: () => void): unknown };
  readonly access: Access;
  readonly logins: Logins;
  readonly secrets: Secrets;
  readonly notifier: TokenNotifier;
  /** The health checks of the node, which show a notice for tokens that expire soon. */
  readonly health: NodeHealth;
}

/** A token without its hash, and without `mark`, the fingerprint of its creator's password. */
export interface TokenInfo extends Omit<StoredToken, 'hash' | 'mark'> {
  readonly id: string;
}

/** A user's request for a new token, with its lifetime and optionally a subset of the user's permissions (`rights`). */
export interface TokenRequest extends Pick<StoredToken, 'label' | 'rights'> {
  readonly lifetimeMs: number;
}

/** A token is `sbt_<id>_<secret>`. */
const tokenPattern = /^sbt_([\da-f]{12})_[\da-f]{64}$/;
const idPattern = /^[\da-f]{12}$/;
/** Time that a revocation waits for the registry before it is also sent directly to the consoles. */
const registryWaitMs = 500;
/** Further time that a revocation then waits for the registry. It is enough for a leader election. */
const electionWaitMs = 2000;
/**
 * Maximum number of obsolete tokens, such as expired ones, that are deleted each time a token is created. They are
 * deleted in one commit, and etcd accepts 128 writes in one.
 */
const deletionsMax = 100;
/**
 * Maximum JSON length of a token's permissions. Every account may create tokens, so without a limit any of them could
 * fill the registry.
 */
const permissionsLengthMax = 4096;
const dayMs = 86_400_000;

/** True if a string has the prefix of our tokens. Other tokens may belong to an identity provider. */
export function isApiToken(text: string): boolean {
  return text.startsWith('sbt_');
}

/**
 * Creates, checks, lists and revokes the API tokens of the cluster, for one console or for the RSocket logins of a
 * node.
 *
 * The registry stores a keyed hash of each token, never the token. When the first token is presented, this class starts
 * to watch the registry and caches the tokens in `#cachedTokens`. If the watch fails, all cached tokens are treated as
 * revoked, and the next check starts a new watch.
 *
 * A token has at most the permissions of its creator, and ends when the creator's password changes. A token created
 * with another token ends with that parent. If the registry is unavailable, a revocation is sent directly to the
 * consoles, which refuse the token and delete it from the registry later.
 */
export class ApiTokens {
  readonly #parts: TokenParts;
  /** The stored tokens by id, as last reported by the registry watch. */
  readonly #cachedTokens = new Map<string, LazyToken>();
  readonly #list: TokenList;
  /**
   * Negative cache of ids that are not in the registry, so that a client that repeats an unknown id does not cause a
   * read each time. An entry cannot hide a valid token, because a token is stored before anyone learns its id.
   */
  readonly #missing = new BoundedMap<string, true>(20_000);
  /**
   * Serializes token creation for each tenant, or for each user outside a tenant. Otherwise concurrent requests would
   * all pass the quota check.
   */
  readonly #serializers = new BoundedMap<string, Serializer>(1000);
  /** Signals the connections that have logged in with a token when it is revoked. */
  readonly #revocations = new Revocations();
  /**
   * Ids of tokens that were revoked while the registry was unavailable. Each console that was notified deletes them
   * from the registry as soon as it can.
   */
  readonly #revokedWithoutRegistry = new BoundedMap<string, true>(10_000);
  readonly #deletions: PendingRevocations;
  readonly #unlisten: Unlisten;
  readonly #removeHealthCheck: Unlisten;
  /** When each known token was last presented with its correct secret. */
  readonly #lastUsedMs = new Map<string, number>();
  #hasRegistry = false;
  /**
   * Resolves with the first snapshot of the registry watch. Undefined before the first check, and after the watch has
   * failed.
   */
  #firstSnapshot: Promise<void> | undefined;
  #watch: { unsubscribe(): void } | undefined;

  constructor(parts: TokenParts) {
    this.#parts = parts;
    const { clock, logger, notifier } = parts;
    this.#list = new TokenList(parts);
    this.#deletions = new PendingRevocations({
      clock,
      logger,
      end: (id) => this.#deleteFromRegistry([id]),
      lifetimeMs: Infinity,
    });
    this.#unlisten = notifier.onRevoked((id) => this.#revokeWithoutRegistry(id));
    this.#removeHealthCheck = parts.health.addCheck(() => this.#findExpiring(), 'token');
    parts.registry.whenPresent(() => void (this.#hasRegistry = true));
  }

  /**
   * Returns the name under which failed attempts are rate limited. Unknown ids share one name, so that inventing ids
   * gains no further attempts.
   */
  rateLimitNameOf(token: string): string {
    const [, id = ''] = tokenPattern.exec(token) ?? [];
    return this.#cachedTokens.has(id) ? `token ${id}` : 'unknown token';
  }

  /**
   * Returns the caller if the token is valid and its creator's password is unchanged. Rejects with an `EarlyLogin` if
   * the node is still loading its accounts.
   */
  async check(token: string): Promise<Caller | undefined> {
    const { clock, access, logins } = this.#parts;
    const [, id] = tokenPattern.exec(token) ?? [];
    if (id === undefined || !this.#hasRegistry) return undefined;
    // Taken before the awaits, so that a revocation that arrives meanwhile is not missed.
    const revocationCountAtStart = this.#revocations.count;
    await (this.#firstSnapshot ??= this.#startWatch());
    const stored = await this.#find(id);
    if (stored === undefined) return undefined;
    await logins.waitForUser(stored.user);
    const { parent, expiresMs } = stored;
    if (parent !== undefined && (await this.#find(parent)) === undefined) return undefined;
    const tokenRevoked = this.#revocations.signalOf(id, revocationCountAtStart);
    const revoked =
      parent === undefined
        ? tokenRevoked
        : firstRevoked(tokenRevoked, this.#revocations.signalOf(parent, revocationCountAtStart));
    // Expiry uses the time of the majority of nodes, so that one wrong clock does not affect it.
    const hasExpired = (): boolean => majorityMs(clock) >= expiresMs;
    // A token is verified like a browser session: its stored hash is an HMAC keyed with the creator's credentials, so
    // `resume` fails for a wrong secret and after a password change.
    const session = { user: { name: stored.user }, proof: base64ToBytes(stored.hash) };
    const hashInput = toHashInput(token, stored);
    const hasEnded = (): boolean => revoked.cancelled || logins.resume(session, hashInput) === undefined;
    const user = logins.resume(session, hashInput);
    if (user === undefined || revoked.cancelled) return undefined;
    this.#lastUsedMs.set(id, majorityMs(clock));
    if (hasExpired()) return undefined;
    return new Caller(user, access, {
      token: { id, parent, grants: toGrants(stored), revoked, hasExpired, hasEnded },
      endMs: expiresMs,
    });
  }

  /**
   * Creates a token. If `hasPassword` is false and the caller has logged in with a token, the new token is a child of
   * that one and ends with it. Rejects with `unauthorized`, `not-found` without a registry, `too-large` or
   * `overloaded`.
   */
  async create(
    caller: Caller,
    { label, rights, lifetimeMs }: TokenRequest,
    hasPassword: boolean,
  ): Promise<TokenInfo & { readonly token: string }> {
    const { clock, access, logins, secrets } = this.#parts;
    requireUnrestrictedLogin(caller);
    const parent = hasPassword ? undefined : caller.token;
    if (parent?.parent !== undefined) {
      throw new ClusterError('unauthorized', 'a token that another token has made makes none: use scalebus login');
    }
    if (JSON.stringify(rights ?? {}).length > permissionsLengthMax) {
      throw new ClusterError('too-large', `the permissions of a token may have ${permissionsLengthMax} characters`);
    }
    const creator = logins.findKnown(caller.name);
    // The creator's password must be stored in the cluster or the console. For other users, such as those of a login
    // function, a later loss of permissions could not be detected, and the token would outlive it.
    if (creator === undefined || !caller.isSame(new Caller(creator.user, access))) {
      throw new ClusterError('unauthorized', 'only accounts and users of the console can have tokens: log in as one');
    }
    const endMs = parent === undefined ? Infinity : ((await this.#find(parent.id))?.expiresMs ?? 0);
    const createdMs = clock.wallMs();
    const metadata = {
      user: caller.name,
      label,
      ...withoutUndefined({ rights, parent: parent?.id }),
      createdMs,
      expiresMs: Math.min(createdMs + lifetimeMs, endMs),
    };
    // Validates the permissions: this throws for a malformed pattern.
    toGrants(metadata);
    const [id, secret] = [toHex(secrets.randomBytes(6)), toHex(secrets.randomBytes(32))];
    const token = `sbt_${id}_${secret}`;
    // Compute the HMAC that `check` verifies, in the same way as for a browser session.
    const { proof = [] } = logins.toSession(creator, toHashInput(token, metadata));
    const hash = btoa(String.fromCharCode(...proof));
    const owner = ownerOf(caller.name);
    const serialize = this.#serializers.get(owner) ?? createSerializer();
    this.#serializers.set(owner, serialize);
    await serialize(() => this.#store(id, { ...metadata, hash }, creator.user.account));
    return { id, ...metadata, token };
  }

  /** Lists the caller's tokens. An administrator of accounts gets the tokens of all users. */
  async list(caller: Caller): Promise<readonly TokenInfo[]> {
    this.#requireRegistry();
    const { validTokens } = await this.#list.read();
    return validTokens
      .filter(({ id, stored }) => mayManageToken(caller, id, stored))
      .map(({ id, stored }) => toInfo(id, stored));
  }

  /**
   * Revokes a token. Rejects with `not-found`, also for somebody else's token, and with `unavailable` if the token was
   * revoked only at the reachable consoles.
   */
  async revoke(caller: Caller, id: string): Promise<void> {
    const { clock, notifier } = this.#parts;
    const cached = this.#cachedTokens.get(id)?.token;
    const revoking = this.#revokeInRegistry(caller, id);
    // Without the registry, only a token that this console knows can be checked against the caller.
    if (cached === undefined || !mayManageToken(caller, id, cached)) return revoking;
    // If the registry is slow or fails, notify the consoles directly, and keep trying to delete the token meanwhile.
    const [revocation] = await Promise.allSettled([within(clock, registryWaitMs, revoking)]);
    if (revocation.status === 'fulfilled') return undefined;
    const [deletion] = await Promise.allSettled([
      within(clock, electionWaitMs, this.#deleteFromRegistry([id])),
      notifier.notifyRevoked(id),
    ]);
    if (deletion.status === 'fulfilled') return undefined;
    const text =
      'the registry has not stored the revocation. The consoles that respond refuse the token, and delete it when the registry is back; check with scalebus token ls then';
    throw new ClusterError('unavailable', text, { cause: deletion.reason });
  }

  stop(): void {
    this.#watch?.unsubscribe();
    this.#unlisten();
    this.#deletions.stop();
    this.#removeHealthCheck();
  }

  /**
   * Returns notices for used tokens that expire soon. Unused tokens are skipped, and so are those with a lifetime of a
   * day or less, which are personal logins and meant to expire.
   */
  #findExpiring(): readonly HealthFinding[] {
    const nowMs = majorityMs(this.#parts.clock);
    return [...this.#lastUsedMs].flatMap(([id, usedMs]): HealthFinding | [] => {
      const token = this.#cachedTokens.get(id)?.token;
      if (token === undefined || !expiresSoon(token, nowMs)) return [];
      const { user, createdMs, expiresMs } = token;
      const isAbandoned = nowMs > Math.max(expiresMs, usedMs + dayMs);
      if (isAbandoned || expiresMs - createdMs <= dayMs || readLoginName(user).tenant !== undefined) return [];
      return {
        kind: 'notice',
        subject: `token ${id} of ${user}`,
        message: `It is in use, and ${nowMs < expiresMs ? 'expires' : 'expired'} at ${timeToText(expiresMs)}.`,
        remedy: `Give its program a new token, and run \`scalebus token revoke ${id}\`.`,
      };
    });
  }

  #revokeWithoutRegistry(id: string): void {
    // Any other string could form a path that the registry rejects, so that its deletion would be retried forever.
    if (!idPattern.test(id)) return;
    this.#revokedWithoutRegistry.set(id, true);
    this.#deletions.add(id, 'the registry');
    this.#evictAndRevoke(id);
  }

  /**
   * Deletes a token from the registry. Its child tokens are invalid without it, and are deleted later like expired
   * ones.
   */
  async #revokeInRegistry(caller: Caller, id: string): Promise<void> {
    this.#requireRegistry();
    const entry = await this.#parts.registry.get(`${tokensPath}/${id}`);
    const stored = entry && findStoredToken(entry.value);
    if (stored === undefined || !mayManageToken(caller, id, stored)) {
      throw new ClusterError('not-found', `${caller.name} has no such token; see scalebus token ls`);
    }
    await this.#deleteFromRegistry([id]);
    this.#evictAndRevoke(id);
  }

  async #deleteFromRegistry(ids: readonly string[]): Promise<void> {
    const writes = ids.map((id) => ({ type: 'delete', path: `${tokensPath}/${id}` }) as const);
    await this.#parts.registry.commit({ conditions: [], writes });
  }

  async #store(id: string, token: StoredToken, account: string | undefined): Promise<void> {
    this.#requireRegistry();
    // The token is stored with a fingerprint of its creator's password (`mark`), so that it can be cleaned up after a
    // password change.
    const { validTokens, endedIds, findPasswordFingerprint } = await this.#list.read();
    if (endedIds.length > 0) await this.#deleteFromRegistry(endedIds.slice(0, deletionsMax));
    const text = JSON.stringify({
      ...token,
      mark: account === undefined ? undefined : await findPasswordFingerprint?.(account),
    });
    requireCapacity(validTokens, token.user, text.length);
    // `ifRevision: 0` creates the key only if it does not exist.
    await this.#parts.registry.put(`${tokensPath}/${id}`, text, { ifRevision: 0 });
  }

  /** Finds a token in the cache or else in the registry, because the watch may not have delivered a new token yet. */
  async #find(id: string): Promise<StoredToken | undefined> {
    if (this.#revokedWithoutRegistry.has(id)) return undefined;
    if (this.#cachedTokens.has(id) || this.#missing.has(id)) return this.#cachedTokens.get(id)?.token;
    const entry = await this.#parts.registry.get(`${tokensPath}/${id}`);
    if (entry === undefined) this.#missing.set(id, true);
    return entry && findStoredToken(entry.value);
  }

  #requireRegistry(): void {
    if (this.#hasRegistry) return;
    throw new ClusterError('not-found', 'tokens need a registry: start one node with --registry --data DIR');
  }

  /** Starts the registry watch. Resolves with the first snapshot. */
  #startWatch(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#parts.registry.watch(tokensPath).subscribe({
        next: (event) => {
          this.#applyEvent(event);
          resolve();
        },
        // Revocations would now go unnoticed, so forget all tokens. The next request starts a new watch.
        error: (error: unknown) => {
          this.#parts.logger.debug('the console no longer follows the tokens', { error });
          this.#firstSnapshot = undefined;
          for (const id of this.#cachedTokens.keys()) this.#evictAndRevoke(id);
          reject(ClusterError.from(error, 'unavailable'));
        },
      });
    });
  }

  #applyEvent(event: RegistryEvent): void {
    if (event.type === 'snapshot') {
      const present = new Set(event.entries.map(({ path }) => pathToId(path)));
      for (const id of this.#cachedTokens.keys()) if (!present.has(id)) this.#evictAndRevoke(id);
    }
    for (const change of event.type === 'snapshot' ? event.entries : event.changes) {
      const id = pathToId(change.path);
      const value = 'value' in change ? change.value : undefined;
      const cached = this.#cachedTokens.get(id);
      if (value !== undefined && value === cached?.text) continue;
      if (value === undefined || cached !== undefined) this.#evictAndRevoke(id);
      if (value !== undefined) this.#cachedTokens.set(id, new LazyToken(value));
    }
  }

  #evictAndRevoke(id: string): void {
    this.#cachedTokens.delete(id);
    this.#lastUsedMs.delete(id);
    this.#revocations.revoke(id, { why: 'its token was revoked', keepsSessions: false });
  }
}

/** Throws `unauthorized` for a token with limited permissions, which must not gain those of its creator. */
export function requireUnrestrictedLogin({ token }: Caller): void {
  if (token?.grants === undefined) return;
  throw new ClusterError('unauthorized', 'a token with limited permissions cannot do this: use scalebus login');
}

/**
 * Whether the caller may list and revoke a token: the one it logged in with, any as an administrator, or its own if its
 * login is unrestricted. A user of a tenant never sees those of other tenants.
 */
function mayManageToken(caller: Caller, id: string, { user }: StoredToken): boolean {
  if (caller.tenant !== undefined && readLoginName(user).tenant !== caller.tenant) return false;
  if (caller.token?.id === id || caller.allows('manage', 'resources')) return true;
  return user === caller.name && caller.token?.grants === undefined;
}

/**
 * Returns the string that the token's hash covers. It includes the user, the expiry, the permissions and the parent, so
 * that somebody who can write to the registry cannot change them without invalidating the token.
 */
function toHashInput(token: string, { user, rights, expiresMs, parent }: Omit<StoredToken, 'hash'>): string {
  const sortedPermissions = rights && Object.entries(rights).toSorted(([left], [right]) => (left < right ? -1 : 1));
  return JSON.stringify([token, user, expiresMs, sortedPermissions, parent]);
}

function toGrants({ rights }: Pick<StoredToken, 'rights'>): Grants | undefined {
  return rights && permissionsToGrants({ ...noPermissions, ...rights }, () => ({}));
}

function toInfo(id: string, { hash: _hash, mark: _mark, ...metadata }: StoredToken): TokenInfo {
  return { id, ...metadata };
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}
