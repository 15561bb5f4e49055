import { ClusterError } from './errors.js';

/**
 * Limits the total size of the pending work of each owner, such as an account or a tenant, so that one of them cannot
 * fill a shared queue. The caller chooses the unit of size, for example bytes that wait to be decoded.
 */
export class Backlog {
  readonly #sizes = new Map<string, number>();
  readonly #refusal: string;

  /** `refusal` is the error message for an owner that exceeds its limit. */
  constructor(refusal: string) {
    this.#refusal = refusal;
  }

  /**
   * Counts work until the returned function is called, which must happen once. Throws `overloaded` if the owner's total
   * would exceed `sizeMax`, unless it has no other work.
   */
  add(owner: string, size: number, sizeMax: number): () => void {
    const before = this.#sizes.get(owner) ?? 0;
    if (before > 0 && before + size > sizeMax) throw new ClusterError('overloaded', this.#refusal);
    this.#sizes.set(owner, before + size);
    return () => {
      const left = (this.#sizes.get(owner) ?? 0) - size;
      if (left > 0) this.#sizes.set(owner, left);
      else this.#sizes.delete(owner);
    };
  }
}
