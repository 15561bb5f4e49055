import type { Clock } from '../../../base/clock.js';
import { endTurnWith, type Sliced, SliceQueue } from '../../../base/time/slices.js';

/** Reads records of about this size, and returns what it has read. It MUST NOT throw. */
type Load = (bytesMax: number) => number;

/** Reading a key or a value takes as long as this many further bytes of its record. */
export const keyCostBytes = 512;

/** The rules of a node that read their records. They take turns, and share one limit in each turn of the event loop. */
export class LoadQueue {
  readonly #clock: Clock;
  readonly #turnBytes: number;
  readonly #slices: SliceQueue;
  readonly #loads = new Set<Load>();
  /** What the calls of `begin` have read in this turn. */
  #begunBytes = 0;

  constructor(clock: Clock, turnBytes: number) {
    this.#clock = clock;
    this.#turnBytes = turnBytes;
    this.#slices = new SliceQueue(clock);
  }

  /** Calls `load` in later turns, until it reads less than it may. */
  add(load: Load): void {
    if (this.#loads.size === 0) this.#slices.add(this.#run());
    this.#loads.add(load);
  }

  /** The same with a first call now, perhaps for 0 bytes. These calls have a limit of their own, so that a short load does not wait for long ones. */
  begin(load: Load): void {
    const bytesMax = this.#loads.has(load) ? 0 : Math.max(0, this.#turnBytes - this.#begunBytes);
    const bytes = load(bytesMax);
    if (bytes > 0 && this.#begunBytes === 0) endTurnWith(this.#clock, this.#renew);
    this.#begunBytes += bytes;
    if (bytes >= bytesMax) this.add(load);
  }

  readonly #renew = (): void => {
    this.#begunBytes = 0;
  };

  *#run(): Sliced<void> {
    let left = this.#turnBytes;
    for (const load of this.#loads) {
      left -= load(left);
      this.#loads.delete(load);
      if (left > 0) continue;
      this.#loads.add(load);
      left = this.#turnBytes;
      yield;
    }
  }
}
