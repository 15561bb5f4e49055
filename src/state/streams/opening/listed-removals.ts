import { bytesToText, textToBytes } from '../../../base/text.ts';
import { RetryingTable } from '../retrying-table.ts';
import type { LocalStreamsParts } from '../stream-context.ts';

/**
 * Records the removed unreplicated streams that the registry may still list as sinks. Device reports are not
 * acknowledged until each listed sink has stored them, so a leftover entry would block them. With these rows, the
 * former leader can delete such an entry even after a crash.
 */
export class ListedRemovals {
  readonly #sinks: LocalStreamsParts['sinks'];
  /** The id of each stream's log, by stream name. */
  readonly #ids: RetryingTable;

  constructor({ store, clock, sinks }: Pick<LocalStreamsParts, 'store' | 'clock' | 'sinks'>) {
    this.#sinks = sinks;
    this.#ids = new RetryingTable(store.table('listed removals'), clock);
  }

  /**
   * Records that a stream is about to be removed. The removal may still fail, so a row alone does not prove it. Also
   * deletes the rows of streams that the registry no longer lists.
   */
  add(stream: string, id: string): void {
    const sinks = this.#sinks;
    if (!sinks.mayBeListed('stream', stream)) return;
    const unlisted = Array.from(this.#ids.entries(), ([name]) => name).filter(
      (name) => !sinks.mayBeListed('stream', name),
    );
    for (const name of unlisted) this.#ids.delete(name);
    this.#ids.put(stream, textToBytes(id));
  }

  has(stream: string, id: string): boolean {
    const storedId = this.#ids.get(stream);
    return storedId !== undefined && bytesToText(storedId) === id;
  }

  stop(): void {
    this.#ids.stop();
  }
}
