import { BoundedMap } from '../../../base/collections/bounded-map.js';

/**
 * Remembers the highest epoch of each name, longer than the member table does. A node whose clock was set back learns from it that its
 * new epoch is too low.
 */
export class LastEpochs {
  readonly #epochs = new BoundedMap<string, number>(namesMax);

  note(name: string, epoch: number): void {
    this.#epochs.set(name, Math.max(this.find(name), epoch));
  }

  /** The highest epoch of a name. 0 if it is unknown. */
  find(name: string): number {
    return this.#epochs.get(name) ?? 0;
  }
}

/** Names that are remembered, about 100 bytes each. Shared tables remember epochs of 8192 names, so this must not be less. */
const namesMax = 8192;
