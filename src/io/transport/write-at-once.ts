import { writeSync } from 'node:fs';
import type { Duplex } from 'node:stream';

/**
 * Gives bytes to the system without the stream of the socket, which costs a request object and a callback for each write. Returns how many bytes were
 * taken; the caller MUST write the rest to the stream at once. Only for sockets without TLS. Windows has no descriptor, so nothing is taken there.
 */
export function writeAtOnce(
  socket: Duplex & { readonly _handle?: { readonly fd?: number } | null },
  bytes: Uint8Array,
): number {
  const { _handle: handle } = socket;
  const descriptor = handle?.fd ?? -1;
  if (descriptor < 0 || socket.writableLength > 0) return 0;
  try {
    // The tests of a program may have replaced `node:fs` by functions that return nothing.
    return writeSync(descriptor, bytes) || 0;
  } catch {
    // The stream retries. It waits if the system is full, and reports the end if the connection is broken.
    return 0;
  }
}
