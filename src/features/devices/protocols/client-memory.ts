import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import type { DeviceClient } from '../api/device.ts';

const entriesMax = 200_000;

/**
 * A bounded map for each client connection, in which a device protocol remembers something about the client's devices
 * between messages, such as the product of a child. It is garbage-collected together with the connection.
 */
export class ClientMemory<T> {
  readonly #clients = new WeakMap<DeviceClient, BoundedMap<string, T>>();

  find(client: DeviceClient | undefined, key: string): T | undefined {
    return client && this.#clients.get(client)?.get(key);
  }

  /** Stores a value. Beyond the number of devices that the client can carry, the oldest entry is evicted. */
  set(client: DeviceClient, key: string, value: T): void {
    const entries =
      this.#clients.get(client) ?? new BoundedMap<string, T>(Math.min(client.devicesMax ?? 10_000, entriesMax));
    this.#clients.set(client, entries);
    entries.set(key, value);
  }
}
