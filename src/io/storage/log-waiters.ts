import type { LogWriter } from './machine/log-writer.ts';
import type { Durability } from './log.ts';

/**
 * The pending `stored()` calls of one log, grouped by the durability that they wait for: `written` survives a crash of
 * the process, `synced` survives a power failure, and "stored" means the durability that the log is configured with.
 * `SegmentLog` calls `settle` whenever its writer has made progress.
 */
export class LogWaiters {
  readonly #writer: LogWriter;
  readonly #logDurability: Durability;
  /**
   * One queue per durability, created on first use. `#written` and `#synced` are used only by callers that request less
   * or more than the log's own durability.
   */
  #written: StoredWaiters | undefined;
  #stored: StoredWaiters | undefined;
  #synced: StoredWaiters | undefined;

  constructor(writer: LogWriter, logDurability: Durability) {
    this.#writer = writer;
    this.#logDurability = logDurability;
  }

  /** Resolves when everything appended so far has reached `durability`. */
  wait(durability: Durability): Promise<void> {
    const writer = this.#writer;
    const { next } = writer;
    if (durability === 'written' && this.#logDurability === 'synced') {
      // `writtenNext`, `syncedNext` and `storedNext` are the sequences before which all records have reached that
      // durability.
      return writer.writtenNext >= next ? resolvedPromise : (this.#written ??= new StoredWaiters()).wait(next);
    }
    if (durability === 'synced' && this.#logDurability !== 'synced') {
      return writer.syncedNext >= next ? resolvedPromise : (this.#synced ??= new StoredWaiters()).wait(next);
    }
    return writer.storedNext >= next ? resolvedPromise : (this.#stored ??= new StoredWaiters()).wait(next);
  }

  /** True if a caller waits for a sync that the log's own durability would not trigger. */
  get needsSync(): boolean {
    return this.#synced !== undefined && !this.#synced.isEmpty;
  }

  /** Called at the end of an event loop turn, so that later callers get a new promise. */
  endTurn(): void {
    this.#written?.endTurn();
    this.#stored?.endTurn();
    this.#synced?.endTurn();
  }

  settle(): void {
    const writer = this.#writer;
    this.#written?.settle(writer.writtenNext);
    this.#stored?.settle(writer.storedNext);
    this.#synced?.settle(writer.syncedNext);
  }

  /** Rejects all callers that wait for a record with the sequence `from` or later. */
  fail(from: number, error: Error): void {
    this.#written?.fail(from, error);
    this.#stored?.fail(from, error);
    this.#synced?.fail(from, error);
  }

  /**
   * Called when records that were acknowledged as written may not survive a power failure. Rejects only the callers
   * that wait for `synced`.
   */
  failSynced(from: number, error: Error): void {
    this.#synced?.fail(from, error);
  }
}

const resolvedPromise = Promise.resolve();

/**
 * A queue of promises that wait for the log to reach a sequence. All callers in one event loop turn share a promise.
 */
class StoredWaiters {
  readonly #waits: StoredWait[] = [];
  /** The promise of the current turn. It belongs to the last entry of `#waits`. */
  #turnPromise: Promise<void> | undefined;

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /** Waits for all records before `next`. Later calls in the same turn extend the wait. */
  wait(next: number): Promise<void> {
    const last = this.#waits.at(-1);
    if (this.#turnPromise !== undefined && last !== undefined) {
      last.next = next;
      return this.#turnPromise;
    }
    const promise = new Promise<void>((resolve, reject) => this.#waits.push({ next, resolve, reject }));
    // Avoid an unhandled rejection if the caller ignores the promise. The log has already reported the error.
    promise.catch(() => undefined);
    this.#turnPromise = promise;
    return promise;
  }

  endTurn(): void {
    this.#turnPromise = undefined;
  }

  /** Resolves the waits that are satisfied now that all records before `next` are stored. */
  settle(next: number): void {
    while ((this.#waits[0]?.next ?? Number.POSITIVE_INFINITY) <= next) this.#waits.shift()?.resolve();
    if (this.isEmpty) this.#turnPromise = undefined;
  }

  /** Rejects the waits that include a record at or after `from`. */
  fail(from: number, error: Error): void {
    while ((this.#waits.at(-1)?.next ?? 0) > from) this.#waits.pop()?.reject(error);
    this.#turnPromise = undefined;
  }
}

interface StoredWait {
  next: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}
