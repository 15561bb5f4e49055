import { once } from 'node:events';
import { createServer, type ListenOptions, type Server } from 'node:net';
import type { Address } from '../../core/address.js';
import { readField } from '../../core/errors.js';

/** With turns of 30 ms, these accept a thousand connections a second. */
const socketCount = 32;
/** A port that has had fewer connections serves no fleet. */
const fleetConnections = 200;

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
    const options = {
      host: local.host,
      port: local.port,
      ...(await checkPort(local)),
      backlog,
      exclusive: true,
      reusePort: true,
    };
    let count = 0;
    this.#server.listen(options).on('connection', () => {
      count += 1;
      if (count === fleetConnections && this.#server.listening) this.#addSockets(options);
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

/** With `reusePort` alone, a second node on the same port would silently take half of the clients. Resolves with the numeric address. */
async function checkPort({ host, port }: Address): Promise<Address | undefined> {
  const probe = createServer().listen({ host, port, exclusive: true });
  await once(probe, 'listening');
  const bound = probe.address();
  probe.close();
  return bound === null || typeof bound === 'string' ? undefined : { host: bound.address, port: bound.port };
}
