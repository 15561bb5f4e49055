import { ClusterError } from '../../base/errors.ts';
import { estimateMutableBytes } from '../../base/heap-bytes.ts';
import { shareOfHeap } from '../../base/heap-table.ts';
import { smallBytes } from './open-requests.ts';

/** Estimated heap bytes of a running handler, excluding its input. */
const handlerBytes = 2048;

/** A call or request whose handler may outlive its caller. */
export interface LateWork {
  /** The login that sent the work, or else the name of the method or responder. */
  readonly owner: string;
  readonly input: unknown;
  /** Set for built-in services. They limit their own memory, and must not be blocked by the application's handlers. */
  readonly isBuiltIn: boolean;
}

/**
 * Limits the memory of *late* handlers: those of service calls and bus requests that are still running although their
 * callers no longer wait. Such a request has stopped counting against its caller, who could otherwise time out and send
 * more work indefinitely. The serving side calls `add` when a caller gives up, which charges the estimated bytes to
 * `LateWork.owner`, and calls `findRefusal` before it starts a new handler.
 */
export class LateHandlers {
  readonly #allBytesMax: number;
  readonly #ownerBytesMax: number;
  readonly #onRefusal: (owner: string, why: string) => void;
  readonly #byOwner = new Map<string, number>();
  /**
   * Releases the charge of a garbage-collected handler. One that awaits an unreachable promise never ends, but its
   * memory is freed.
   */
  readonly #collected = new FinalizationRegistry<() => void>((release) => release());
  #totalBytes = 0;

  constructor(limitBytes: number, onRefusal: (owner: string, why: string) => void) {
    this.#allBytesMax = shareOfHeap('lateHandlers', limitBytes);
    this.#ownerBytesMax = shareOfHeap('lateHandlersOfOwner', limitBytes);
    this.#onRefusal = onRefusal;
  }

  /** Fast pre-check: while this is false, `findRefusal` never refuses. */
  get isNearLimit(): boolean {
    return this.#totalBytes >= this.#ownerBytesMax;
  }

  /**
   * Charges the work until the returned function is called, or until `run`, the object that represents this execution
   * of the handler, is garbage-collected. The function is idempotent.
   */
  add(run: object, work: LateWork): () => void {
    const release = this.#charge(work.owner, handlerBytes + this.#estimateInputBytes(work, this.#allBytesMax));
    this.#collected.register(run, release, release);
    return release;
  }

  /** Returns the error with which a new handler must be refused, if any, and reports the refusal. */
  findRefusal(work: LateWork): ClusterError | undefined {
    const ownerBytes = this.#byOwner.get(work.owner) ?? 0;
    const isFull = !work.isBuiltIn && this.#totalBytes >= this.#allBytesMax;
    // While the total is exhausted, only owners that hold almost nothing (`smallBytes`) are admitted.
    const fits = isFull
      ? ownerBytes + this.#estimateInputBytes(work, smallBytes) <= smallBytes
      : ownerBytes < this.#ownerBytesMax;
    if (fits) return undefined;
    const why = `handlers for which no caller waits take too much of the heap, so ${work.owner.slice(0, 100)} must wait for their end`;
    this.#onRefusal(work.owner, why);
    return new ClusterError('overloaded', why, { ran: false });
  }

  #estimateInputBytes({ input, isBuiltIn }: LateWork, bytesMax: number): number {
    return estimateMutableBytes(input, bytesMax, !isBuiltIn);
  }

  /** This is a separate method, so that the returned closure retains neither the run nor its input. */
  #charge(owner: string, bytes: number): () => void {
    let isCounted = true;
    const release = (): void => {
      if (isCounted) this.#adjustBytes(owner, -bytes);
      isCounted = false;
      this.#collected.unregister(release);
    };
    this.#adjustBytes(owner, bytes);
    return release;
  }

  #adjustBytes(owner: string, bytes: number): void {
    const ownerBytes = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (ownerBytes > 0) this.#byOwner.set(owner, ownerBytes);
    else this.#byOwner.delete(owner);
    this.#totalBytes += bytes;
  }
}
