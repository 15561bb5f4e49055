import type { StateChange, StateStore, StateTable } from '../../../io/storage/state-store.ts';
import type { StreamState } from '../stream-context.ts';
import type { Confirmations } from './confirmations.ts';
import type { DiskMonitor } from './disk-monitor.ts';

/**
 * The state tables (consumers and positions) of a replicated stream on its leader. They are replicated with the
 * records, so that consumers resume at their positions after a failover. Changes are collected for each follower, and
 * `stored` waits until they are confirmed, which means that all in-sync replicas have them.
 */
export class ConfirmedState implements StreamState {
  /** Incremented by each change. */
  revision = 0;
  readonly #store: StateStore;
  readonly #confirmations: Confirmations;
  readonly #diskMonitor: DiskMonitor;
  /** One map per follower, with the latest change of each key. The follower's `ReplicationSender` drains it. */
  readonly collectors: Set<Map<string, StateChange>> = new Set();

  constructor(store: StateStore, confirmations: Confirmations, diskMonitor: DiskMonitor) {
    this.#diskMonitor = diskMonitor;
    this.#store = store;
    this.#confirmations = confirmations;
  }

  table(name: string): StateTable {
    const table = this.#store.table(name);
    return {
      name,
      get size(): number {
        return table.size;
      },
      get: (key) => table.get(key),
      has: (key) => table.has(key),
      entries: () => table.entries(),
      put: (key, value) => this.#write({ table: name, key, value }),
      delete: (key) => this.#write({ table: name, key }),
    };
  }

  async stored(): Promise<void> {
    // The sequence 0 waits only for the state, and not for records.
    await Promise.all([this.#diskMonitor.watch(this.#store.stored()), this.#confirmations.wait(0, this.revision)]);
  }

  #write(change: StateChange): void {
    this.revision += 1;
    // The tables now belong to the next leader, so drop the write. `stored` will reject.
    if (this.#confirmations.isEnded) return;
    try {
      this.#store.write([change]);
    } catch (error) {
      this.#diskMonitor.recordError(error);
      throw error;
    }
    for (const changes of this.collectors) changes.set(`${change.table} ${change.key}`, change);
  }
}
