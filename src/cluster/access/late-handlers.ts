import { ClusterError } from '../../base/errors.js';
import { toLiveBytes } from '../../base/heap-bytes.js';
import { shareOfHeap } from '../../base/heap-table.js';
import { smallBytes } from './open-requests.js';

/** What a running handler costs besides its input. */
const handlerBytes = 2048;

/** A call or request as it is counted. */
export interface LateWork {
  /** The login that it comes from, or else the method or the responder. */
  readonly owner: string;
  readonly input: unknown;
  /** The built-in services limit their bytes themselves, and must not stop for the handlers of a program. */
  readonly isBuiltIn: boolean;
}

/** Counts the inputs of handlers that still run although no caller waits for them. Their callers have stopped counting, and could send more for ever. */
export class LateHandlers {
  readonly #allBytesMax: number;
  readonly #ownerBytesMax: number;
  readonly #onRefusal: (owner: string, why: string) => void;
  readonly #byOwner = new Map<string, number>();
  /** A handler that waits for a forgotten promise never ends, but its memory is freed. */
  readonly #collected = new FinalizationRegistry<() => void>((release) => release());
  #all = 0;

  constructor(limitBytes: number, onRefusal: (owner: string, why: string) => void) {
    this.#allBytesMax = shareOfHeap('lateHandlers', limitBytes);
    this.#ownerBytesMax = shareOfHeap('lateHandlersOfOwner', limitBytes);
    this.#onRefusal = onRefusal;
  }

  /** While it is false, `findRefusal` finds none. */
  get isShort(): boolean {
    return this.#all >= this.#ownerBytesMax;
  }

  /** Counts until the returned function is called, or until `run` is garbage. The function may be called again. */
  add(run: object, work: LateWork): () => void {
    const release = this.#count(work.owner, handlerBytes + this.#weigh(work, this.#allBytesMax));
    this.#collected.register(run, release, release);
    return release;
  }

  /** Says why a handler may not begin, and reports it. */
  findRefusal(work: LateWork): ClusterError | undefined {
    const own = this.#byOwner.get(work.owner) ?? 0;
    const isFull = !work.isBuiltIn && this.#all >= this.#allBytesMax;
    const fits = isFull ? own + this.#weigh(work, smallBytes) <= smallBytes : own < this.#ownerBytesMax;
    if (fits) return undefined;
    const why = `handlers for which no caller waits take too much of the heap, so ${work.owner.slice(0, 100)} must wait for their end`;
    this.#onRefusal(work.owner, why);
    return new ClusterError('overloaded', why, { ran: false });
  }

  #weigh({ input, isBuiltIn }: LateWork, most: number): number {
    return toLiveBytes(input, most, !isBuiltIn);
  }

  /** A method of its own, so that the function keeps neither the run nor its input alive. */
  #count(owner: string, bytes: number): () => void {
    let isCounted = true;
    const release = (): void => {
      if (isCounted) this.#change(owner, -bytes);
      isCounted = false;
      this.#collected.unregister(release);
    };
    this.#change(owner, bytes);
    return release;
  }

  #change(owner: string, bytes: number): void {
    const own = (this.#byOwner.get(owner) ?? 0) + bytes;
    if (own > 0) this.#byOwner.set(owner, own);
    else this.#byOwner.delete(owner);
    this.#all += bytes;
  }
}
