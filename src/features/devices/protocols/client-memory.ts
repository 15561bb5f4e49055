import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { DeviceClient } from '../api/device.js';

const entriesMax = 200_000;

/** What a protocol remembers about the devices of each connection. It ends with the connection. */
export class ClientMemory<T> {
  readonly #clients = new WeakMap<DeviceClient, BoundedMap<string, T>>();

  find(client: DeviceClient | undefined, key: string): T | undefined {
    return client && this.#clients.get(client)?.get(key);
  }

  /** Above the number of devices that the client can carry, the oldest entry goes. */
  set(client: DeviceClient, key: string, value: T): void {
    const entries =
      this.#clients.get(client) ?? new BoundedMap<string, T>(Math.min(client.devicesMax ?? 10_000, entriesMax));
    this.#clients.set(client, entries);
    entries.set(key, value);
  }
}
