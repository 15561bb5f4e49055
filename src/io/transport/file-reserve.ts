import { readFileSync } from 'node:fs';
import type { Server, Socket } from 'node:net';

/**
 * Who uses a port. `clients`: the ports of the broker and of devices. `operators`: the cluster port and the console,
 * which must still work when clients have used up their share of file descriptors.
 */
export type PortUsers = 'clients' | 'operators';

/**
 * Closes new connections that would use the last file descriptors of the process. Without spare descriptors, no log can
 * start a new file, and Node.js never retries a module that it failed to load. Call it after all `connection` listeners
 * have been added to the server. `onRefused` is called for each closed connection, with the open file limit.
 */
export function keepFileReserve(server: Server, users: PortUsers, onRefused: (filesMax: number) => void): void {
  let filesMax = readFilesMax() ?? Infinity;
  if (filesMax === Infinity) return;
  const listeners = server.listeners('connection');
  // The system assigns the lowest free descriptor, so its number shows how many are in use.
  const leavesReserve = ({
    _handle: handle,
  }: Socket & { readonly _handle?: { readonly fd?: number } | null }): boolean =>
    (handle?.fd ?? -1) < filesMax - reserveOf(filesMax, users);
  server.removeAllListeners('connection').on('connection', (socket) => {
    // An operator can raise the limit of a running process.
    if (!leavesReserve(socket)) filesMax = readFilesMax() ?? filesMax;
    if (leavesReserve(socket)) for (const listener of listeners) Reflect.apply(listener, server, [socket]);
    else {
      socket.destroy();
      onRefused(filesMax);
    }
  });
}

/**
 * Number of descriptors that must stay free. It is smaller for operators, so they can still connect after clients are
 * refused.
 */
function reserveOf(filesMax: number, users: PortUsers): number {
  const files = Math.min(1024, filesMax / 4);
  return users === 'clients' ? files : files * 0.75;
}

/** Returns the open file limit of this process, or `undefined` if it is unknown. */
export function readFilesMax(): number | undefined {
  try {
    const [, digits] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1')) ?? [];
    return digits === undefined ? undefined : Number(digits);
  } catch {
    // Only Linux has this file, and reading it needs a free descriptor too.
    return undefined;
  }
}
