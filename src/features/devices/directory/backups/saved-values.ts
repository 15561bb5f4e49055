import type { StateStore, StateTable } from '../../../../io/storage/state-store.js';
import { mergeActivity, noActivity } from '../activity.js';
import type { DirectoryWire } from '../device-record.js';
import type { DeviceNews } from '../directory-calls.js';
import type { DirectoryContext } from '../directory-context.js';

/** The first byte of a row; see docs/reference/formats.md. */
const format = 1;

/** The last values that this node could not bring to their records before it stopped. They wait in its data folder for its next start. */
export class SavedValues {
  readonly #context: DirectoryContext;
  readonly #store: StateStore;
  readonly #table: StateTable;
  readonly #wire: DirectoryWire;

  constructor(context: DirectoryContext, store: StateStore, wire: DirectoryWire) {
    this.#context = context;
    this.#store = store;
    this.#table = store.table('last values');
    this.#wire = wire;
  }

  keys(): readonly string[] {
    return Array.from(this.#table.entries(), ([name]) => name);
  }

  /** The row of a newer release is left alone. */
  get(name: string): DeviceNews | undefined {
    const row = this.#table.get(name);
    return row?.[0] === format ? { ...this.#wire.decode<Omit<DeviceNews, 'name'>>(row.subarray(1)), name } : undefined;
  }

  delete(name: string): void {
    try {
      this.#table.delete(name);
    } catch (error) {
      this.#context.logger.debug('saved values of a device stay, and are stored again after a restart', { error });
    }
  }

  /** Resolves when the values are on the disk. Rejects like `StateStore.stored`. */
  async add(news: readonly DeviceNews[]): Promise<void> {
    for (const { name, claim, activity = noActivity } of news) {
      await this.#context.pacer.take(0.1);
      await this.#store.ready();
      const earlier = this.get(name);
      const body = this.#wire.encode({
        // A claim makes the record of a new device. Only for that of a connection does the owner check that no removal came later.
        claim: claim?.session === undefined ? earlier?.claim : claim,
        activity: mergeActivity(earlier?.activity ?? noActivity, activity),
      });
      const row = new Uint8Array(1 + body.length);
      row[0] = format;
      row.set(body, 1);
      this.#table.put(name, row);
    }
    await this.#store.stored();
  }
}
