import { base64ToBytes, bytesToBase64 } from '../../base/base64.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Scrypt, ScryptCost, Secrets } from '../../base/secrets.ts';
import { textToBytes } from '../../base/text.ts';
import { createFairSerializer } from '../../base/time/serializer.ts';

/** One hash takes 32 MiB and about a tenth of a second. */
const scryptCost: ScryptCost = { ln: 15, r: 8, p: 1 };
/**
 * Maximum number of distinct passwords that wait to be checked. Accounts without a tenant together count as one tenant.
 */
const waitingMax = { all: 100, one: 10 };
/** Size of the caches. It is the maximum number of resources in a cluster, so every account fits. */
const cacheSizeMax = 10_000;
/**
 * The PHC string format of a hash. The bounds on the cost parameters keep a check from taking more than 128 MiB, or
 * several seconds.
 */
const hashPattern = /^\$scrypt\$ln=(1[0-7]),r=8,p=([1-5])\$([A-Za-z\d+/]{22})\$([A-Za-z\d+/]{43})$/;

/** Checks whether a string is a password hash rather than a plain password. */
export function isPasswordHash(text: string): boolean {
  return hashPattern.test(text);
}

/** Checks whether verifying a hash costs more than verifying one that a node creates. */
export function isCostlyHash(text: string): boolean {
  const [, ln = 0, p = 0] = hashPattern.exec(text) ?? [];
  return 2 ** Number(ln) * Number(p) > 2 ** scryptCost.ln * scryptCost.p;
}

/**
 * Creates and verifies scrypt password hashes. Only one scrypt runs at a time, because disk I/O needs the rest of the
 * thread pool. Tenants are served round-robin, and the accounts without a tenant count as one more tenant.
 *
 * Results are cached by the password's *fingerprint*: its HMAC under a random key of this instance.
 */
export class Passwords {
  readonly #secrets: Secrets;
  readonly #scrypt: Scrypt;
  readonly #fingerprintKey: Uint8Array;
  readonly #serialize = createFairSerializer();
  /**
   * Fingerprint of the correct password, by hash. A fleet that shares one login costs one scrypt, and later guesses
   * cost none.
   */
  readonly #correctFingerprints = new BoundedMap<string, Uint8Array>(cacheSizeMax);
  /** Checks in progress, by hash and fingerprint. */
  readonly #pendingChecks = new Map<string, Map<string, Promise<boolean>>>();
  /** Hash plus fingerprint of each known wrong password, because a fleet repeats those too. */
  readonly #wrongFingerprints = new BoundedMap<string, true>(cacheSizeMax);
  /** Number of checks in progress, by tenant. */
  readonly #pendingCountByTenant = new Map<string | undefined, number>();

  constructor(secrets: Secrets, scrypt: Scrypt) {
    this.#secrets = secrets;
    this.#scrypt = scrypt;
    this.#fingerprintKey = secrets.randomBytes(32);
  }

  /** Hashes a password with a new salt. */
  async hash(password: string, tenant?: string): Promise<string> {
    const salt = this.#secrets.randomBytes(16);
    const bytes = textToBytes(password);
    const derived = await this.#serialize(tenant, () => this.#scrypt(bytes, salt, scryptCost));
    const hash = `$scrypt$ln=${scryptCost.ln},r=${scryptCost.r},p=${scryptCost.p}$${toUnpaddedBase64(salt)}$${toUnpaddedBase64(derived)}`;
    this.#correctFingerprints.set(hash, this.#fingerprintOf(bytes));
    return hash;
  }

  /**
   * Verifies a password. `stored` is a hash, or a plain password from an option or environment variable. Rejects with
   * `overloaded` while too many checks are waiting.
   */
  async check(stored: string, password: Uint8Array, tenant?: string): Promise<boolean> {
    const fingerprint = this.#fingerprintOf(password);
    const correctFingerprint = isPasswordHash(stored)
      ? this.#correctFingerprints.get(stored)
      : this.#fingerprintOf(textToBytes(stored));
    if (correctFingerprint !== undefined) return this.#secrets.isEqual(correctFingerprint, fingerprint);
    const fingerprintText = toUnpaddedBase64(fingerprint);
    // scrypt gives the same hash for a password with zero bytes appended. If such a variant were cached as the correct
    // password, the real one would be refused afterwards, so reject it.
    if (password.at(-1) === 0 || this.#wrongFingerprints.has(stored + fingerprintText)) return false;
    const checks = this.#pendingChecks.get(stored) ?? new Map<string, Promise<boolean>>();
    const running = checks.get(fingerprintText);
    if (running !== undefined) return running;
    if ((this.#pendingCountByTenant.get(tenant) ?? 0) >= waitingMax.all || checks.size >= waitingMax.one) {
      throw new ClusterError('overloaded', 'too many passwords wait for their check: try again');
    }
    const check = this.#serialize(tenant, () => this.#compare(stored, password, fingerprint));
    this.#pendingChecks.set(stored, checks.set(fingerprintText, check));
    this.#countWaiting(tenant, 1);
    try {
      return await check;
    } finally {
      this.#countWaiting(tenant, -1);
      checks.delete(fingerprintText);
      if (checks.size === 0) this.#pendingChecks.delete(stored);
    }
  }

  #countWaiting(tenant: string | undefined, change: 1 | -1): void {
    const count = (this.#pendingCountByTenant.get(tenant) ?? 0) + change;
    if (count > 0) this.#pendingCountByTenant.set(tenant, count);
    else this.#pendingCountByTenant.delete(tenant);
  }

  async #compare(hash: string, password: Uint8Array, fingerprint: Uint8Array): Promise<boolean> {
    const [, ln, p, salt = '', expected = ''] = hashPattern.exec(hash) ?? [];
    const derived = await this.#scrypt(password, base64ToBytes(salt), {
      ln: Number(ln),
      r: scryptCost.r,
      p: Number(p),
    });
    const isCorrect = this.#secrets.isEqual(derived, base64ToBytes(expected));
    if (isCorrect) this.#correctFingerprints.set(hash, fingerprint);
    else this.#wrongFingerprints.set(hash + toUnpaddedBase64(fingerprint), true);
    return isCorrect;
  }

  #fingerprintOf(password: Uint8Array): Uint8Array {
    return this.#secrets.hmac(this.#fingerprintKey, password);
  }
}

function toUnpaddedBase64(bytes: Uint8Array): string {
  return bytesToBase64(bytes).replaceAll('=', '');
}
