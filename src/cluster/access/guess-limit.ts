import { base64ToBytes } from '../../base/base64.js';
import type { Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { FaultLog } from '../../base/fault-log.js';
import { hashBytes, hashText } from '../../base/hash.js';
import { remoteToHost, remoteToSource } from '../../base/ip-range.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { Random } from '../../base/random.js';
import { bytesToText } from '../../base/text.js';
import { KeyLimit, RateLimit, WindowLimit } from '../../base/time/rate-limit.js';
import { majorityMs } from '../../base/time/cautious-time.js';
import type { Metrics } from '../../io/metrics/api.js';
import { accessMetrics } from './access-metrics.js';

/** One attempt to log in with a secret. */
export interface LoginTry {
  readonly way: 'cluster' | 'edge' | 'rsocket' | 'console' | 'mqtt' | 'devices';
  /** `host:port`, or a host. */
  readonly remote: string;
  /** Empty if the secret belongs to no name, as the cluster key. */
  readonly account: string;
  /** The name of the account may be a token, so no log gets it. */
  readonly hidesAccount?: boolean | undefined;
  /** What tells apart the clients of one account, such as a client id. */
  readonly client?: string | undefined;
  /** The secret may belong to `client`, whatever the account is called. Then `client` has the limits of an account too. */
  readonly isClientName?: boolean;
  /** With it, the same wrong secret counts once. Only a short hash of a wrong one is kept. */
  readonly secret?: Uint8Array | undefined;
}

/** A refused login, for the audit log. `overloaded`: it came after too many wrong secrets. */
export interface RefusedLogin {
  readonly way: LoginTry['way'];
  readonly user: string;
  readonly from: string;
  readonly result: 'unauthorized' | 'overloaded';
}

/** What a `GuessLimit` needs. */
export interface GuessLimitParts {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** How a `GuessLimit` reads and replaces the answers of a check. */
export interface Verdicts<Answer> {
  /** `undefined` for an answer that says nothing about the secret. */
  readonly isRight: (answer: Answer) => boolean | undefined;
  /** The answer without a check. The owner of an expired token must hear that it is wrong, so that it gets a new one. */
  readonly held: (isExpired: boolean) => Answer;
}

const minuteMs = 60_000;
/** Wrong secrets in a minute for one account from one address: for a client that has logged in before, usually, and during an attack. */
const pairMax = { known: 200, usual: 20, attacked: 3 };
/** Wrong secrets in a minute that show an attack from an address, or on an account. */
const addressAttacked = 200;
const accountAttacked = 100;
/** Above it an account is open only for addresses that have logged in to it. */
const accountMax = 1000;
/** One client stays below `pairMax.usual`, so that it cannot lock out the others. */
const clientBurst = 5;
const clientPerSecond = 0.2;
const countersMax = 20_000;
const knownMax = 100_000;
const auditPerMinuteMax = 600;
const tokenBytesMax = 16_384;

/** Names have any length, so keys have their hashes. */
interface Keys {
  readonly address: string;
  readonly account: string | undefined;
  readonly pair: string;
  readonly client: string | undefined;
  /** The secret is an expired JWT. Those of a whole fleet can expire together, so they have counts of their own, which hold back no other secret. */
  readonly isExpired: boolean;
  /** The client without its account: alone, and with the address. Small numbers, because each login leaves one. */
  readonly id: { readonly name: number; readonly pair: number } | undefined;
}

/** Limits wrong secrets at all ways into one node. No count of an address or an account alone locks out somebody who has logged in before. */
export class GuessLimit {
  readonly #parts: GuessLimitParts;
  readonly #seed: number;
  readonly #log: FaultLog;
  readonly #listeners = new Listeners<RefusedLogin>();
  /** Apart, so that many names do not push out the count of the address that tries them. */
  readonly #pairs = new MinuteCounts<string>();
  readonly #addresses = new MinuteCounts<string>();
  readonly #accounts = new MinuteCounts<string>();
  /** With the time of their last entry in the audit log. They do not expire, or twenty devices with old secrets would close their address each minute. */
  readonly #wrongSecrets = new BoundedMap<string, number>(countersMax);
  readonly #clients = new BoundedMap<string, RateLimit>(countersMax);
  /** Pairs and clients that have logged in. */
  readonly #known = new BoundedMap<string, true>(knownMax);
  /** The same counts and lists for `Keys.id`. */
  readonly #ids = new MinuteCounts<number>();
  readonly #idPairs = new MinuteCounts<number>();
  readonly #wrongIdSecrets = new BoundedMap<string, true>(countersMax);
  readonly #knownIdPairs = new BoundedMap<number, true>(knownMax);
  readonly #audited = new WindowLimit(auditPerMinuteMax, minuteMs);
  readonly #auditedWaits = new KeyLimit(minuteMs, countersMax);

  constructor(parts: GuessLimitParts) {
    this.#parts = parts;
    this.#seed = parts.random.fork('guesses').below(2 ** 32);
    this.#log = new FaultLog(parts.clock, parts.logger);
  }

  /** Says whether the secret may be checked now. Ask again after a check that takes time: attempts that came together have all passed. */
  allows(login: LoginTry): boolean {
    return this.#allows(login, this.#toKeys(login));
  }

  #allows(login: LoginTry, keys: Keys): boolean {
    const held = this.#findHeld(login, keys);
    if (held === undefined) return true;
    const { way } = login;
    if (keys.isExpired) {
      this.#count(way, 'wrong');
      if (this.#auditedWaits.take(held, this.#parts.clock.now())) this.#audit(login, 'unauthorized');
      return false;
    }
    this.#count(way, 'held');
    this.#log.warn(heldText, way, { way, address: keys.address, user: toShownUser(login).slice(0, 100) });
    if (this.#auditedWaits.take(held, this.#parts.clock.now())) this.#audit(login, 'overloaded');
    return false;
  }

  /** Takes the result of a check. */
  note(login: LoginTry, isRight: boolean): void {
    this.#note(login, this.#toKeys(login), isRight);
  }

  #note(login: LoginTry, keys: Keys, isRight: boolean): void {
    const { address, account, pair, client, id } = keys;
    if (isRight) {
      this.#known.set(pair, true);
      if (client !== undefined) this.#known.set(client, true);
      if (id !== undefined) this.#knownIdPairs.set(id.pair, true);
      return;
    }
    this.#count(login.way, 'wrong');
    const now = this.#parts.clock.now();
    const secretKey = login.secret && this.#secretKey(login, keys);
    if (id !== undefined) this.#countForId(id, secretKey, now);
    const auditedAt = secretKey === undefined ? undefined : this.#wrongSecrets.get(secretKey);
    if (auditedAt !== undefined && now < auditedAt + minuteMs) return;
    this.#audit(login, 'unauthorized');
    if (secretKey !== undefined) this.#wrongSecrets.set(secretKey, now);
    if (auditedAt !== undefined) return;
    this.#pairs.add(pair, now);
    this.#addresses.add(address, now);
    if (account !== undefined) this.#accounts.add(account, now);
    if (client === undefined) return;
    const rate = this.#clients.get(client) ?? new RateLimit(clientPerSecond, clientBurst);
    rate.spend(1, now);
    this.#clients.set(client, rate);
  }

  /** A secret that was wrong for another client is a new guess for this one. */
  #countForId({ name, pair }: NonNullable<Keys['id']>, secretKey: string | undefined, nowMs: number): void {
    if (secretKey !== undefined) {
      const key = `${pair} ${secretKey}`;
      if (this.#wrongIdSecrets.has(key)) return;
      this.#wrongIdSecrets.set(key, true);
    }
    this.#idPairs.add(pair, nowMs);
    this.#ids.add(name, nowMs);
  }

  /** Runs a check within the limits. */
  async guard<Answer>(
    login: LoginTry,
    check: () => Answer | Promise<Answer>,
    { isRight, held }: Verdicts<Answer>,
  ): Promise<Answer> {
    const keys = this.#toKeys(login);
    if (!this.#allows(login, keys)) return held(keys.isExpired);
    const answer = await check();
    if (!this.#allows(login, keys)) return held(keys.isExpired);
    const verdict = isRight(answer);
    if (verdict !== undefined) this.#note(login, keys, verdict);
    return answer;
  }

  /** Tells of refused logins, at most 600 in a minute. */
  listen(listener: (refused: RefusedLogin) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** The key of the pair that must wait. */
  #findHeld(login: LoginTry, keys: Keys): string | undefined {
    if (!this.#hasCapacity(keys) && !this.#isRepeated(login, keys)) return keys.pair;
    const { id } = keys;
    if (id === undefined || this.#hasCapacityForId(id, keys)) return undefined;
    const isRepeated =
      login.secret !== undefined && this.#wrongIdSecrets.has(`${id.pair} ${this.#secretKey(login, keys)}`);
    return isRepeated ? undefined : String(id.pair);
  }

  /** Two users can have the same client id, as in two tenants. One that has logged in before does not wait for the other. */
  #hasCapacityForId({ name, pair }: NonNullable<Keys['id']>, { address, client }: Keys): boolean {
    if (client !== undefined && this.#known.has(client)) return true;
    const now = this.#parts.clock.now();
    const wrong = this.#idPairs.get(pair, now);
    if (this.#knownIdPairs.has(pair)) return wrong < pairMax.usual;
    return hasCapacityForNewPair(wrong, this.#ids.get(name, now), this.#addresses.get(address, now));
  }

  #hasCapacity({ address, account, pair, client }: Keys): boolean {
    const now = this.#parts.clock.now();
    const wrong = this.#pairs.get(pair, now);
    if (client !== undefined) {
      if ((this.#clients.get(client)?.available(now) ?? 1) < 1) return false;
      if (this.#known.has(client)) return wrong < pairMax.known;
    }
    if (this.#known.has(pair)) return wrong < pairMax.usual;
    const ofAccount = account === undefined ? 0 : this.#accounts.get(account, now);
    return hasCapacityForNewPair(wrong, ofAccount, this.#addresses.get(address, now));
  }

  /** A secret that was wrong before is no new guess. It is still checked, because the operator may have made it right. */
  #isRepeated(login: LoginTry, keys: Keys): boolean {
    return login.secret !== undefined && this.#wrongSecrets.has(this.#secretKey(login, keys));
  }

  #secretKey({ account, secret = new Uint8Array() }: LoginTry, { pair }: Keys): string {
    return `${pair} ${hashBytes(secret, hashText(account, this.#seed))}`;
  }

  #toKeys({ way, remote, account: name, client, isClientName, secret }: LoginTry): Keys {
    const isExpired = secret !== undefined && findTokenEndMs(secret) <= majorityMs(this.#parts.clock);
    const mark = isExpired ? ' expired' : '';
    const address = remoteToSource(remote) + mark;
    const account = name === '' ? undefined : this.#hashName(name) + mark;
    const id = isClientName === true && client !== undefined ? hashText(mark, this.#hashName(client)) : undefined;
    const pair = `${address} ${account ?? way}`;
    return {
      address,
      account,
      pair,
      client: client === undefined ? client : `${pair} ${hashText(client, this.#seed)}`,
      isExpired,
      id: id === undefined ? id : { name: id >>> 2, pair: hashText(address, id) >>> 2 },
    };
  }

  /** A database may take other spellings of a name as the same one. */
  #hashName(name: string): number {
    return hashText(name.trim().toLowerCase(), this.#seed);
  }

  #count(way: string, result: 'wrong' | 'held'): void {
    accessMetrics.loginsRefused.in(this.#parts.metrics, { way, result }).add();
  }

  #audit(login: LoginTry, result: RefusedLogin['result']): void {
    if (!this.#audited.take(this.#parts.clock.now())) return;
    this.#listeners.tell({ way: login.way, user: toShownUser(login), from: remoteToHost(login.remote), result });
  }
}

function toShownUser({ account, hidesAccount }: LoginTry): string {
  return hidesAccount === true ? '' : account;
}

/** Decides by the wrong secrets of this minute for a pair that has never logged in. */
function hasCapacityForNewPair(ofPair: number, ofAccount: number, ofAddress: number): boolean {
  const isAttacked = ofAccount >= accountAttacked || ofAddress >= addressAttacked;
  return ofAccount < accountMax && ofPair < (isAttacked ? pairMax.attacked : pairMax.usual);
}

/** Counts by key. The minute of a key begins with its first count. */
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

/** The claim `exp` of a JWT, which nobody has verified. Other secrets never end. */
function findTokenEndMs(secret: Uint8Array): number {
  if (secret.length <= 64 || secret.length > tokenBytesMax) return Infinity;
  const [, claims = ''] = /^eyJ[\w-]+\.([\w-]+)\.[\w-]+$/.exec(bytesToText(secret)) ?? [];
  // No Base64 has such a length.
  if (claims.length % 4 === 1) return Infinity;
  const json = bytesToText(base64ToBytes(claims.replaceAll('-', '+').replaceAll('_', '/')));
  return Number(/"exp" ?: ?(\d+)/.exec(json)?.[1] ?? Infinity) * 1000;
}

const heldText =
  'logins are held back after too many wrong secrets: correct the client, or block its address in the firewall';
