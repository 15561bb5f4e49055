import { Listeners, type Unlisten } from '../../core/listeners.js';
import type { OfferedStream } from './hub-connection.js';
import type { EdgeOffer } from './source-paths.js';

/** What the edges have that are connected to this node of their hub. */
export class EdgeOffers {
  readonly #offers = new Set<EdgeOffer>();
  readonly #listeners = new Listeners<undefined>();

  /** Returns what removes it again. */
  add(edge: string, offered: readonly OfferedStream[]): Unlisten {
    const offer = { edge, offered };
    this.#offers.add(offer);
    this.#listeners.tell(undefined);
    return () => {
      this.#offers.delete(offer);
    };
  }

  list(): readonly EdgeOffer[] {
    return [...this.#offers];
  }

  /** Calls `see` when an edge has told what it has. */
  listen(see: () => void): Unlisten {
    return this.#listeners.add(see);
  }
}
