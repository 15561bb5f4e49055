import { ClusterError } from './errors.ts';

/**
 * Limits the total size of the pending work of each owner, such as an account or a tenant, so that one of them cannot
 * fill a shared queue. The caller chooses the unit of size, for example bytes that wait to be decoded.
 */
export class Backlog {
  readonly #sizes = new Map<string, number>();
  readonly #overloadMessage: string;

  /** `overloadMessage` is the error message for an owner that exceeds its limit. */
  constructor(overloadMessage: string) {
    this.#overloadMessage = overloadMessage;
  }

  /**
   * Counts work until the returned function is called, which must happen once. Throws `overloaded` if the owner's total
   * would exceed `sizeMax`, unless it has no other work.
   */
  add(owner: string, size: number, sizeMax: number): () => void {
    const pendingSize = this.#sizes.get(owner) ?? 0;
    if (pendingSize > 0 && pendingSize + size > sizeMax) throw new ClusterError('overloaded', this.#overloadMessage);
    this.#sizes.set(owner, pendingSize + size);
    return () => {
      const remainingSize = (this.#sizes.get(owner) ?? 0) - size;
      if (remainingSize > 0) this.#sizes.set(owner, remainingSize);
      else this.#sizes.delete(owner);
    };
  }
}
