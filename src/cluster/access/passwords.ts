import { base64ToBytes, bytesToBase64 } from '../../base/base64.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError } from '../../base/errors.js';
import type { Scrypt, ScryptCost, Secrets } from '../../base/secrets.js';
import { textToBytes } from '../../base/text.js';
import { createFairSerializer } from '../../base/time/serializer.js';

/** One hash takes 32 MiB and about a tenth of a second. */
const cost: ScryptCost = { ln: 15, r: 8, p: 1 };
/** Different passwords that wait for their check: for a tenant or for all accounts without one, and for one account. */
const waitingMax = { all: 100, one: 10 };
/** A cluster has at most this many resources. */
const knownMax = 10_000;
/** The PHC string format. The limits of the cost keep a hash from taking more than 128 MiB, or seconds. */
const hashForm = /^\$scrypt\$ln=(1[0-7]),r=8,p=([1-5])\$([A-Za-z\d+/]{22})\$([A-Za-z\d+/]{43})$/;

/** Says whether a text is a hash of a password, and not a password. */
export function isPasswordHash(text: string): boolean {
  return hashForm.test(text);
}

/** Says whether the check of a hash takes longer than that of the hashes that a node makes. */
export function isCostlyHash(text: string): boolean {
  const [, ln = 0, p = 0] = hashForm.exec(text) ?? [];
  return 2 ** Number(ln) * Number(p) > 2 ** cost.ln * cost.p;
}

/**
 * Makes and checks the hashes of passwords. One runs at a time, because the disk needs the other threads. Tenants take turns, and the accounts
 * without a tenant count as one more.
 */
export class Passwords {
  readonly #secrets: Secrets;
  readonly #scrypt: Scrypt;
  readonly #markKey: Uint8Array;
  readonly #inTurn = createFairSerializer();
  /** By hash, the mark of its password. So a fleet with one login costs one scrypt, and later guesses cost none. */
  readonly #known = new BoundedMap<string, Uint8Array>(knownMax);
  /** By hash and mark. */
  readonly #checks = new Map<string, Map<string, Promise<boolean>>>();
  /** Hashes with the marks of wrong passwords, which a fleet repeats too. */
  readonly #wrong = new BoundedMap<string, true>(knownMax);
  /** By tenant. */
  readonly #waiting = new Map<string | undefined, number>();

  constructor(secrets: Secrets, scrypt: Scrypt) {
    this.#secrets = secrets;
    this.#scrypt = scrypt;
    this.#markKey = secrets.randomBytes(32);
  }

  /** A hash with a new salt. */
  async hash(password: string, tenant?: string): Promise<string> {
    const salt = this.#secrets.randomBytes(16);
    const bytes = textToBytes(password);
    const derived = await this.#inTurn(tenant, () => this.#scrypt(bytes, salt, cost));
    const hash = `$scrypt$ln=${cost.ln},r=${cost.r},p=${cost.p}$${toText(salt)}$${toText(derived)}`;
    this.#known.set(hash, this.#markOf(bytes));
    return hash;
  }

  /** `stored` is a hash, or a password from an option or a variable. Rejects with `overloaded` while too many checks wait. */
  async check(stored: string, given: Uint8Array, tenant?: string): Promise<boolean> {
    const mark = this.#markOf(given);
    const known = isPasswordHash(stored) ? this.#known.get(stored) : this.#markOf(textToBytes(stored));
    if (known !== undefined) return this.#secrets.isEqual(known, mark);
    const name = toText(mark);
    // scrypt ignores zeros at the end, and such a spelling must not become the known one.
    if (given.at(-1) === 0 || this.#wrong.has(stored + name)) return false;
    const checks = this.#checks.get(stored) ?? new Map<string, Promise<boolean>>();
    const running = checks.get(name);
    if (running !== undefined) return running;
    if ((this.#waiting.get(tenant) ?? 0) >= waitingMax.all || checks.size >= waitingMax.one) {
      throw new ClusterError('overloaded', 'too many passwords wait for their check: try again');
    }
    const check = this.#inTurn(tenant, () => this.#compare(stored, given, mark));
    this.#checks.set(stored, checks.set(name, check));
    this.#countWaiting(tenant, 1);
    try {
      return await check;
    } finally {
      this.#countWaiting(tenant, -1);
      checks.delete(name);
      if (checks.size === 0) this.#checks.delete(stored);
    }
  }

  #countWaiting(tenant: string | undefined, change: 1 | -1): void {
    const count = (this.#waiting.get(tenant) ?? 0) + change;
    if (count > 0) this.#waiting.set(tenant, count);
    else this.#waiting.delete(tenant);
  }

  async #compare(hash: string, given: Uint8Array, mark: Uint8Array): Promise<boolean> {
    const [, ln, p, salt = '', expected = ''] = hashForm.exec(hash) ?? [];
    const derived = await this.#scrypt(given, base64ToBytes(salt), { ln: Number(ln), r: cost.r, p: Number(p) });
    const isRight = this.#secrets.isEqual(derived, base64ToBytes(expected));
    if (isRight) this.#known.set(hash, mark);
    else this.#wrong.set(hash + toText(mark), true);
    return isRight;
  }

  #markOf(password: Uint8Array): Uint8Array {
    return this.#secrets.hmac(this.#markKey, password);
  }
}

function toText(bytes: Uint8Array): string {
  return bytesToBase64(bytes).replaceAll('=', '');
}
