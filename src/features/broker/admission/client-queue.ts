import { OverloadQueue } from '../../../base/collections/overload-queue.js';
import { remoteToSource } from '../../../base/ip-range.js';

/** Number of waiting clients per address in the first queue. Further ones go to the second. */
const fewPerSource = 4;

/**
 * Clients that wait for admission. It alternates between two adaptive LIFO queues, so that one address with very many
 * clients cannot starve the others.
 */
export class ClientQueue<Client extends { readonly remote: string }> {
  readonly #ofFew = new OverloadQueue<Client>();
  readonly #ofMany = new OverloadQueue<Client>();
  readonly #countBySource = new Map<string, number>();
  #isTurnOfFew = false;

  get size(): number {
    return this.#ofFew.size + this.#ofMany.size;
  }

  get oldest(): OverloadQueue<Client>['oldest'] {
    const [few, many] = [this.#ofFew.oldest, this.#ofMany.oldest];
    return (few?.sinceMs ?? Infinity) < (many?.sinceMs ?? Infinity) ? few : many;
  }

  add(client: Client, nowMs: number): void {
    (this.#count(client, 1) > fewPerSource ? this.#ofMany : this.#ofFew).add(client, nowMs);
  }

  /** Removes a client, and returns whether it was in the queue. */
  delete(client: Client): boolean {
    const wasThere = this.#ofFew.delete(client) || this.#ofMany.delete(client);
    if (wasThere) this.#count(client, -1);
    return wasThere;
  }

  take(nowMs: number): Client | undefined {
    this.#isTurnOfFew = this.#ofMany.size === 0 || (this.#ofFew.size > 0 && !this.#isTurnOfFew);
    const client = (this.#isTurnOfFew ? this.#ofFew : this.#ofMany).take(nowMs);
    if (client !== undefined) this.#count(client, -1);
    return client;
  }

  #count({ remote }: Client, change: 1 | -1): number {
    const source = remoteToSource(remote);
    const count = (this.#countBySource.get(source) ?? 0) + change;
    if (count === 0) this.#countBySource.delete(source);
    else this.#countBySource.set(source, count);
    return count;
  }
}
