import type { CancelToken } from '../../base/cancel.ts';
import type { HistoryStore } from './history-store.ts';

/** Finds the store of one history. Each version of the history's document has its own. */
export interface StoreSource {
  /** Resolves with the current store, and waits for it if it is being replaced. */
  readonly find: (cancel: CancelToken) => Promise<HistoryStore>;
  readonly isCurrent: (store: HistoryStore) => boolean;
}

/**
 * Creates a store that sends each request to the current store of a history. A request that fails on a store that was
 * replaced meanwhile is repeated on the new one, unless part of its result has been delivered. That is safe because all
 * methods of a store are idempotent.
 */
export function createCurrentStore({ find, isCurrent }: StoreSource, canCompact: boolean): HistoryStore {
  async function call<Result>(cancel: CancelToken, send: (store: HistoryStore) => Promise<Result>): Promise<Result> {
    for (;;) {
      const store = await find(cancel);
      try {
        return await send(store);
      } catch (error) {
        if (cancel.cancelled || isCurrent(store)) throw error;
      }
    }
  }
  async function* stream<Item>(
    cancel: CancelToken,
    send: (store: HistoryStore) => AsyncIterable<Item>,
  ): AsyncGenerator<Item, void> {
    for (let hasYielded = false; ;) {
      const store = await find(cancel);
      try {
        for await (const item of send(store)) {
          hasYielded = true;
          yield item;
        }
        return;
      } catch (error) {
        if (hasYielded || cancel.cancelled || isCurrent(store)) throw error;
      }
    }
  }
  return {
    catchUp: (range, cancel, devices) => call(cancel, (store) => store.catchUp(range, cancel, devices)),
    listDevices: (product, cancel, promised) => stream(cancel, (store) => store.listDevices(product, cancel, promised)),
    summarize: (query, cancel, promised) => stream(cancel, (store) => store.summarize(query, cancel, promised)),
    readPoints: (query, cancel, promised) => stream(cancel, (store) => store.readPoints(query, cancel, promised)),
    readEntries: (query, cancel, promised) => stream(cancel, (store) => store.readEntries(query, cancel, promised)),
    write: (points, cancel) => call(cancel, (store) => store.write(points, cancel)),
    remove: (device, cancel) => call(cancel, (store) => store.remove(device, cancel)),
    removeRange: (range, cancel) => call(cancel, (store) => store.removeRange(range, cancel)),
    move: (device, target, cancel) => call(cancel, (store) => store.move(device, target, cancel)),
    ...(canCompact && { compact: (cancel) => call(cancel, async (store) => store.compact?.(cancel)) }),
  };
}
