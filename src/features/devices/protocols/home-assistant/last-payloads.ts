import type { DeviceClient } from '../../api/device.ts';

/** A cached message that an entity can decode later. */
export interface LastPayload {
  readonly text: string;
  /** The id of its connection, from `connectionIdOf`. */
  readonly connection: number;
  /** The time of arrival. `undefined` for a retained message, whose age is unknown. */
  readonly arrivedMs: number | undefined;
}

const bytesMax = 32 * 1024 * 1024;

/**
 * Caches the last payload of each topic, because a Home Assistant device can publish a state before the discovery
 * message that says how to decode it. Each client has its own entries. Otherwise a client could announce the topic of
 * another one, and get its cached value.
 *
 * Memory is bounded by two maps. New payloads go into `#young`. When that is full, it replaces `#old`, whose payloads
 * are lost.
 */
export class LastPayloads {
  readonly #clientIds = new WeakMap<DeviceClient, number>();
  #lastClientId = 0;
  #young = new Map<string, LastPayload>();
  #old = new Map<string, LastPayload>();
  #youngBytes = 0;

  find(client: DeviceClient, topic: string): LastPayload | undefined {
    const key = this.#keyOf(client, topic);
    return this.#young.get(key) ?? this.#old.get(key);
  }

  /** Stores the payload of a topic. `undefined` removes it. */
  set(client: DeviceClient, topic: string, payload: LastPayload | undefined): void {
    const key = this.#keyOf(client, topic);
    this.#youngBytes += sizeOf(key, payload) - sizeOf(key, this.#young.get(key));
    this.#old.delete(key);
    if (payload === undefined) this.#young.delete(key);
    else this.#young.set(key, payload);
    if (this.#youngBytes > bytesMax / 2) [this.#old, this.#young, this.#youngBytes] = [this.#young, new Map(), 0];
  }

  /** Returns a numeric id for a client. Unlike a reference, the id does not keep the client in memory. */
  connectionIdOf(client: DeviceClient): number {
    const number = this.#clientIds.get(client) ?? (this.#lastClientId += 1);
    this.#clientIds.set(client, number);
    return number;
  }

  #keyOf(client: DeviceClient, topic: string): string {
    return `${this.connectionIdOf(client)} ${topic}`;
  }
}

/** Estimates the memory of an entry, including about 150 bytes of overhead. */
function sizeOf(key: string, payload: LastPayload | undefined): number {
  return payload === undefined ? 0 : 150 + key.length + payload.text.length;
}
