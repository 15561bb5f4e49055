import { base64ToBytes } from '../../base/base64.ts';
import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { hashBytes, hashText } from '../../base/hash.ts';
import { remoteToHost, remoteToSource } from '../../base/ip-range.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { bytesToText } from '../../base/text.ts';
import { KeyLimit, RateLimit, WindowLimit } from '../../base/time/rate-limit.ts';
import { majorityMs } from '../../base/time/cautious-time.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import { accessMetrics } from './access-metrics.ts';

/** One attempt to log in with a secret. */
export interface LoginAttempt {
  /** The entry point at which the attempt arrived. */
  readonly way: 'cluster' | 'edge' | 'rsocket' | 'console' | 'mqtt' | 'devices';
  /** `host:port`, or a host. */
  readonly remote: string;
  /** Empty if the secret has no account name, like the cluster key. */
  readonly account: string;
  /** Set if the account name may be a token, so that it is never logged. */
  readonly hidesAccount?: boolean | undefined;
  /** Distinguishes the clients of one account, such as by client id. */
  readonly client?: string | undefined;
  /**
   * Set if the login may look up the secret by client id, and accept any account name. An attacker could then evade the
   * per-account limits by changing the account name with each guess, so the same limits also apply to the client id.
   */
  readonly countsByClientId?: boolean;
  /** If given, repeats of the same wrong secret count once. Only a short hash of a wrong secret is stored. */
  readonly secret?: Uint8Array | undefined;
}

/**
 * A refused login, for the audit log. The result `overloaded` means that it was throttled after too many wrong secrets.
 */
export interface RefusedLogin {
  readonly way: LoginAttempt['way'];
  readonly user: string;
  readonly from: string;
  readonly result: 'unauthorized' | 'overloaded';
}

export interface GuessLimitDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** Adapts the result type of a credential check for `GuessLimit.guard`. */
export interface ResultAdapter<Result> {
  /** Whether the secret was correct, or `undefined` if the result says nothing about it. */
  readonly isSecretCorrect: (result: Result) => boolean | undefined;
  /**
   * Creates the result for a throttled login. `isExpired` is true if its secret is an expired token. The client must
   * then be told that the token is invalid, and not that it is throttled, so that it fetches a new one.
   */
  readonly held: (isExpired: boolean) => Result;
}

const minuteMs = 60_000;
/**
 * Wrong secrets allowed per minute for one pair of account and address. A client that has logged in before is admitted
 * up to the highest limit. The lowest applies to a pair that has never logged in, while its account or address is under
 * attack.
 */
const pairMax = { known: 200, usual: 20, attacked: 3 };
/** Wrong secrets per minute that indicate an attack from one address, or on one account. */
const addressAttackThreshold = 200;
const accountAttackThreshold = 100;
/** Wrong secrets per minute at which an account accepts only addresses that have logged in to it before. */
const accountMax = 1000;
/**
 * Token bucket for the wrong secrets of one client. It allows fewer per minute than a pair has by default, so that one
 * client cannot lock out other clients with the same account and address.
 */
const clientBurst = 5;
const clientPerSecond = 0.2;
const countersMax = 20_000;
const successfulLoginsMax = 100_000;
const auditPerMinuteMax = 600;
const tokenBytesMax = 16_384;

/** The keys under which one attempt is counted. Names can have any length, so the keys contain their hashes. */
interface CounterKeys {
  readonly address: string;
  readonly account: string | undefined;
  /** The address together with the account, or with the entry point if there is no account. */
  readonly pair: string;
  readonly client: string | undefined;
  /**
   * Whether the secret is an expired JWT. The tokens of a whole fleet can expire together, so they are counted
   * separately and never throttle other secrets.
   */
  readonly isExpired: boolean;
  /**
   * Present with `isClientName`: hashes of the client id alone, and together with the address. Unlike the key `client`,
   * they do not include the account. They are small integers to save memory, because every successful login stores one.
   */
  readonly clientId: { readonly alone: number; readonly withAddress: number } | undefined;
}

/**
 * Throttles the guessing of secrets, across all entry points of one node. An entry point wraps its credential check in
 * `guard`, or calls `allows` before the check and `recordResult` after it.
 *
 * Wrong secrets are counted per minute for each address, each account, and each *pair* of the two. Each client of a
 * pair also has a token bucket. A pair is throttled at its limit in `pairMax`. For a pair that has never logged in, the
 * limit drops while its address or account is under attack, and is zero from `accountMax`. With
 * `LoginAttempt.isClientName`, a second set of counters treats the client id as the account.
 *
 * Invariants:
 * - The count of an address or an account alone never locks out a pair that has logged in before.
 * - A repeated wrong secret is not a new guess, so it is counted only once.
 * - All tables are bounded, so an attacker cannot exhaust memory.
 */
export class GuessLimit {
  readonly #deps: GuessLimitDeps;
  readonly #seed: number;
  readonly #log: WarningLog;
  readonly #listeners = new Listeners<RefusedLogin>();
  /**
   * Wrong secrets per pair. Pairs, addresses and accounts have separate tables, so that an attacker who tries many
   * names cannot evict the count of the attacking address.
   */
  readonly #failuresByPair = new MinuteCounts<string>();
  readonly #failuresByAddress = new MinuteCounts<string>();
  readonly #failuresByAccount = new MinuteCounts<string>();
  /**
   * Hashes of the wrong secrets seen so far, with the time at which each was last written to the audit log. They do not
   * expire. Otherwise twenty devices behind one address, which keep retrying with outdated secrets, would count as
   * twenty new guesses every minute, and the address would be throttled.
   */
  readonly #wrongSecrets = new BoundedMap<string, number>(countersMax);
  /** Token bucket of each client that has sent a wrong secret. */
  readonly #bucketByClient = new BoundedMap<string, RateLimit>(countersMax);
  /** Pairs and clients that have logged in successfully. */
  readonly #successfulLogins = new BoundedMap<string, true>(successfulLoginsMax);
  /** Wrong secrets per client id. This field and the next three are the second set of counters, for `isClientName`. */
  readonly #failuresByClientId = new MinuteCounts<number>();
  readonly #failuresByClientIdAndAddress = new MinuteCounts<number>();
  readonly #wrongSecretsOfClientIds = new BoundedMap<string, true>(countersMax);
  readonly #successfulClientIds = new BoundedMap<number, true>(successfulLoginsMax);
  readonly #auditLimit = new WindowLimit(auditPerMinuteMax, minuteMs);
  /** Limits the audit log entries for throttled logins to one per pair and minute. */
  readonly #auditedThrottles = new KeyLimit(minuteMs, countersMax);

  constructor(deps: GuessLimitDeps) {
    this.#deps = deps;
    this.#seed = deps.random.fork('guesses').below(2 ** 32);
    this.#log = new WarningLog(deps.clock, deps.logger);
  }

  /**
   * Checks whether the secret may be verified now. Call it again after an asynchronous verification, because concurrent
   * attempts all pass the first call.
   */
  allows(login: LoginAttempt): boolean {
    return this.#allows(login, this.#toKeys(login));
  }

  #allows(login: LoginAttempt, keys: CounterKeys): boolean {
    const throttledKey = this.#findThrottledKey(login, keys);
    if (throttledKey === undefined) return true;
    const { way } = login;
    // An expired token is reported as a wrong secret, not as throttled, so that its client fetches a new one.
    if (keys.isExpired) {
      this.#countRefusal(way, 'wrong');
      if (this.#auditedThrottles.take(throttledKey, this.#deps.clock.now())) this.#audit(login, 'unauthorized');
      return false;
    }
    this.#countRefusal(way, 'held');
    this.#log.warn(throttledMessage, way, { way, address: keys.address, user: toShownUser(login).slice(0, 100) });
    if (this.#auditedThrottles.take(throttledKey, this.#deps.clock.now())) this.#audit(login, 'overloaded');
    return false;
  }

  /** Records whether the secret of an attempt was correct. */
  recordResult(login: LoginAttempt, isCorrect: boolean): void {
    this.#recordResult(login, this.#toKeys(login), isCorrect);
  }

  #recordResult(login: LoginAttempt, keys: CounterKeys, isCorrect: boolean): void {
    const { address, account, pair, client, clientId: id } = keys;
    if (isCorrect) {
      this.#successfulLogins.set(pair, true);
      if (client !== undefined) this.#successfulLogins.set(client, true);
      if (id !== undefined) this.#successfulClientIds.set(id.withAddress, true);
      return;
    }
    this.#countRefusal(login.way, 'wrong');
    const now = this.#deps.clock.now();
    const secretKey = login.secret && this.#secretKey(login, keys);
    if (id !== undefined) this.#countForClientId(id, secretKey, now);
    // A repeated wrong secret is audited at most once a minute, and is not counted as a guess again.
    const auditedAt = secretKey === undefined ? undefined : this.#wrongSecrets.get(secretKey);
    if (auditedAt !== undefined && now < auditedAt + minuteMs) return;
    this.#audit(login, 'unauthorized');
    if (secretKey !== undefined) this.#wrongSecrets.set(secretKey, now);
    if (auditedAt !== undefined) return;
    this.#failuresByPair.add(pair, now);
    this.#failuresByAddress.add(address, now);
    if (account !== undefined) this.#failuresByAccount.add(account, now);
    if (client === undefined) return;
    const rate = this.#bucketByClient.get(client) ?? new RateLimit(clientPerSecond, clientBurst);
    rate.spend(1, now);
    this.#bucketByClient.set(client, rate);
  }

  /**
   * Counts a wrong secret for a client id. A secret that was already wrong for another client is a new guess for this
   * one.
   */
  #countForClientId(
    { alone: name, withAddress: pair }: NonNullable<CounterKeys['clientId']>,
    secretKey: string | undefined,
    nowMs: number,
  ): void {
    if (secretKey !== undefined) {
      const key = `${pair} ${secretKey}`;
      if (this.#wrongSecretsOfClientIds.has(key)) return;
      this.#wrongSecretsOfClientIds.set(key, true);
    }
    this.#failuresByClientIdAndAddress.add(pair, nowMs);
    this.#failuresByClientId.add(name, nowMs);
  }

  /** Runs a credential check, unless the login is throttled, and records its result. */
  async guard<Result>(
    login: LoginAttempt,
    check: () => Result | Promise<Result>,
    { isSecretCorrect: isRight, held }: ResultAdapter<Result>,
  ): Promise<Result> {
    const keys = this.#toKeys(login);
    if (!this.#allows(login, keys)) return held(keys.isExpired);
    const result = await check();
    if (!this.#allows(login, keys)) return held(keys.isExpired);
    const verdict = isRight(result);
    if (verdict !== undefined) this.#recordResult(login, keys, verdict);
    return result;
  }

  /** Reports refused logins, at most 600 per minute. */
  listen(listener: (refused: RefusedLogin) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** Returns the key of the throttled pair, or `undefined` if the attempt may proceed. */
  #findThrottledKey(login: LoginAttempt, keys: CounterKeys): string | undefined {
    if (!this.#hasCapacity(keys) && !this.#isRepeated(login, keys)) return keys.pair;
    const { clientId: id } = keys;
    if (id === undefined || this.#hasCapacityForClientId(id, keys)) return undefined;
    const isRepeated =
      login.secret !== undefined &&
      this.#wrongSecretsOfClientIds.has(`${id.withAddress} ${this.#secretKey(login, keys)}`);
    return isRepeated ? undefined : String(id.withAddress);
  }

  /**
   * Checks the limits per client id. Two accounts can use the same client id, for example in two tenants. So a client
   * that has logged in before with its account is exempt, or the failures of the other account could lock it out.
   */
  #hasCapacityForClientId(
    { alone: name, withAddress: pair }: NonNullable<CounterKeys['clientId']>,
    { address, client }: CounterKeys,
  ): boolean {
    if (client !== undefined && this.#successfulLogins.has(client)) return true;
    const now = this.#deps.clock.now();
    const pairFailures = this.#failuresByClientIdAndAddress.get(pair, now);
    if (this.#successfulClientIds.has(pair)) return pairFailures < pairMax.usual;
    return hasCapacityForNewPair(
      pairFailures,
      this.#failuresByClientId.get(name, now),
      this.#failuresByAddress.get(address, now),
    );
  }

  #hasCapacity({ address, account, pair, client }: CounterKeys): boolean {
    const now = this.#deps.clock.now();
    const pairFailures = this.#failuresByPair.get(pair, now);
    if (client !== undefined) {
      if ((this.#bucketByClient.get(client)?.available(now) ?? 1) < 1) return false;
      if (this.#successfulLogins.has(client)) return pairFailures < pairMax.known;
    }
    if (this.#successfulLogins.has(pair)) return pairFailures < pairMax.usual;
    const accountFailures = account === undefined ? 0 : this.#failuresByAccount.get(account, now);
    return hasCapacityForNewPair(pairFailures, accountFailures, this.#failuresByAddress.get(address, now));
  }

  /**
   * A secret that was wrong before is not a new guess. It is still verified, because the operator may have made it
   * valid since.
   */
  #isRepeated(login: LoginAttempt, keys: CounterKeys): boolean {
    return login.secret !== undefined && this.#wrongSecrets.has(this.#secretKey(login, keys));
  }

  #secretKey({ account, secret = new Uint8Array() }: LoginAttempt, { pair }: CounterKeys): string {
    return `${pair} ${hashBytes(secret, hashText(account, this.#seed))}`;
  }

  #toKeys({ way, remote, account: name, client, countsByClientId: isClientName, secret }: LoginAttempt): CounterKeys {
    const isExpired = secret !== undefined && findTokenExpiryMs(secret) <= majorityMs(this.#deps.clock);
    const expiredSuffix = isExpired ? ' expired' : '';
    const address = remoteToSource(remote) + expiredSuffix;
    const account = name === '' ? undefined : this.#hashName(name) + expiredSuffix;
    const id =
      isClientName === true && client !== undefined ? hashText(expiredSuffix, this.#hashName(client)) : undefined;
    const pair = `${address} ${account ?? way}`;
    return {
      address,
      account,
      pair,
      client: client === undefined ? client : `${pair} ${hashText(client, this.#seed)}`,
      isExpired,
      // Dropping two bits makes the hashes small integers, which V8 stores without allocating.
      clientId: id === undefined ? id : { alone: id >>> 2, withAddress: hashText(address, id) >>> 2 },
    };
  }

  /** Ignores case and surrounding whitespace, because a user database may treat such variants as the same name. */
  #hashName(name: string): number {
    return hashText(name.trim().toLowerCase(), this.#seed);
  }

  #countRefusal(way: string, result: 'wrong' | 'held'): void {
    accessMetrics.loginsRefused.in(this.#deps.metrics, { way, result }).add();
  }

  #audit(login: LoginAttempt, result: RefusedLogin['result']): void {
    if (!this.#auditLimit.take(this.#deps.clock.now())) return;
    this.#listeners.tell({ way: login.way, user: toShownUser(login), from: remoteToHost(login.remote), result });
  }
}

function toShownUser({ account, hidesAccount }: LoginAttempt): string {
  return hidesAccount === true ? '' : account;
}

/**
 * Decides whether a pair that has never logged in may try again, given the counts of wrong secrets in the current
 * minute.
 */
function hasCapacityForNewPair(pairFailures: number, accountFailures: number, addressFailures: number): boolean {
  const isAttacked = accountFailures >= accountAttackThreshold || addressFailures >= addressAttackThreshold;
  return accountFailures < accountMax && pairFailures < (isAttacked ? pairMax.attacked : pairMax.usual);
}

/** Counters in fixed windows of one minute. The window of a key begins with its first count. */
class MinuteCounts<Key> {
  readonly #counts = new BoundedMap<Key, { readonly untilMs: number; count: number }>(countersMax);

  get(key: Key, nowMs: number): number {
    const found = this.#counts.get(key);
    return found !== undefined && nowMs < found.untilMs ? found.count : 0;
  }

  add(key: Key, nowMs: number): void {
    const found = this.#counts.get(key);
    const counter = found !== undefined && nowMs < found.untilMs ? found : { untilMs: nowMs + minuteMs, count: 0 };
    counter.count += 1;
    this.#counts.set(key, counter);
  }
}

/** Returns the unverified `exp` claim of a JWT in milliseconds, or `Infinity` for any other secret. */
function findTokenExpiryMs(secret: Uint8Array): number {
  if (secret.length <= 64 || secret.length > tokenBytesMax) return Infinity;
  const [, claims = ''] = /^eyJ[\w-]+\.([\w-]+)\.[\w-]+$/.exec(bytesToText(secret)) ?? [];
  // No Base64 string has such a length, and decoding it would throw.
  if (claims.length % 4 === 1) return Infinity;
  const json = bytesToText(base64ToBytes(claims.replaceAll('-', '+').replaceAll('_', '/')));
  return Number(/"exp" ?: ?(\d+)/.exec(json)?.[1] ?? Infinity) * 1000;
}

const throttledMessage =
  'logins are held back after too many wrong secrets: correct the client, or block its address in the firewall';
