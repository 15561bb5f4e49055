import { writeSync } from 'node:fs';
import type { Duplex } from 'node:stream';

/**
 * Writes directly to the socket's file descriptor, bypassing the stream, which costs a request object and a callback
 * per write. Returns the number of bytes written; the caller MUST immediately write the rest to the stream. Only for
 * sockets without TLS. Windows has no descriptor, so nothing is written there.
 */
export function writeDirectly(
  socket: Duplex & { readonly _handle?: { readonly fd?: number } | null },
  bytes: Uint8Array,
): number {
  const { _handle: handle } = socket;
  const descriptor = handle?.fd ?? -1;
  if (descriptor < 0 || socket.writableLength > 0) return 0;
  try {
    // An application's tests may have mocked `node:fs` with functions that return undefined.
    return writeSync(descriptor, bytes) || 0;
  } catch {
    // The caller retries through the stream, which waits if the kernel buffer is full, and reports the close if the
    // connection is broken.
    return 0;
  }
}
