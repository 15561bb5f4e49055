import { once } from 'node:events';
import { createServer, type ListenOptions, type Server } from 'node:net';
import type { Address } from '../../base/address.js';
import { readField } from '../../base/errors.js';

/** With turns of 30 ms, these accept a thousand connections a second. */
const socketCount = 32;
/** The others open early, because what has queued up at the first socket stays there. */
const fleetConnections = 20;

/** Says whether the system can spread the connections of a port over several sockets. Node.js has `reusePort` since 22.12 and 23.1. */
export function canReusePort(): boolean {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
  return process.platform === 'linux' && (major > 23 || (major === 23 && minor >= 1) || (major === 22 && minor >= 12));
}

/**
 * Node.js accepts one connection from each listening socket in a turn of its event loop, so a busy node accepts about 50 a second. The others wait in
 * the system's FIFO queue, where admission control cannot see them, until their clients have given up. So a port that serves a fleet gets more
 * sockets, which pass their connections and errors to its server.
 */
export class PortSockets {
  readonly #server: Server;
  readonly #others: Server[] = [];

  constructor(server: Server) {
    this.#server = server;
  }

  /** Makes the server listen. Rejects if the port is in use. */
  async listen(local: Address, backlog: number): Promise<void> {
    // Some sandboxes refuse the option.
    const [reused] = await Promise.allSettled([tryPort({ host: local.host, port: 0, reusePort: true })]);
    // With `reusePort` alone, a second node on the same port would silently take half of the clients.
    const address = await tryPort({ host: local.host, port: local.port });
    const options = { ...address, backlog, exclusive: true, reusePort: reused.status === 'fulfilled' };
    let count = 0;
    this.#server.listen(options).on('connection', () => {
      count += 1;
      if (count === fleetConnections && options.reusePort && this.#server.listening) this.#addSockets(options);
    });
  }

  close(): void {
    for (const other of this.#others.splice(0)) other.close();
  }

  #addSockets(options: ListenOptions): void {
    const server = this.#server;
    const pauseOnConnect = readField(server, 'pauseOnConnect') === true;
    while (this.#others.length < socketCount - 1) {
      const other = createServer({ pauseOnConnect, noDelay: true }, (socket) => server.emit('connection', socket));
      this.#others.push(other.on('error', (error) => server.emit('error', error)).listen(options));
    }
  }
}

/** Listens for a moment. Resolves with the numeric address, for which a later `listen` needs no lookup. */
async function tryPort(options: Address & { readonly reusePort?: boolean }): Promise<Address> {
  const probe = createServer().listen({ ...options, exclusive: true });
  await once(probe, 'listening');
  const bound = probe.address();
  probe.close();
  return bound === null || typeof bound === 'string' ? options : { host: bound.address, port: bound.port };
}
