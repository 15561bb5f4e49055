import { readField } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import { findStateName } from './device-name.ts';
import type { DirectoryContext } from './directory-context.ts';

/**
 * Notices when another node of this hub gives up a device of an edge that is connected here.
 *
 * After an edge has moved, its previous node holds its devices until it finds the link dead, or is itself found dead.
 * Meanwhile its claims can win against those of this node, and the last of them is always `unknown`. The edge reports
 * each state only once, so this node must then repeat it.
 *
 * All edges share one subscription, so that the cost of an event does not grow with their number.
 */
export class EdgeHandovers {
  readonly #context: DirectoryContext;
  /** The listener of each edge's newest connection. */
  readonly #listeners = new Map<string, (name: string) => void>();
  #subscription: BusSubscription | undefined;

  constructor(context: DirectoryContext) {
    this.#context = context;
  }

  /** Calls `onUnknown` with each device of the edge that has become `unknown` at another node. */
  listen(edge: string, onUnknown: (name: string) => void): Unlisten {
    this.#listeners.set(edge, onUnknown);
    this.#subscription ??= this.#context.bus.subscribe('/device-state/*/*', (event) => this.#onState(event));
    return () => {
      if (this.#listeners.get(edge) === onUnknown) this.#listeners.delete(edge);
      if (this.#listeners.size > 0) return;
      this.#subscription?.stop();
      this.#subscription = undefined;
    };
  }

  #onState(event: BusEvent): void {
    const { value } = event;
    if (readField(value, 'state') !== 'unknown' || readField(value, 'node') === this.#context.self.name) return;
    const [edge, name] = [readField(value, 'edge'), findStateName(event)];
    if (typeof edge === 'string' && name !== undefined) this.#listeners.get(edge)?.(name);
  }
}
