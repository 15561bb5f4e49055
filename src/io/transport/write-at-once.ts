import { writeSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { findSystemCode } from './transport-errors.js';

/**
 * Gives bytes to the system without the stream of the socket, which costs a request object and a callback for each write. Returns how many bytes were
 * taken; the caller writes the rest to the stream. Only for sockets without TLS. Windows has no descriptor, so nothing is taken there.
 * Neither is it if the tests of a program have replaced `node:fs`: their function returns nothing, or does not know the descriptor.
 */
export function writeAtOnce(
  socket: Duplex & { readonly _handle?: { readonly fd?: number } | null },
  bytes: Uint8Array,
): number {
  const { _handle: handle } = socket;
  const descriptor = handle?.fd ?? -1;
  if (descriptor < 0 || socket.writableLength > 0) return 0;
  try {
    return writeSync(descriptor, bytes) || 0;
  } catch (error) {
    const code = findSystemCode(error);
    if (code !== 'EAGAIN' && code !== 'EBADF') socket.destroy(error instanceof Error ? error : undefined);
    return 0;
  }
}
