import type { Connection } from '../../../io/transport/connections.js';

const sharedBytes = 65_536;
let shared = new ArrayBuffer(sharedBytes);
/** The bytes before this offset belong to connections that could not send them at once. */
let used = 0;

/** Copies packets into one write. The system usually takes it at once, so all connections use the same memory. */
export function writeJoined(connection: Connection, packets: readonly Uint8Array[], length: number): void {
  const [first] = packets;
  const isLarge = length > sharedBytes / 4;
  if (isLarge && first?.length === length) return connection.write(first);
  // A client that does not read must not keep many shared blocks in memory.
  const isShared = !isLarge && connection.bufferedBytes < 1;
  if (isShared && used + length > sharedBytes) {
    shared = new ArrayBuffer(sharedBytes);
    used = 0;
  }
  const joined = isShared ? Buffer.from(shared, used, length) : Buffer.allocUnsafeSlow(length);
  let at = 0;
  for (const packet of packets) {
    joined.set(packet, at);
    at += packet.length;
  }
  connection.write(joined);
  if (isShared && connection.bufferedBytes > 0) used += length;
}
