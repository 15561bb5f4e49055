import { shareOfHeap } from '../../base/heap-table.ts';

/** An owner that holds at most this many bytes is admitted even while others have used up the shared capacity. */
export const smallBytes = 262_144;

/**
 * Limits the heap that requests from outside the cluster occupy while they wait for their responses. `Usage` charges
 * the estimated bytes of each request to its *owner* (the login that sent it, or its tenant), and checks the per-owner
 * and total limits here. Both are fractions of `limitBytes`, the heap limit of the process.
 */
export class OpenRequests {
  readonly #byOwner = new Map<string, number>();
  #totalBytes = 0;

  /**
   * Checks whether the owner stays within `smallBytes`. Such a request is always admitted, because an operator must be
   * able to relieve an overloaded node.
   */
  isSmall(owner: string, bytes: number): boolean {
    return bytes === 0 || (this.#byOwner.get(owner) ?? 0) + bytes <= smallBytes;
  }

  isFull(limitBytes: number): boolean {
    return this.#totalBytes >= shareOfHeap('openRequests', limitBytes);
  }

  /**
   * Checks the total and per-owner limits. An owner's first large request is exempt from the per-owner limit, so that
   * no request size is refused permanently.
   */
  hasCapacity(owner: string, bytes: number, limitBytes: number): boolean {
    const ownerBytes = this.#byOwner.get(owner) ?? 0;
    return (
      !this.isFull(limitBytes) &&
      (ownerBytes <= smallBytes || ownerBytes + bytes <= shareOfHeap('openRequestsOfOwner', limitBytes))
    );
  }

  /** Charges bytes to an owner, or releases them if negative. */
  add(owner: string, bytes: number): void {
    const ownerBytes = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (ownerBytes > 0) this.#byOwner.set(owner, ownerBytes);
    else this.#byOwner.delete(owner);
    this.#totalBytes += bytes;
  }
}
