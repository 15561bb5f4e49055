/**
 * Sends and receives the messages of the long-lived channels between an edge (a remote node or cluster) and its hub.
 * These helpers replace an async generator and `for await`, both of which would keep the last, possibly large message
 * in memory while the channel is idle.
 */
import { CreditedQueue } from '../../cluster/rpc/credited-queue.ts';
import type { PushQueue } from '../../base/collections/push-queue.ts';

/** The sending side of a link. */
export interface Outbox<Message extends {}> {
  readonly queue: PushQueue<Message>;
  /** Called once, when the reader has stopped or has reached the end. */
  readonly close: () => void;
}

/**
 * Works like a generator that calls `open` on the first `next`, and yields the items of the queue. A real generator
 * would retain its last item while it is suspended. One message can take an eighth of the heap, and a channel can be
 * idle for days.
 */
export function iterateOutbox<Message extends {}>(
  open: () => Outbox<Message>,
): AsyncIterableIterator<Message, undefined> {
  const end = { done: true, value: undefined } as const;
  let outbox: Outbox<Message> | undefined;
  let isClosed = false;
  const close = (): typeof end => {
    if (isClosed) return end;
    isClosed = true;
    outbox?.queue.end();
    outbox?.close();
    return end;
  };
  return {
    [Symbol.asyncIterator]() {
      return this;
    },
    async next() {
      if (isClosed) return end;
      try {
        const next = await (outbox ??= open()).queue.next();
        return next.done === true ? close() : next;
      } catch (error) {
        close();
        throw error;
      }
    },
    return: async () => close(),
  };
}

/**
 * Works like `for await`, but does not retain the last item while it waits.
 *
 * On a hub, the messages arrive in a `CreditedQueue`, and `receive` is called synchronously while the socket is read.
 * The hub measures how long each read takes, and slows down an edge that takes too much time. Work in a promise
 * callback would run after that measurement, so an edge with expensive events would never be slowed down.
 */
export async function receiveMessages<Message>(
  messages: AsyncIterable<Message>,
  receive: (message: Message) => void,
): Promise<void> {
  if (messages instanceof CreditedQueue) messages.consumeSync = receive;
  const iterator = messages[Symbol.asyncIterator]();
  const receiveNext = async (): Promise<boolean> => {
    const next = await iterator.next();
    if (next.done === true) return false;
    try {
      receive(next.value);
    } catch (error) {
      await iterator.return?.();
      throw error;
    }
    return true;
  };
  while (await receiveNext());
}
