import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import type { SlotResponse } from '../machine/slot/commands.ts';
import { bridgeStateFilter } from '../../../cluster/access/system-names.ts';
import { filtersOverlap, matchesFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { RetainedSearch } from './retained-search.ts';
import { readSorted } from './sorted-lists.ts';

/** The value of `#replacedCount` and the time at the start of a read. */
interface ReadStart {
  readonly count: number;
  readonly at: number;
}

/**
 * Fetches the retained messages that match a filter, for a new subscription or for an operator. They are partitioned by
 * topic into _slots_, each owned by one broker. A filter with wildcards may match in any slot, so the reader first
 * finds the slots that have matches, and then reads a few pages at a time.
 */
export class RetainedReader {
  /** Retained messages below `$SYS`, by topic. They are local to each node. */
  readonly sysMessages: Map<string, Message> = new Map();
  readonly #cluster: BrokerCluster;
  readonly #clock: Clock;
  readonly #search: RetainedSearch;
  /**
   * For each topic whose retained message was replaced during a read, the value of `#replacedCount` at that time. Empty
   * while nobody reads.
   */
  readonly #replacedAt = new Map<string, number>();
  /** Counts replacements, as a logical clock that orders them relative to the start of a read. */
  #replacedCount = 0;
  /** For each topic that was delivered late during a read, the time until which the subscriptions got it. */
  readonly #lateUntil = new Map<string, number>();
  #readerCount = 0;

  constructor(cluster: BrokerCluster, clock: Clock) {
    this.#cluster = cluster;
    this.#clock = clock;
    this.#search = new RetainedSearch(cluster, clock);
  }

  /**
   * Called when the subscribers on this node receive a new retained message, so that an older one from a page does not
   * follow it.
   */
  onReplaced(topic: string): void {
    if (this.#readerCount === 0) return;
    if (this.#replacedAt.size >= replacedMax) this.#replacedAt.clear();
    this.#replacedCount += 1;
    this.#replacedAt.set(topic, this.#replacedCount);
  }

  /** Like `onReplaced`, for a message that reaches only the subscriptions that were made until the time `until`. */
  onReplacedLate(topic: string, until: number): void {
    if (this.#readerCount === 0) return;
    if (this.#lateUntil.size >= replacedMax) this.#lateUntil.clear();
    this.#lateUntil.set(topic, until);
  }

  /**
   * Yields the matching messages in pages. For a subscriber, it omits topics whose message was replaced during the
   * read. Throws `unavailable` if a slot does not respond. With `mayWait`, the requests to all brokers wait for a batch.
   */
  async *read(
    filter: string,
    reader: 'subscriber' | 'operator',
    mayWait = false,
  ): AsyncGenerator<Iterable<Message>, void> {
    yield* filter.startsWith('$SYS/') ? this.#readSystem(filter, reader) : this.#readSlots(filter, reader, mayWait);
  }

  async *#readSystem(filter: string, reader: 'subscriber' | 'operator'): AsyncGenerator<Iterable<Message>, void> {
    yield filterMatching([...this.sysMessages.values()], filter);
    // One part of `$SYS` is not local: the connection states that mosquitto bridges publish there are stored in slots.
    if (!filtersOverlap(filter, bridgeStateFilter)) return;
    for await (const page of this.#readSlots(bridgeStateFilter, reader)) yield filterMatching(page, filter);
  }

  async *#readSlots(
    filter: string,
    reader: 'subscriber' | 'operator',
    mayWait = false,
  ): AsyncGenerator<Iterable<Message>, void> {
    const since = reader === 'subscriber' ? { count: this.#replacedCount, at: this.#clock.now() } : undefined;
    this.#readerCount += 1;
    try {
      const batch = mayWait ? this.#cluster.batches.join() : undefined;
      if (batch !== undefined) await batch;
      const cursors = (await this.#findSlots(filter, reader)).map((slot) => ({ slot, after: '' }));
      while (cursors.length > 0) {
        const pages = cursors.splice(0, pagesMax).map(({ slot, after }) => ({
          slot,
          asked: this.#cluster.outbox.request([slot], { kind: 'read', filter, after }),
        }));
        for (const { slot, asked } of pages) {
          const page: SlotResponse = await asked;
          if (page.kind !== 'page') throw noResponseError();
          if (page.next !== undefined) cursors.push({ slot, after: page.next });
          yield this.#decodeCurrent(page.messages, since);
        }
      }
    } finally {
      this.#readerCount -= 1;
      if (this.#readerCount === 0) {
        this.#replacedAt.clear();
        this.#lateUntil.clear();
      }
    }
  }

  /** Yields the matching messages whose topics sort after `last`, in topic order. */
  async *readInOrder(filter: string, last: string): AsyncGenerator<Message, void> {
    if (filter.startsWith('$SYS/')) {
      const messages: Message[] = [];
      for await (const page of this.read(filter, 'operator')) {
        messages.push(...[...page].filter(({ topic }) => topic > last));
      }
      yield* messages.toSorted((left, right) => (left.topic < right.topic ? -1 : 1));
      return;
    }
    const pages = readSorted(this.#cluster, {
      request: { kind: 'messages', filter, after: last },
      keyOf: ({ topic }: Message) => topic,
      toPage: (page) => {
        if (page.kind !== 'page') throw noResponseError();
        return { items: [...this.#decodeCurrent(page.messages, undefined)], next: page.next };
      },
    });
    for await (const page of pages) yield* page;
  }

  /** Returns the slots to read. For a subscriber, it first waits until earlier retained messages are stored. */
  async #findSlots(filter: string, reader: 'subscriber' | 'operator'): Promise<readonly number[]> {
    if (!/[+#]/.test(filter)) {
      const slot = this.#cluster.slotOf(filter);
      if (reader === 'subscriber') await this.#cluster.retainedWrites.whenStored(slot);
      return [slot];
    }
    if (reader === 'operator') return this.#probe(this.#cluster.allSlots, filter);
    const { matching, unknown } = await this.#search.find(filter);
    return [...new Set([...matching, ...(await this.#probe(unknown, filter))])];
  }

  /** Returns those of the slots that may have a match. It waits until each of them has an owner. */
  async #probe(slots: readonly number[], filter: string): Promise<readonly number[]> {
    if (slots.length <= 1) return slots;
    const response = await this.#cluster.outbox.request(slots, { kind: 'probe', filter });
    if (response.kind !== 'slots') throw noResponseError();
    return response.slots;
  }

  /** Decodes a page, and omits messages that have expired. With `since`, it also omits those replaced after that. */
  *#decodeCurrent(page: readonly Uint8Array[], since: ReadStart | undefined): Generator<Message, void> {
    for (const bytes of page) {
      const message = this.#cluster.toMessage(bytes, 'a retained message');
      if (message?.isExpired(this.#clock.now()) !== false) continue;
      if (since === undefined || !this.#isReplaced(message.topic, since)) yield message;
    }
  }

  #isReplaced(topic: string, { count, at }: ReadStart): boolean {
    return (this.#replacedAt.get(topic) ?? 0) > count || at <= (this.#lateUntil.get(topic) ?? Number.NEGATIVE_INFINITY);
  }
}

function* filterMatching(messages: Iterable<Message>, filter: string): Generator<Message, void> {
  for (const message of messages) if (matchesFilter(filter, message.topic)) yield message;
}

/** The error for a slot that did not respond. */
export function noResponseError(): ClusterError {
  return new ClusterError(
    'unavailable',
    'a part of the MQTT broker did not respond; check the nodes with scalebus members, and try again',
  );
}

/** Maximum number of pages that are requested concurrently. */
const pagesMax = 8;
const replacedMax = 100_000;
