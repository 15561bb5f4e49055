import type { LogWriter } from './machine/log-writer.js';
import type { Durability } from './log.js';

/** Those who wait for records of one log to be stored, by how safe they want them. */
export class LogWaiters {
  readonly #writer: LogWriter;
  readonly #own: Durability;
  #written: StoredWaiters | undefined;
  #stored: StoredWaiters | undefined;
  #synced: StoredWaiters | undefined;

  constructor(writer: LogWriter, own: Durability) {
    this.#writer = writer;
    this.#own = own;
  }

  /** Waits for everything that was appended so far. */
  wait(durability: Durability): Promise<void> {
    const writer = this.#writer;
    const { next } = writer;
    if (durability === 'written' && this.#own === 'synced') {
      return writer.writtenNext >= next ? done : (this.#written ??= new StoredWaiters()).wait(next);
    }
    if (durability === 'synced' && this.#own !== 'synced') {
      return writer.syncedNext >= next ? done : (this.#synced ??= new StoredWaiters()).wait(next);
    }
    return writer.storedNext >= next ? done : (this.#stored ??= new StoredWaiters()).wait(next);
  }

  /** True when somebody waits for a sync that the log would not do by itself. */
  get wantsSync(): boolean {
    return this.#synced !== undefined && !this.#synced.isEmpty;
  }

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

  fail(from: number, error: Error): void {
    this.#written?.fail(from, error);
    this.#stored?.fail(from, error);
    this.#synced?.fail(from, error);
  }

  /** Records that were acknowledged as written may not survive a power failure: only those who wanted that hear of it. */
  doubt(from: number, error: Error): void {
    this.#synced?.fail(from, error);
  }
}

const done = Promise.resolve();

/** Those who wait until records are stored. All who ask in one turn share one promise. */
class StoredWaiters {
  readonly #waits: StoredWait[] = [];
  /** The promise of this turn; its wait is the last one. */
  #ofTurn: Promise<void> | undefined;

  get isEmpty(): boolean {
    return this.#waits.length === 0;
  }

  /** Waits for everything before `next`, and what comes in the rest of the turn. */
  wait(next: number): Promise<void> {
    const last = this.#waits.at(-1);
    if (this.#ofTurn !== undefined && last !== undefined) {
      last.next = next;
      return this.#ofTurn;
    }
    const promise = new Promise<void>((resolve, reject) => this.#waits.push({ next, resolve, reject }));
    // Who asked may not listen any more; the log has reported the fault.
    promise.catch(() => undefined);
    this.#ofTurn = promise;
    return promise;
  }

  endTurn(): void {
    this.#ofTurn = undefined;
  }

  /** Everything before `next` is stored. */
  settle(next: number): void {
    while ((this.#waits[0]?.next ?? Number.POSITIVE_INFINITY) <= next) this.#waits.shift()?.resolve();
    if (this.isEmpty) this.#ofTurn = undefined;
  }

  /** Nothing from `from` on will be stored. */
  fail(from: number, error: Error): void {
    while ((this.#waits.at(-1)?.next ?? 0) > from) this.#waits.pop()?.reject(error);
    this.#ofTurn = undefined;
  }
}

interface StoredWait {
  next: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}
