import { scrypt, type ScryptOptions, scryptSync } from 'node:crypto';
import type { Scrypt, ScryptCost } from '../../base/secrets.ts';

/** scrypt on the thread pool of Node. */
export const nodeScrypt: Scrypt = (password, salt, cost) =>
  new Promise((resolve, reject) => {
    scrypt(password, salt, 32, toOptions(cost), (error, hash) => (error === null ? resolve(hash) : reject(error)));
  });

/** Synchronous scrypt for simulations, whose clock does not wait for other threads. */
export const blockingScrypt: Scrypt = async (password, salt, cost) => scryptSync(password, salt, 32, toOptions(cost));

/** `ln` is the binary logarithm of scrypt's cost `N`. The memory limit is twice the 128 * N * r bytes that it needs. */
function toOptions({ ln, r, p }: ScryptCost): ScryptOptions {
  return { N: 2 ** ln, r, p, maxmem: 256 * r * 2 ** ln };
}
