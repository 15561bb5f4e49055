import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Alarm } from '../../base/time/alarm.ts';
import type { StateTable } from '../../io/storage/state-store.ts';

const retryMs = 1000;

/**
 * A table that retries failed writes, for changes that no caller waits for, such as those of timers. A change that the
 * disk rejects is readable immediately, and is written when there is space. At most one change is pending for each key.
 */
export class RetryingTable {
  readonly #table: StateTable;
  readonly #clock: Clock;
  readonly #alarm: Alarm;
  /** The changes that are not written yet, by key. `undefined` marks a deletion. */
  readonly #pending = new Map<string, Uint8Array | undefined>();

  constructor(table: StateTable, clock: Clock) {
    this.#table = table;
    this.#clock = clock;
    this.#alarm = new Alarm(clock, () => this.#writePending());
  }

  get(key: string): Uint8Array | undefined {
    return this.#pending.has(key) ? this.#pending.get(key) : this.#table.get(key);
  }

  *entries(): Iterable<readonly [key: string, value: Uint8Array]> {
    for (const entry of this.#table.entries()) if (!this.#pending.has(entry[0])) yield entry;
    for (const [key, value] of this.#pending) if (value !== undefined) yield [key, value];
  }

  put(key: string, value: Uint8Array): void {
    this.#pending.set(key, value);
    this.#writePending();
  }

  delete(key: string): void {
    this.#pending.set(key, undefined);
    this.#writePending();
  }

  /** Makes a last attempt to write. Changes that still fail are lost, as in a crash. */
  stop(): void {
    this.#alarm.stop();
    this.#writePending();
  }

  #writePending(): void {
    try {
      for (const [key, value] of this.#pending) {
        if (value === undefined) this.#table.delete(key);
        else this.#table.put(key, value);
        this.#pending.delete(key);
      }
    } catch (error) {
      // The storage layer already reports a full or failing disk.
      if (!(error instanceof ClusterError)) throw error;
      this.#alarm.set(this.#clock.now() + retryMs);
    }
  }
}
