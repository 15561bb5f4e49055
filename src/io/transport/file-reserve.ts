import { readFileSync } from 'node:fs';
import type { Server, Socket } from 'node:net';

/** `clients`: the ports of the broker and of devices. `operators`: the cluster port and the console, which must work when clients have taken their share. */
export type PortUsers = 'clients' | 'operators';

/**
 * Closes new connections that would take the last open files of the process. Without those, no log can begin its next file, and Node.js
 * never again tries a module that it could not load. Call it when the server has all its listeners for connections.
 */
export function keepFileReserve(server: Server, users: PortUsers, refused: (filesMax: number) => void): void {
  let filesMax = readFilesMax() ?? Infinity;
  if (filesMax === Infinity) return;
  const listeners = server.listeners('connection');
  // The system gives out the lowest free number, so nothing needs counting.
  const fits = ({ _handle: handle }: Socket & { readonly _handle?: { readonly fd?: number } | null }): boolean =>
    (handle?.fd ?? -1) < filesMax - reserveOf(filesMax, users);
  server.removeAllListeners('connection').on('connection', (socket) => {
    // An operator can raise the limit of a running process.
    if (!fits(socket)) filesMax = readFilesMax() ?? filesMax;
    if (fits(socket)) for (const listener of listeners) Reflect.apply(listener, server, [socket]);
    else {
      socket.destroy();
      refused(filesMax);
    }
  });
}

function reserveOf(filesMax: number, users: PortUsers): number {
  const files = Math.min(1024, filesMax / 4);
  return users === 'clients' ? files : files * 0.75;
}

/** The limit of open files of this process; `undefined` if the system does not say. */
export function readFilesMax(): number | undefined {
  try {
    const [, digits] = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1')) ?? [];
    return digits === undefined ? undefined : Number(digits);
  } catch {
    // Only Linux has this file, and reading it takes an open file too.
    return undefined;
  }
}
