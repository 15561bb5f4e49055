import { OverloadQueue } from '../../../base/collections/overload-queue.ts';
import { remoteToSource } from '../../../base/ip-range.ts';

/** Number of waiting clients per address that go to `#light`. Further ones from that address go to `#heavy`. */
const lightClientsPerSourceMax = 4;

/**
 * MQTT clients that wait for their login or TLS handshake. It alternates between two queues, so that one address with
 * very many clients cannot starve the others. Each queue is an adaptive LIFO: it serves the oldest client first, but
 * under overload the newest, which has not timed out yet.
 */
export class ClientQueue<Client extends { readonly remote: string }> {
  readonly #light = new OverloadQueue<Client>();
  readonly #heavy = new OverloadQueue<Client>();
  readonly #countBySource = new Map<string, number>();
  #isLightTurn = false;

  get size(): number {
    return this.#light.size + this.#heavy.size;
  }

  get oldest(): OverloadQueue<Client>['oldest'] {
    const [light, heavy] = [this.#light.oldest, this.#heavy.oldest];
    return (light?.sinceMs ?? Infinity) < (heavy?.sinceMs ?? Infinity) ? light : heavy;
  }

  add(client: Client, nowMs: number): void {
    (this.#adjustCount(client, 1) > lightClientsPerSourceMax ? this.#heavy : this.#light).add(client, nowMs);
  }

  /** Removes a client, and returns whether it was in the queue. */
  delete(client: Client): boolean {
    const wasQueued = this.#light.delete(client) || this.#heavy.delete(client);
    if (wasQueued) this.#adjustCount(client, -1);
    return wasQueued;
  }

  take(nowMs: number): Client | undefined {
    this.#isLightTurn = this.#heavy.size === 0 || (this.#light.size > 0 && !this.#isLightTurn);
    const client = (this.#isLightTurn ? this.#light : this.#heavy).take(nowMs);
    if (client !== undefined) this.#adjustCount(client, -1);
    return client;
  }

  #adjustCount({ remote }: Client, change: 1 | -1): number {
    const source = remoteToSource(remote);
    const count = (this.#countBySource.get(source) ?? 0) + change;
    if (count === 0) this.#countBySource.delete(source);
    else this.#countBySource.set(source, count);
    return count;
  }
}
