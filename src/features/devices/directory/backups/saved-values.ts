import { createExemptTable } from '../../../../io/storage/state/exempt-table.ts';
import type { StateStore, StateTable } from '../../../../io/storage/state-store.ts';
import { noActivity, tooManyValuesMessage } from '../activity.ts';
import type { DirectoryWire } from '../device-record.ts';
import type { DirectoryUpdate } from '../directory-calls.ts';
import type { DirectoryContext } from '../directory-context.ts';
import { findNeededParts, type SavedPart } from './saved-parts.ts';

/** Format version, which is the first byte of a row. See docs/reference/formats.md. */
const format = 1;

/**
 * The saved values of one device: those of the last stop, and in `earlier` what is still needed from previous stops.
 */
interface Row extends SavedPart {
  readonly earlier?: readonly SavedPart[];
}

/**
 * The latest values of devices that this node could not write to their directory records before it stopped. They are
 * saved in its data directory, one row for each device, and `HeldValues` writes them to the records after the next
 * start.
 */
export class SavedValues {
  readonly #context: DirectoryContext;
  readonly #store: StateStore;
  readonly #table: StateTable;
  readonly #wire: DirectoryWire;

  constructor(context: DirectoryContext, store: StateStore, wire: DirectoryWire) {
    this.#context = context;
    this.#store = store;
    // An exempt table accepts writes even when the store is over its size limit.
    this.#table = createExemptTable(store, 'last values');
    this.#wire = wire;
  }

  keys(): readonly string[] {
    return Array.from(this.#table.entries(), ([name]) => name);
  }

  /** Returns the saved updates of a device, oldest first. A row in the format of a newer release is ignored. */
  get(name: string): readonly DirectoryUpdate[] {
    return this.#partsOf(name).map((part) => Object.assign(part, { name }));
  }

  delete(name: string): void {
    try {
      this.#table.delete(name);
    } catch (error) {
      this.#context.logger.debug('saved values of a device stay, and are stored again after a restart', { error });
    }
  }

  /** Saves updates, and resolves when they are on disk. Rejects like `StateStore.stored`. */
  async add(updates: readonly DirectoryUpdate[]): Promise<void> {
    const { throttle, clock, count, logger } = this.#context;
    const truncatedNames: string[] = [];
    for (const { name, claim, activity = noActivity, since, savedMs } of updates) {
      // Charge the directory's CPU budget with a tenth of the typical work on a device.
      await throttle.awaitTurn(0.1);
      await this.#store.ready();
      const next = { claim, activity, since, savedMs: savedMs ?? clock.wallMs() };
      const { parts, hasDroppedParts: isCut } = findNeededParts(this.#partsOf(name), next, this.#wire);
      if (isCut) {
        count('dropped');
        truncatedNames.push(name);
      }
      const body = this.#wire.encode({ ...next, earlier: parts } satisfies Row);
      const row = new Uint8Array(1 + body.length);
      row[0] = format;
      row.set(body, 1);
      this.#table.put(name, row);
    }
    const fields = { devices: truncatedNames.length, first: truncatedNames[0], reason: tooManyValuesMessage };
    if (truncatedNames.length > 0) logger.warn('the oldest saved values of devices were dropped', fields);
    await this.#store.stored();
  }

  #partsOf(name: string): readonly SavedPart[] {
    const row = this.#table.get(name);
    if (row?.[0] !== format) return [];
    const { earlier = [], ...last } = this.#wire.decode<Row>(row.subarray(1));
    return [...earlier, last];
  }
}
