import { noRights } from '../../cluster/access/account-access.js';
import { rightsToGrants } from '../../cluster/access/account-grants.js';
import type { Access } from '../../cluster/access/api.js';
import type { Grants } from '../../cluster/access/grants.js';
import { firstRevoked, Revocations } from '../../cluster/access/revocations.js';
import { base64ToBytes } from '../../base/base64.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { timeToText } from '../../base/date-text.js';
import { ClusterError } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import { withoutUndefined } from '../../base/option-checks.js';
import type { Secrets } from '../../base/secrets.js';
import { createSerializer, type Serializer } from '../../base/time/serializer.js';
import { within } from '../../base/time/waiting.js';
import type { Concerns, HealthFinding } from '../../host/concerns.js';
import { expiresSoon } from '../../host/expires-soon.js';
import type { Registry, RegistryEvent } from '../../state/registry/api.js';
import { Caller } from './caller.js';
import type { Logins } from './logins.js';
import { PendingEnds } from './pending-ends.js';
import { findStoredToken, pathToId, type StoredToken, TokenText } from './stored-token.js';
import { ownerOf, requireCapacity, TokenList, type TokenListParts } from './token-list.js';
import { readLoginName } from '../../base/tenant-names.js';
import { majorityMs } from '../../base/time/cautious-time.js';
import { tokenFolder } from '../../state/resources/api/token-folder.js';

/** How consoles tell each other of the end of a token without the registry. */
export interface TokenNotifier {
  /** Tells all consoles that answer, also this one. */
  tellEnd(id: string): Promise<unknown>;
  onEnd(handle: (id: string) => void): Unlisten;
}

/** What tokens are made from. */
export interface TokenParts extends TokenListParts {
  readonly registry: Registry & { whenPresent(run: () => void): unknown };
  readonly access: Access;
  readonly logins: Logins;
  readonly secrets: Secrets;
  readonly notifier: TokenNotifier;
  readonly concerns: Concerns;
}

/** A token without its secret. */
export interface TokenInfo extends Omit<StoredToken, 'hash' | 'mark'> {
  readonly id: string;
}

/** What a user asks for. */
export interface TokenWish extends Pick<StoredToken, 'label' | 'rights'> {
  readonly lifeMs: number;
}

const tokenPattern = /^sbt_([\da-f]{12})_[\da-f]{64}$/;
const idPattern = /^[\da-f]{12}$/;
/** After this time a revocation goes from console to console. */
const registryWaitMs = 500;
/** The caller then waits this long for the registry, which is enough for an election. */
const electionWaitMs = 2000;
/** For each new token. etcd takes 128 writes in one commit. */
const deletionsMax = 100;
/** Every account may have tokens, and none of them must fill the registry. */
const rightsLengthMax = 4096;
const dayMs = 86_400_000;

/** Says whether a text has the form of our tokens. Others may belong to a provider. */
export function isApiToken(text: string): boolean {
  return text.startsWith('sbt_');
}

/** The API tokens of the cluster. The registry has their hashes, and this console follows it from the first token that it sees. */
export class ApiTokens {
  readonly #parts: TokenParts;
  readonly #known = new Map<string, TokenText>();
  readonly #list: TokenList;
  /** A token is stored before anybody has it, so a stranger who repeats an id need not cost another read. */
  readonly #missing = new BoundedMap<string, true>(20_000);
  /** By owner. Requests that come together would all find capacity. */
  readonly #turns = new BoundedMap<string, Serializer>(1000);
  readonly #revocations = new Revocations();
  /** The tokens that were revoked while the registry did not answer. Each console that has heard of one deletes it as soon as it can. */
  readonly #ended = new BoundedMap<string, true>(10_000);
  readonly #deletions: PendingEnds;
  readonly #unlisten: Unlisten;
  readonly #endCheck: Unlisten;
  /** When each of the known tokens was last presented with its right secret. */
  readonly #usedMs = new Map<string, number>();
  #hasRegistry = false;
  #following: Promise<void> | undefined;
  #watch: { unsubscribe(): void } | undefined;

  constructor(parts: TokenParts) {
    this.#parts = parts;
    const { clock, logger, notifier } = parts;
    this.#list = new TokenList(parts);
    this.#deletions = new PendingEnds({ clock, logger, end: (id) => this.#remove([id]), lifeMs: Infinity });
    this.#unlisten = notifier.onEnd((id) => this.#endWithoutRegistry(id));
    this.#endCheck = parts.concerns.addCheck(() => this.#findExpiring(), 'token');
    parts.registry.whenPresent(() => void (this.#hasRegistry = true));
  }

  /** The name under which wrong tries count. Unknown ids share one, so that new ids give no new tries. */
  nameOf(token: string): string {
    const [, id = ''] = tokenPattern.exec(token) ?? [];
    return this.#known.has(id) ? `token ${id}` : 'unknown token';
  }

  /** The caller of a token that is right, and whose maker still has the same password. May reject with an `EarlyLogin`. */
  async check(token: string): Promise<Caller | undefined> {
    const { clock, access, logins } = this.#parts;
    const [, id] = tokenPattern.exec(token) ?? [];
    if (id === undefined || !this.#hasRegistry) return undefined;
    const since = this.#revocations.count;
    await (this.#following ??= this.#follow());
    const stored = await this.#find(id);
    if (stored === undefined) return undefined;
    await logins.waitForUser(stored.user);
    const { parent, expiresMs } = stored;
    if (parent !== undefined && (await this.#find(parent)) === undefined) return undefined;
    const own = this.#revocations.signalOf(id, since);
    const revoked = parent === undefined ? own : firstRevoked(own, this.#revocations.signalOf(parent, since));
    const hasExpired = (): boolean => majorityMs(clock) >= expiresMs;
    const session = { user: { name: stored.user }, proof: base64ToBytes(stored.hash) };
    const proven = toProven(token, stored);
    const hasEnded = (): boolean => revoked.cancelled || logins.resume(session, proven) === undefined;
    const user = logins.resume(session, proven);
    if (user === undefined || revoked.cancelled) return undefined;
    this.#usedMs.set(id, majorityMs(clock));
    if (hasExpired()) return undefined;
    return new Caller(user, access, {
      token: { id, parent, grants: toGrants(stored), revoked, hasExpired, hasEnded },
      endMs: expiresMs,
    });
  }

  /**
   * Without the password, the token of the caller makes one that ends with it. Rejects with `unauthorized`, `not-found` without a registry,
   * `too-large` or `overloaded`.
   */
  async create(
    caller: Caller,
    { label, rights, lifeMs }: TokenWish,
    hasPassword: boolean,
  ): Promise<TokenInfo & { readonly token: string }> {
    const { clock, access, logins, secrets } = this.#parts;
    requireWholeLogin(caller);
    const parent = hasPassword ? undefined : caller.token;
    if (parent?.parent !== undefined) {
      throw new ClusterError('unauthorized', 'a token that another token has made makes none: use scalebus login');
    }
    if (JSON.stringify(rights ?? {}).length > rightsLengthMax) {
      throw new ClusterError('too-large', `the permissions of a token may have ${rightsLengthMax} characters`);
    }
    const maker = logins.findKnown(caller.name);
    // The console could not learn that such a user has lost a right.
    if (maker === undefined || !caller.isSame(new Caller(maker.user, access))) {
      throw new ClusterError('unauthorized', 'only accounts and users of the console can have tokens: log in as one');
    }
    const endMs = parent === undefined ? Infinity : ((await this.#find(parent.id))?.expiresMs ?? 0);
    const createdMs = clock.wallMs();
    const facts = {
      user: caller.name,
      label,
      ...withoutUndefined({ rights, parent: parent?.id }),
      createdMs,
      expiresMs: Math.min(createdMs + lifeMs, endMs),
    };
    // It throws for a malformed pattern.
    toGrants(facts);
    const [id, secret] = [toHex(secrets.randomBytes(6)), toHex(secrets.randomBytes(32))];
    const token = `sbt_${id}_${secret}`;
    const { proof = [] } = logins.toSession(maker, toProven(token, facts));
    const hash = btoa(String.fromCharCode(...proof));
    const owner = ownerOf(caller.name);
    const inTurn = this.#turns.get(owner) ?? createSerializer();
    this.#turns.set(owner, inTurn);
    await inTurn(() => this.#store(id, { ...facts, hash }, maker.user.account));
    return { id, ...facts, token };
  }

  /** The tokens of the caller. An administrator of accounts gets those of all users. */
  async list(caller: Caller): Promise<readonly TokenInfo[]> {
    this.#requireRegistry();
    const { living } = await this.#list.read();
    return living.filter(({ id, stored }) => mayHandle(caller, id, stored)).map(({ id, stored }) => toInfo(id, stored));
  }

  /** Rejects with `not-found`, also for the token of somebody else, and with `unavailable` if the token has ended only at the consoles that answer. */
  async revoke(caller: Caller, id: string): Promise<void> {
    const { clock, notifier } = this.#parts;
    const known = this.#known.get(id)?.token;
    const revoking = this.#revokeInRegistry(caller, id);
    // Without the registry, only a token that this console knows can be checked against the caller.
    if (known === undefined || !mayHandle(caller, id, known)) return revoking;
    const [first] = await Promise.allSettled([within(clock, registryWaitMs, revoking)]);
    if (first.status === 'fulfilled') return undefined;
    const [second] = await Promise.allSettled([
      within(clock, electionWaitMs, this.#remove([id])),
      notifier.tellEnd(id),
    ]);
    if (second.status === 'fulfilled') return undefined;
    const text =
      'the registry has not stored the revocation. The consoles that answer refuse the token, and delete it when the registry is back; check with scalebus token ls then';
    throw new ClusterError('unavailable', text, { cause: second.reason });
  }

  stop(): void {
    this.#watch?.unsubscribe();
    this.#unlisten();
    this.#deletions.stop();
    this.#endCheck();
  }

  /** Nobody misses a token that is not used. One for a day or less is the login of a person, and is meant to expire. */
  #findExpiring(): readonly HealthFinding[] {
    const nowMs = majorityMs(this.#parts.clock);
    return [...this.#usedMs].flatMap(([id, usedMs]): HealthFinding | [] => {
      const token = this.#known.get(id)?.token;
      if (token === undefined || !expiresSoon(token, nowMs)) return [];
      const { user, createdMs, expiresMs } = token;
      const isGivenUp = nowMs > Math.max(expiresMs, usedMs + dayMs);
      if (isGivenUp || expiresMs - createdMs <= dayMs || readLoginName(user).tenant !== undefined) return [];
      return {
        kind: 'notice',
        subject: `token ${id} of ${user}`,
        message: `It is in use, and ${nowMs < expiresMs ? 'expires' : 'expired'} at ${timeToText(expiresMs)}.`,
        remedy: `Give its program a new token, and run \`scalebus token revoke ${id}\`.`,
      };
    });
  }

  #endWithoutRegistry(id: string): void {
    // Any other text could be a path that the registry refuses for ever.
    if (!idPattern.test(id)) return;
    this.#ended.set(id, true);
    this.#deletions.add(id, 'the registry');
    this.#forget(id);
  }

  /** The tokens that it has made admit nobody without it, and are deleted like expired ones. */
  async #revokeInRegistry(caller: Caller, id: string): Promise<void> {
    this.#requireRegistry();
    const entry = await this.#parts.registry.get(`${tokenFolder}/${id}`);
    const stored = entry && findStoredToken(entry.value);
    if (stored === undefined || !mayHandle(caller, id, stored)) {
      throw new ClusterError('not-found', `${caller.name} has no such token; see scalebus token ls`);
    }
    await this.#remove([id]);
    this.#forget(id);
  }

  async #remove(ids: readonly string[]): Promise<void> {
    const writes = ids.map((id) => ({ type: 'delete', path: `${tokenFolder}/${id}` }) as const);
    await this.#parts.registry.commit({ conditions: [], writes });
  }

  async #store(id: string, token: StoredToken, account: string | undefined): Promise<void> {
    this.#requireRegistry();
    const { living, endedIds, findMark } = await this.#list.read();
    if (endedIds.length > 0) await this.#remove(endedIds.slice(0, deletionsMax));
    const text = JSON.stringify({ ...token, mark: account === undefined ? undefined : await findMark?.(account) });
    requireCapacity(living, token.user, text.length);
    await this.#parts.registry.put(`${tokenFolder}/${id}`, text, { ifRevision: 0 });
  }

  /** A token that is only a moment old may still be on its way to this node. */
  async #find(id: string): Promise<StoredToken | undefined> {
    if (this.#ended.has(id)) return undefined;
    if (this.#known.has(id) || this.#missing.has(id)) return this.#known.get(id)?.token;
    const entry = await this.#parts.registry.get(`${tokenFolder}/${id}`);
    if (entry === undefined) this.#missing.set(id, true);
    return entry && findStoredToken(entry.value);
  }

  #requireRegistry(): void {
    if (this.#hasRegistry) return;
    throw new ClusterError('not-found', 'tokens need a registry: start one node with --registry --data DIR');
  }

  /** Resolves with the first snapshot. */
  #follow(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#watch = this.#parts.registry.watch(tokenFolder).subscribe({
        next: (event) => {
          this.#take(event);
          resolve();
        },
        // Nothing would tell of a revocation any more. The next request begins again.
        error: (error: unknown) => {
          this.#parts.logger.debug('the console no longer follows the tokens', { error });
          this.#following = undefined;
          for (const id of this.#known.keys()) this.#forget(id);
          reject(ClusterError.from(error, 'unavailable'));
        },
      });
    });
  }

  #take(event: RegistryEvent): void {
    if (event.type === 'snapshot') {
      const present = new Set(event.entries.map(({ path }) => pathToId(path)));
      for (const id of this.#known.keys()) if (!present.has(id)) this.#forget(id);
    }
    for (const change of event.type === 'snapshot' ? event.entries : event.changes) {
      const id = pathToId(change.path);
      const value = 'value' in change ? change.value : undefined;
      const known = this.#known.get(id);
      if (value !== undefined && value === known?.text) continue;
      if (value === undefined || known !== undefined) this.#forget(id);
      if (value !== undefined) this.#known.set(id, new TokenText(value));
    }
  }

  #forget(id: string): void {
    this.#known.delete(id);
    this.#usedMs.delete(id);
    this.#revocations.revoke(id, { why: 'its token was revoked', keepsSessions: false });
  }
}

/** Throws `unauthorized` for a token with rights of its own, which must not get those of its maker. */
export function requireWholeLogin({ token }: Caller): void {
  if (token?.grants === undefined) return;
  throw new ClusterError('unauthorized', 'a token with limited permissions cannot do this: use scalebus login');
}

function mayHandle(caller: Caller, id: string, { user }: StoredToken): boolean {
  if (caller.tenant !== undefined && readLoginName(user).tenant !== caller.tenant) return false;
  if (caller.token?.id === id || caller.allows('manage', 'resources')) return true;
  return user === caller.name && caller.token?.grants === undefined;
}

/** The hash covers these fields, so that a right to write into the registry cannot widen a token. */
function toProven(token: string, { user, rights, expiresMs, parent }: Omit<StoredToken, 'hash'>): string {
  const lists = rights && Object.entries(rights).toSorted(([left], [right]) => (left < right ? -1 : 1));
  return JSON.stringify([token, user, expiresMs, lists, parent]);
}

function toGrants({ rights }: Pick<StoredToken, 'rights'>): Grants | undefined {
  return rights && rightsToGrants({ ...noRights, ...rights }, () => ({}));
}

function toInfo(id: string, { hash: _hash, mark: _mark, ...facts }: StoredToken): TokenInfo {
  return { id, ...facts };
}

function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}
