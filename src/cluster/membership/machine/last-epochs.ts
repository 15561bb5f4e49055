import { BoundedMap } from '../../../base/collections/bounded-map.ts';

/**
 * Remembers the highest epoch of each node name for longer than the member table does. An epoch is taken from the clock
 * when a node starts, and must be higher than that of its previous run. This record lets a node whose clock was set
 * back learn that its new epoch is too low.
 */
export class LastEpochs {
  readonly #epochs = new BoundedMap<string, number>(namesMax);

  record(name: string, epoch: number): void {
    this.#epochs.set(name, Math.max(this.find(name), epoch));
  }

  /** The highest epoch of a name. 0 if it is unknown. */
  find(name: string): number {
    return this.#epochs.get(name) ?? 0;
  }
}

/**
 * Maximum number of names, at about 100 bytes each. The cluster's replicated tables remember the last epochs of 8192
 * names, and ignore a node with a lower epoch. With a smaller limit here, such a node might never learn that it must
 * raise its epoch.
 */
const namesMax = 8192;
