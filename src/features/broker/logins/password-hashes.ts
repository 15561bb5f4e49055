import { createHash, createHmac, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import { lineError, readLines } from '../access/file-lines.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError } from '../../../base/errors.ts';
import { bytesToText } from '../../../base/text.ts';

/** Returns true if the password is correct. */
export type CheckPassword = (password: Uint8Array) => boolean | Promise<boolean>;

/**
 * Parses a password file in the format of mosquitto into hashes by user. Throws `invalid-options` with the line number.
 */
export function readPasswordFile(text: string): ReadonlyMap<string, string> {
  const users = new Map<string, string>();
  for (const [number, line] of readLines(text)) {
    const colon = line.indexOf(':');
    const [user, hash] = [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
    if (colon < 1 || findPasswordCheck(hash) === undefined) {
      throw lineError(number, 'USER:HASH, with a hash of "mosquitto_passwd -H sha512-pbkdf2" or of bcrypt');
    }
    if (users.has(user)) throw lineError(number, `each user once, but ${user} has an earlier line`);
    users.set(user, hash);
  }
  return users;
}

/** Returns the check for a hash that names its algorithm: `$6$` and `$7$` of mosquitto, or bcrypt. */
export function findPasswordCheck(hash: string): CheckPassword | undefined {
  if (/^\$2[aby]\$\d\d\$[./A-Za-z\d]{53}$/.test(hash)) return (password) => checkBcrypt(password, hash);
  // `$6$SALT$HASH` is salted SHA-512, and `$7$ROUNDS$SALT$HASH` is PBKDF2.
  const [, rounds, saltText, expected] =
    /^\$(?:6|7\$([1-9]\d{0,6}))\$([A-Za-z\d+/]+={0,2})\$([A-Za-z\d+/]{86}==)$/.exec(hash) ?? [];
  if (saltText === undefined || expected === undefined || saltText.length % 4 !== 0) return undefined;
  return async (password) => {
    const salt = Uint8Array.from(atob(saltText), (letter) => letter.charCodeAt(0));
    const actual =
      rounds === undefined
        ? createHash('sha512').update(password).update(salt).digest()
        : await promisify(pbkdf2)(password, salt, Number(rounds), 64, 'sha512');
    return isSameSecret(actual.toString('base64'), expected);
  };
}

/** Compares two secrets in constant time. */
export function isSameSecret(one: string | Uint8Array, other: string | Uint8Array): boolean {
  return timingSafeEqual(sha256(one), sha256(other));
}

/** The SHA-256 of a string or of bytes. */
export function sha256(data: string | Uint8Array): Uint8Array {
  return createHash('sha256').update(data).digest();
}

let lastBcrypt: Promise<unknown> = Promise.resolve();
let waiting = 0;
const waitingMax = 100;
/**
 * Cached bcrypt results, by an HMAC of hash and password. The limit on failed logins does not count a wrong password
 * that is repeated, so a repeat must not cost another check.
 */
const bcryptChecks = new BoundedMap<string, Promise<boolean>>(10_000);
let cacheHmacKey: Uint8Array | undefined;

/**
 * Runs one bcrypt check at a time. bcrypt runs on the event loop, and the node must be able to respond to its peers in
 * between.
 */
async function checkBcrypt(password: Uint8Array, hash: string): Promise<boolean> {
  const { compare } = await import('bcryptjs');
  cacheHmacKey ??= randomBytes(32);
  const cacheKey = createHmac('sha256', cacheHmacKey).update(hash).update(password).digest('base64');
  const cached = bcryptChecks.get(cacheKey);
  if (cached !== undefined) return cached;
  if (waiting >= waitingMax) throw new ClusterError('overloaded', 'too many clients wait for a bcrypt check');
  waiting += 1;
  const check = lastBcrypt.then(() => compare(bytesToText(password), hash));
  bcryptChecks.set(cacheKey, check);
  lastBcrypt = Promise.allSettled([check]).then(() => (waiting -= 1));
  return check;
}
