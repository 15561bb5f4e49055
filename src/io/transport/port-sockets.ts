import { once } from 'node:events';
import { createServer, type ListenOptions, type Server } from 'node:net';
import type { Address } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';

/**
 * Number of listening sockets per port. With event loop turns of 30 ms, they accept a thousand connections per second.
 */
const socketCount = 32;
/**
 * Number of connections after which the additional sockets are opened. It is low, because connections that have queued
 * up at the first socket stay there.
 */
const connectionsBeforeMoreSockets = 20;

/** Whether the system can distribute the connections of a port over several sockets. */
export const canReusePort: boolean = process.platform === 'linux';

/**
 * Listens on one port with several sockets, which forward their connections and errors to one server.
 *
 * Node.js accepts one connection per listening socket per event loop turn, so a busy node accepts only about 50 per
 * second. The rest wait in the kernel's FIFO backlog, where admission control cannot see them, until their clients time
 * out. A port that serves a fleet therefore needs more sockets.
 */
export class PortSockets {
  readonly #server: Server;
  readonly #additionalServers: Server[] = [];

  constructor(server: Server) {
    this.#server = server;
  }

  /** Makes the server listen. Rejects if the port is in use. */
  async listen(local: Address, backlog: number): Promise<void> {
    // Probe for `reusePort`, because some sandboxes reject it.
    const [reusePortProbe] = await Promise.allSettled([tryPort({ host: local.host, port: 0, reusePort: true })]);
    // Check that the port is free. With `reusePort` alone, a second node on the same port would silently take half of
    // the clients.
    const address = await tryPort({ host: local.host, port: local.port });
    const options = { ...address, backlog, exclusive: true, reusePort: reusePortProbe.status === 'fulfilled' };
    let count = 0;
    this.#server.listen(options).on('connection', () => {
      count += 1;
      if (count === connectionsBeforeMoreSockets && options.reusePort && this.#server.listening) {
        this.#addSockets(options);
      }
    });
  }

  close(): void {
    for (const other of this.#additionalServers.splice(0)) other.close();
  }

  #addSockets(options: ListenOptions): void {
    const server = this.#server;
    const pauseOnConnect = readField(server, 'pauseOnConnect') === true;
    while (this.#additionalServers.length < socketCount - 1) {
      const other = createServer({ pauseOnConnect, noDelay: true }, (socket) => server.emit('connection', socket));
      this.#additionalServers.push(other.on('error', (error) => server.emit('error', error)).listen(options));
    }
  }
}

/** Binds the address briefly. Resolves with the numeric address, so that a later `listen` needs no DNS lookup. */
async function tryPort(options: Address & { readonly reusePort?: boolean }): Promise<Address> {
  const probe = createServer().listen({ ...options, exclusive: true });
  await once(probe, 'listening');
  const bound = probe.address();
  probe.close();
  return bound === null || typeof bound === 'string' ? options : { host: bound.address, port: bound.port };
}
