import { ClusterError } from '../../../base/errors.ts';
import type { RegistryContext } from '../api/registry-backend.ts';

interface QueuedItem<Item, Result> {
  readonly item: Item;
  readonly size: number;
  readonly deadline: number;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

const waitingMax = 20_000;

/**
 * Groups the reads or commits of the SQL and ZooKeeper registry backends, so that many calls share one round trip or
 * transaction. One batch runs at a time, and the items that arrive meanwhile form the next one. An item that has waited
 * for `timeoutMs` is rejected without being run.
 */
export class Batches<Item, Result> {
  readonly #context: RegistryContext;
  readonly #sizeMax: number;
  readonly #run: (items: readonly Item[]) => Promise<readonly Result[]>;
  readonly #waiting: QueuedItem<Item, Result>[] = [];
  #isRunning = false;

  /** `run` must return one result for each item. An item larger than `sizeMax` gets a batch of its own. */
  constructor(context: RegistryContext, sizeMax: number, run: (items: readonly Item[]) => Promise<readonly Result[]>) {
    this.#context = context;
    this.#sizeMax = sizeMax;
    this.#run = run;
  }

  add(item: Item, size = 1): Promise<Result> {
    const { clock, timeoutMs } = this.#context;
    return new Promise((resolve, reject) => {
      if (this.#waiting.length >= waitingMax) {
        throw new ClusterError('overloaded', `${waitingMax} calls wait for the registry; try again later`);
      }
      this.#waiting.push({ item, size, deadline: clock.now() + timeoutMs, resolve, reject });
      if (!this.#isRunning) this.#schedule();
    });
  }

  #schedule(): void {
    this.#isRunning = this.#waiting.length > 0;
    if (this.#isRunning) this.#context.clock.afterTurn(() => void this.#runNext());
  }

  async #runNext(): Promise<void> {
    const batch = this.#takeBatch();
    try {
      const results = batch.length === 0 ? [] : await this.#run(batch.map(({ item }) => item));
      for (const [index, result] of results.entries()) batch[index]?.resolve(result);
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
    this.#schedule();
  }

  #takeBatch(): QueuedItem<Item, Result>[] {
    const now = this.#context.clock.now();
    const expired = this.#waiting.splice(0, this.#waiting.findLastIndex(({ deadline }) => deadline <= now) + 1);
    for (const { reject } of expired) {
      reject(new ClusterError('unavailable', 'the call waited too long for the registry'));
    }
    let total = 0;
    const end = this.#waiting.findIndex(({ size }) => (total += size) > this.#sizeMax);
    // Take all items if they fit, and otherwise at least one.
    return this.#waiting.splice(0, end < 0 ? Infinity : Math.max(1, end));
  }
}
