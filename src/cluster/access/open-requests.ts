import { shareOfHeap } from '../../base/heap-table.js';

/** An owner with so little passes while others use up the capacity of all. */
export const smallBytes = 262_144;

/** The estimated bytes of the heap that requests hold while they wait for their answers. */
export class OpenRequests {
  readonly #byOwner = new Map<string, number>();
  #all = 0;

  /** Such a request always passes, because an operator must be able to relieve the node. */
  isSmall(owner: string, bytes: number): boolean {
    return bytes === 0 || (this.#byOwner.get(owner) ?? 0) + bytes <= smallBytes;
  }

  isFull(limitBytes: number): boolean {
    return this.#all >= shareOfHeap('openRequests', limitBytes);
  }

  /** The first large request of an owner needs only the capacity of all, so that no size is refused for good. */
  hasCapacity(owner: string, bytes: number, limitBytes: number): boolean {
    const own = this.#byOwner.get(owner) ?? 0;
    return (
      !this.isFull(limitBytes) && (own <= smallBytes || own + bytes <= shareOfHeap('openRequestsOfOwner', limitBytes))
    );
  }

  /** Negative bytes give them back. */
  add(owner: string, bytes: number): void {
    const own = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (own > 0) this.#byOwner.set(owner, own);
    else this.#byOwner.delete(owner);
    this.#all += bytes;
  }
}
