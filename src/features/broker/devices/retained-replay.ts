import type { Message } from '../../../io/mqtt/machine/message.ts';
import type { RetainedWish } from '../../devices/api/device.ts';

/** Reads the retained messages of a filter, in pages. */
export type ReadRetained = (filter: string) => AsyncIterable<Iterable<Message>>;

/** One read of retained messages, and the clients that wait for it. */
interface SharedRead {
  /**
   * The client ids whose messages are collected. For a query with `parent`, the empty string collects the messages of
   * all publishers.
   */
  readonly publishers: Set<string>;
  readonly found: Promise<ReadonlyMap<string, readonly Message[]>>;
}

/**
 * Reads retained messages again for a device protocol that has lost its state with a connection or a node, such as the
 * discovery announcements of Home Assistant devices. A query (`RetainedWish`) lists topic filters, and a client gets
 * only the matching messages that it has published itself. A query with `parent` instead finds out which devices behind
 * that parent device are online, so it gets the messages of all publishers.
 *
 * Only one read runs at a time, because all clients connect concurrently after a restart.
 */
export class RetainedReplay {
  /** The reads that have not started, which more clients can still join. */
  readonly #pendingReads = new Map<RetainedWish, SharedRead>();
  #lastRead: Promise<unknown> = Promise.resolve();

  /**
   * Returns the retained messages for a client. Clients with the same query share a read. Rejects with `unavailable` if
   * a part of the broker does not respond.
   */
  async find(query: RetainedWish, clientId: string, read: ReadRetained): Promise<readonly Message[]> {
    const sharedRead = this.#pendingReads.get(query) ?? this.#schedule(query, read);
    const publisher = query.parent === undefined ? clientId : '';
    sharedRead.publishers.add(publisher);
    return (await sharedRead.found).get(publisher) ?? [];
  }

  #schedule(query: RetainedWish, read: ReadRetained): SharedRead {
    const publishers = new Set<string>();
    const found = this.#lastRead.then(() => {
      this.#pendingReads.delete(query);
      return readByPublisher(query, publishers, read);
    });
    // A failure reaches the waiting clients through `found`, and must not stop the next read.
    this.#lastRead = Promise.allSettled([found]).then(() => undefined);
    this.#pendingReads.set(query, { publishers, found });
    return { publishers, found };
  }
}

async function readByPublisher(
  { topics, parent }: RetainedWish,
  publishers: ReadonlySet<string>,
  read: ReadRetained,
): Promise<ReadonlyMap<string, readonly Message[]>> {
  const found = new Map(Array.from(publishers, (publisher): [string, Message[]] => [publisher, []]));
  for (const entry of topics) {
    for await (const page of read(entry.filter)) {
      for (const message of page) {
        // A retained message may come from a client that had no right to speak for the device: the broker retains it
        // even if the device gateway refuses it. Replaying it as a message of this client would bypass that check, so
        // each client gets only what it has published itself.
        const collected = found.get(parent === undefined ? message.publisher : '');
        if (collected !== undefined && entry.match(message.topic) !== undefined) collected.push(message);
      }
    }
  }
  return found;
}
