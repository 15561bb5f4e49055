import type { Connection } from '../../../io/transport/connections.ts';

const sharedBufferBytes = 65_536;
let sharedBuffer = new ArrayBuffer(sharedBufferBytes);
/**
 * Start of the free part of `sharedBuffer`. The bytes before it belong to writes that could not be sent immediately.
 */
let freeOffset = 0;
/** Largest typed array that V8 keeps on its heap. It must move such an array off the heap before the OS can read it. */
const inHeapBytesMax = 64;
/** Cached views for short writes that start at `freeOffset`, by length. Creating a view costs more than filling it. */
let views: (Buffer | undefined)[] = [];

/**
 * Writes the MQTT packets that have collected for a connection in one system call. `length` is their total size. The OS
 * usually accepts a write immediately, so all connections join their packets in the same buffer, `sharedBuffer`, which
 * saves an allocation per write.
 */
export function writeJoined(connection: Connection, packets: readonly Uint8Array[], length: number): void {
  const [first] = packets;
  const isLarge = length > sharedBufferBytes / 4;
  // If the connection already has unsent bytes, this write will wait too. It then gets a buffer of its own, because a
  // view of `sharedBuffer` would keep all 64 KiB alive, and a client that never reads could pin many of them.
  const usesSharedBuffer = !isLarge && connection.bufferedBytes < 1;
  // If there is only one packet, it is usually written without copying. There are two exceptions. A tiny one is cheaper
  // to copy into `sharedBuffer` (see `inHeapBytesMax`). And a small one that has to wait is copied, because it may be a
  // view that keeps a much larger buffer alive.
  if (first?.length === length && (isLarge || (usesSharedBuffer && length > inHeapBytesMax))) {
    connection.write(first);
    return;
  }
  const joined = usesSharedBuffer ? viewOfShared(length) : Buffer.allocUnsafeSlow(length);
  let at = 0;
  for (const packet of packets) {
    joined.set(packet, at);
    at += packet.length;
  }
  connection.write(joined);
  // The connection still needs these bytes, so later writes must not overwrite them.
  if (usesSharedBuffer && connection.bufferedBytes > 0) setFreeOffset(freeOffset + length);
}

function viewOfShared(length: number): Buffer {
  if (freeOffset + length > sharedBufferBytes) {
    sharedBuffer = new ArrayBuffer(sharedBufferBytes);
    setFreeOffset(0);
  }
  if (length > inHeapBytesMax) return Buffer.from(sharedBuffer, freeOffset, length);
  return (views[length] ??= Buffer.from(sharedBuffer, freeOffset, length));
}

function setFreeOffset(offset: number): void {
  freeOffset = offset;
  views = [];
}
