import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { readField } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { createExemptTable } from '../../io/storage/state/exempt-table.ts';
import type { StateStore } from '../../io/storage/state-store.ts';
import { entryToText, type SinkEntry, textToEntry, toAwaited } from './sink-entry.ts';
import type { SinkSnapshot } from './sink-list.ts';

export interface SinkListStoreDeps {
  readonly store: StateStore;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the current list, or `undefined` if there is nothing to save yet. */
  readonly known: () => SinkSnapshot | undefined;
}

/** Name of the table in the state store. Stored names call a sink a taker. */
const tableName = 'takers';
/**
 * Key of the record with the registry's salt and revision. It cannot collide with the other keys, which are sink ids
 * and contain a space.
 */
const registryKey = 'registry';
/**
 * Delay that batches changes into one save. A save compares the whole list with the table, and many sinks often start
 * together.
 */
const saveDelayMs = 250;
const saveRetryMs = 2000;

/**
 * Saves the list of *sinks* in the data directory: the streams, rules and bridges that must have a report before it is
 * acknowledged. If the registry is lost and recreated, the node restores the list from here, so that reports still wait
 * for them. The saved `salt` identifies the registry from which the list came.
 */
export class SinkListStore {
  readonly #deps: SinkListStoreDeps;
  #cancelTimer: CancelTimer | undefined;
  #hasFailed = false;
  #isStopped = false;

  constructor(deps: SinkListStoreDeps) {
    this.#deps = deps;
  }

  /** Returns the list that was saved before the node stopped. */
  load(): SinkSnapshot | undefined {
    const sinks = new Map<string, SinkEntry>();
    let registry: unknown;
    for (const [key, bytes] of this.#deps.store.table(tableName).entries()) {
      try {
        if (key === registryKey) registry = JSON.parse(bytesToText(bytes));
        else sinks.set(key, textToEntry(bytesToText(bytes)));
      } catch (error) {
        this.#deps.logger.warn('a sink in the data directory cannot be read, and is ignored', { key, error });
      }
    }
    const [salt, revision] = [readField(registry, 'salt'), readField(registry, 'revision')];
    return typeof salt === 'string' && typeof revision === 'number' ? { salt, revision, sinks } : undefined;
  }

  /** Schedules a save. Call it after each change of the list. */
  saveSoon(delayMs: number = saveDelayMs): void {
    const { clock } = this.#deps;
    if (!this.#isStopped) this.#cancelTimer ??= clock.setTimer(after(clock.now(), delayMs), () => void this.#save());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
    if (this.#cancelTimer !== undefined) void this.#save();
  }

  async #save(): Promise<void> {
    const { store, logger } = this.#deps;
    const snapshot = this.#deps.known();
    this.#cancelTimer = undefined;
    if (snapshot === undefined) return;
    try {
      if (this.#write(snapshot) || this.#hasFailed) await store.stored();
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) {
        logger.warn('the sinks in the data directory stay old until the disk takes them', { error });
      }
      this.#hasFailed = true;
      this.saveSoon(saveRetryMs);
    }
  }

  /**
   * Writes the differences to the table, and returns true if there were any. The revision is written last, so that it
   * is never ahead of the entries.
   */
  #write({ salt, revision, sinks }: SinkSnapshot): boolean {
    // An exempt table accepts writes even when the store is full.
    const table = createExemptTable(this.#deps.store, tableName);
    const removedKeys = Array.from(table.entries(), ([key]) => key).filter(
      (key) => key !== registryKey && !sinks.has(key),
    );
    let isChanged = removedKeys.length > 0;
    const put = (key: string, text: string): void => {
      const storedBytes = table.get(key);
      if (storedBytes !== undefined && bytesToText(storedBytes) === text) return;
      table.put(key, textToBytes(text));
      isChanged = true;
    };
    // Save only what a placeholder entry needs, which omits the nodes that run the sink.
    for (const [id, entry] of sinks) put(id, entryToText(toAwaited(entry)));
    for (const key of removedKeys) table.delete(key);
    put(registryKey, JSON.stringify({ salt, revision }));
    return isChanged;
  }
}
