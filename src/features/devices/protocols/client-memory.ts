import { BoundedMap } from '../../../base/collections/bounded-map.js';
import type { DeviceClient } from '../api/device.js';

const entriesMax = 200_000;

/** Per-connection state of a protocol about devices. It is released together with the connection. */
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
