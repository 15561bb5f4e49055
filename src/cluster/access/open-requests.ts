import { shareOfHeap } from '../../base/heap-table.js';

/** An owner that holds at most this many bytes is admitted even while others have used up the shared capacity. */
export const smallBytes = 262_144;

/** Tracks the estimated heap bytes of requests that are waiting for their responses, per owner and in total. */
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
    const own = this.#byOwner.get(owner) ?? 0;
    return (
      !this.isFull(limitBytes) && (own <= smallBytes || own + bytes <= shareOfHeap('openRequestsOfOwner', limitBytes))
    );
  }

  /** Charges bytes to an owner, or releases them if negative. */
  add(owner: string, bytes: number): void {
    const own = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (own > 0) this.#byOwner.set(owner, own);
    else this.#byOwner.delete(owner);
    this.#totalBytes += bytes;
  }
}
