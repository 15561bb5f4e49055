import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { readLoginName } from '../../base/tenant-names.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { createYield } from '../../base/time/turns.ts';
import { cautiousMs, majorityMs } from '../../base/time/cautious-time.ts';
import type { Registry } from '../../state/registry/api.ts';
import type { readPasswordMarks } from '../../state/resources/api/account-password.ts';
import { pathToId, type StoredToken, LazyToken } from './stored-token.ts';
import { tokensPath } from '../../state/resources/api/tokens-path.ts';

export interface TokenListParts {
  readonly registry: Pick<Registry, 'list'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * Resolves with a function that returns the fingerprint of an account's current password. A token stores the
   * fingerprint of its creator's password, and has ended once the two differ.
   */
  readonly readPasswordFingerprints: () => ReturnType<typeof readPasswordMarks>;
}

/** A token that is still valid. */
export interface LiveToken {
  readonly id: string;
  readonly stored: StoredToken;
  /** The number of characters of its value in the registry. */
  readonly length: number;
}

/** The tokens of the cluster at one moment. */
export interface TokenListing {
  readonly validTokens: readonly LiveToken[];
  /** Ids of the tokens that have expired, whose parent or account is gone, or whose account's password has changed. */
  readonly endedIds: readonly string[];
  /** Returns the fingerprint of an account's password. `undefined` if the accounts could not be read. */
  readonly findPasswordFingerprint: Awaited<ReturnType<typeof readPasswordMarks>> | undefined;
}

const tokensOfUserMax = 100;
/** A token uses one quota unit per 500 characters, so that the quotas also limit the size of the registry. */
const unitLength = 500;
const unitsMax = { ofTenant: 1000, ofCluster: 10_000 };
/**
 * The second half of the cluster's quota is reserved for owners (see `ownerOf`) with few tokens, so that the others
 * cannot lock them out. Once the cluster uses more than half of its units, an owner gets a new token only while it
 * stays within 10 units.
 */
const reservedQuota = { places: unitsMax.ofCluster / 2, placesOfOwnerMax: 10 };

/**
 * Reads all API tokens from the registry and separates the valid from the ended ones, so that `ApiTokens` can list
 * them, enforce quotas and clean up. It yields to the event loop while it parses. Concurrent requests share one read,
 * and each token is parsed only once.
 */
export class TokenList {
  readonly #parts: TokenListParts;
  readonly #serialize = createSerializer();
  #parsed: ReadonlyMap<string, LazyToken> = new Map();
  /** The read that is queued but has not started yet. New requests share it. */
  #next: Promise<TokenListing> | undefined;

  constructor(parts: TokenListParts) {
    this.#parts = parts;
  }

  /** Returns a listing whose read starts after this call, so that it includes every earlier change. */
  read(): Promise<TokenListing> {
    this.#next ??= this.#serialize(() => {
      this.#next = undefined;
      return this.#readNow();
    });
    return this.#next;
  }

  async #readNow(): Promise<TokenListing> {
    const { registry, clock, logger, readPasswordFingerprints } = this.#parts;
    const { entries } = await registry.list(tokensPath);
    // Read the accounts after the tokens. In the other order, a token that was created just after a password change
    // would be compared with the old password, and deleted. Tolerate a failure, because an operator must be able to log
    // in and repair the configuration.
    const findPasswordFingerprint = await readPasswordFingerprints().catch((error: unknown) => {
      logger.debug('the tokens were not compared with their accounts', { error });
      return undefined;
    });
    const yieldIfDue = createYield(clock);
    const ids = new Set(entries.map(({ path }) => pathToId(path)));
    const parsed = new Map<string, LazyToken>();
    const fingerprintByUser = new Map<string, string | undefined>();
    const hasEnded = async ({ user, parent, mark: storedFingerprint, expiresMs }: StoredToken): Promise<boolean> => {
      // Ended tokens get deleted, so use the earliest plausible time: a clock that is ahead must not end a valid token.
      if (expiresMs <= cautiousMs(clock) || (parent !== undefined && !ids.has(parent))) return true;
      if (storedFingerprint === undefined || findPasswordFingerprint === undefined) return false;
      if (!fingerprintByUser.has(user)) fingerprintByUser.set(user, await findPasswordFingerprint(user));
      return storedFingerprint !== fingerprintByUser.get(user);
    };
    const validTokens: LiveToken[] = [];
    const endedIds: string[] = [];
    for (const { path, value } of entries) {
      await yieldIfDue();
      const id = pathToId(path);
      const cached = this.#parsed.get(id);
      const lazyToken = cached?.text === value ? cached : new LazyToken(value);
      parsed.set(id, lazyToken);
      const stored = lazyToken.token;
      if (stored === undefined) continue;
      if (await hasEnded(stored)) endedIds.push(id);
      // The two checks use different times: `cautiousMs` is the earliest plausible one, and `majorityMs` that of most
      // nodes. A token that has expired only by the second is no longer valid, but is not deleted yet.
      else if (stored.expiresMs > majorityMs(clock)) validTokens.push({ id, stored, length: value.length });
    }
    this.#parsed = parsed;
    return { validTokens, endedIds, findPasswordFingerprint };
  }
}

/** Returns the owner of a user's tokens and sessions, for quotas: the user's tenant, or else the user. */
export function ownerOf(user: string): string {
  const { tenant } = readLoginName(user);
  return tenant === undefined ? `user ${user}` : `tenant ${tenant}`;
}

/** Throws `overloaded` unless the user may have another token with this many characters. */
export function requireCapacity(validTokens: readonly LiveToken[], user: string, length: number): void {
  const countUnits = (tokens: readonly LiveToken[]): number =>
    tokens.reduce((sum, one) => sum + Math.ceil(one.length / unitLength), Math.ceil(length / unitLength));
  const owner = ownerOf(user);
  const owned = validTokens.filter(({ stored }) => ownerOf(stored.user) === owner);
  const [clusterUnits, ownerUnits] = [countUnits(validTokens), countUnits(owned)];
  if (owned.filter(({ stored }) => stored.user === user).length >= tokensOfUserMax) {
    throw new ClusterError('overloaded', `${user} has ${tokensOfUserMax} tokens: revoke one`);
  }
  if (ownerUnits > unitsMax.ofTenant) {
    throw new ClusterError('overloaded', `${owner} has too many tokens: revoke some`);
  }
  if (
    clusterUnits > unitsMax.ofCluster ||
    (clusterUnits > reservedQuota.places && ownerUnits > reservedQuota.placesOfOwnerMax)
  ) {
    throw new ClusterError('overloaded', `the cluster has too many tokens to add one for ${owner}: revoke some`);
  }
}
