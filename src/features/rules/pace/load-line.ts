import type { Clock } from '../../../core/clock.js';
import { type Sliced, SliceQueue } from '../../../core/time/slices.js';

/** Reads records of about this size, and returns what it has read. It MUST NOT throw. */
type Load = (bytesMax: number) => number;

const turnBytes = 512 * 1024;

/** The rules of a node that read their stored keys. They take turns, and share one limit in each turn of the event loop. */
export class LoadLine {
  readonly #slices: SliceQueue;
  readonly #loads = new Set<Load>();

  constructor(clock: Clock) {
    this.#slices = new SliceQueue(clock);
  }

  /** Calls `load` in later turns, until it reads less than it may. */
  add(load: Load): void {
    if (this.#loads.size === 0) this.#slices.add(this.#run());
    this.#loads.add(load);
  }

  *#run(): Sliced<void> {
    let left = turnBytes;
    for (const load of this.#loads) {
      left -= load(left);
      this.#loads.delete(load);
      if (left > 0) continue;
      this.#loads.add(load);
      left = turnBytes;
      yield;
    }
  }
}
