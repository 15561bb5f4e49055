import { ClusterError } from '../../../base/errors.ts';
import { checkInteger } from '../../../base/option-checks.ts';

/**
 * Protects a resource from earlier holders of a lock: it remembers the highest fencing token and refuses lower ones.
 */
export class TokenFence {
  #highest: number;

  /** A resource that survives a restart stores `highest` with its data and passes it here. */
  constructor(highest = 0) {
    checkInteger('the highest token', highest, 0, Number.MAX_SAFE_INTEGER);
    this.#highest = highest;
  }

  get highest(): number {
    return this.#highest;
  }

  /**
   * Throws `conflict` if a higher token was seen. Change the resource directly afterwards, without an `await` in
   * between.
   */
  check(token: number): void {
    checkInteger('the token', token, 1, Number.MAX_SAFE_INTEGER);
    if (token < this.#highest) {
      throw new ClusterError('conflict', `token ${token} is stale: a later holder has used token ${this.#highest}`);
    }
    this.#highest = token;
  }
}
