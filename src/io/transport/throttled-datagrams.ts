import type { DatagramHandler } from './datagrams.js';
import type { ReadTimeSlice } from './read-time-slice.js';

/** Bytes that wait in one port. Each datagram also counts for the objects that hold it. */
const waitingBytesMax = 4 * 1024 * 1024;
const overheadBytes = 400;

/**
 * Hands datagrams on within a time slice of the turn, in their order. Node reads dozens at once, and a socket for datagrams cannot be paused.
 * So the rest waits here, and `onDropped` gets the sender of each one for which there is no capacity.
 */
export function throttleDatagrams(
  reading: ReadTimeSlice,
  handle: DatagramHandler,
  onDropped: (from: string) => void,
): DatagramHandler {
  let waitingBytes = 0;
  return (from, bytes) => {
    if (waitingBytes === 0 && reading.mayRead()) {
      handle(from, bytes);
      return void reading.mayReadMore();
    }
    const cost = bytes.length + overheadBytes;
    if (waitingBytes + cost > waitingBytesMax) return onDropped(from);
    const kept = bytes.slice();
    waitingBytes += cost;
    return reading.readLater(() => {
      waitingBytes -= cost;
      handle(from, kept);
    });
  };
}
