import type { DatagramHandler } from './datagrams.ts';
import type { ReadTimeSlice } from './read-time-slice.ts';

/** Maximum size of the datagram queue of one port. Each datagram counts as its length plus `overheadBytes`. */
const queuedBytesMax = 4 * 1024 * 1024;
/** Estimated memory of the objects that hold one queued datagram. */
const overheadBytes = 400;

/**
 * Wraps a datagram handler so that a flood cannot block the node: the handler runs only within the time budget
 * (`reading`) of each event loop turn, preserving order. Node.js reads dozens of datagrams per turn and a UDP socket
 * cannot be paused, so the excess is queued here. When the queue is full, the datagram is dropped and `onDropped` is
 * called with its sender.
 */
export function throttleDatagrams(
  reading: ReadTimeSlice,
  handle: DatagramHandler,
  onDropped: (from: string) => void,
): DatagramHandler {
  let queuedBytes = 0;
  return (from, bytes) => {
    if (queuedBytes === 0 && reading.mayRead()) {
      handle(from, bytes);
      return void reading.mayReadMore();
    }
    const cost = bytes.length + overheadBytes;
    if (queuedBytes + cost > queuedBytesMax) return onDropped(from);
    const queued = bytes.slice();
    queuedBytes += cost;
    return reading.readLater(() => {
      queuedBytes -= cost;
      handle(from, queued);
    });
  };
}
