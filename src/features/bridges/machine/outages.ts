interface Outage<Item> {
  /** The first failure reason, which is the key of the outage in `#byName`. */
  readonly name: string;
  /** The waiting messages, least recently tried first. */
  readonly items: Set<Item>;
  reason: string;
  probeAtMs: number;
}

const probeMs = 2000;

/**
 * Tracks the outgoing messages of a bridge that wait because a part of the server is down, such as one broker of a
 * cluster (failure kind `wait`). `SendWindow` adds the first message of each affected key. Messages with the same
 * failure reason form a group, called an outage.
 *
 * Only one message per group is retried at a time, as a probe. Retrying all would use up the rate limit and the link,
 * and starve the keys of the healthy parts.
 */
export class Outages<Item> {
  readonly #byName = new Map<string, Outage<Item>>();
  readonly #byItem = new Map<Item, Outage<Item>>();

  /** The latest failure reason of the oldest outage. */
  get trouble(): string | undefined {
    return this.#byName.values().next().value?.reason;
  }

  /** All waiting messages, including those that are being retried. */
  get items(): Iterable<Item> {
    return this.#byItem.keys();
  }

  /** The time at which `takeProbes` next returns a message. */
  get nextMs(): number {
    let nextMs = Infinity;
    for (const { probeAtMs } of this.#byName.values()) nextMs = Math.min(nextMs, probeAtMs);
    return nextMs;
  }

  /**
   * Adds a message, and returns the time of its group's next probe. A message stays in its first group, because the
   * server's error may differ on each attempt.
   */
  add(nowMs: number, item: Item, reason: string): number {
    const existing = this.#byItem.get(item) ?? this.#byName.get(reason);
    const outage = existing ?? { name: reason, items: new Set<Item>(), reason, probeAtMs: nowMs + probeMs };
    outage.reason = reason;
    outage.items.add(item);
    this.#byName.set(outage.name, outage);
    this.#byItem.set(item, outage);
    return outage.probeAtMs;
  }

  /**
   * Returns the messages to retry now. The messages of a group rotate, so that one bad message cannot block the group.
   */
  takeProbes(nowMs: number): Item[] {
    const probes: Item[] = [];
    for (const outage of this.#byName.values()) {
      const [item] = outage.items;
      if (item === undefined || outage.probeAtMs > nowMs) continue;
      outage.probeAtMs = nowMs + probeMs;
      outage.items.delete(item);
      outage.items.add(item);
      probes.push(item);
    }
    return probes;
  }

  /**
   * Records that a message is finished. If it was waiting, its outage may be over: the group is removed, and its
   * messages are returned.
   */
  finish(item: Item): ReadonlySet<Item> | undefined {
    const outage = this.#byItem.size === 0 ? undefined : this.#byItem.get(item);
    if (outage === undefined) return undefined;
    this.#byName.delete(outage.name);
    for (const member of outage.items) this.#byItem.delete(member);
    return outage.items;
  }
}
