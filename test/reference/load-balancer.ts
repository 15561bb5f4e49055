import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';

/**
 * A TCP load balancer that passes TLS through. It sends all connections to one host, and fails over to the next when that one refuses.
 * In a rolling restart, its clients are therefore always on the node that stops next.
 */
export class LoadBalancer {
  readonly #hosts: string[];
  readonly #port: number;
  readonly #clients = new Set<Socket>();
  readonly #server = createServer({ noDelay: true }, (client) => this.#forward(client));

  constructor(hosts: readonly string[], port: number) {
    this.#hosts = [...hosts];
    this.#port = port;
  }

  async start(host: string): Promise<void> {
    await once(this.#server.listen(this.#port, host), 'listening');
  }

  stop(): void {
    this.#server.close();
    for (const client of this.#clients) client.destroy();
  }

  #forward(client: Socket): void {
    const [host] = this.#hosts;
    const server = connect({ host, port: this.#port, noDelay: true });
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'ECONNREFUSED' && this.#hosts[0] === host) this.#hosts.push(...this.#hosts.splice(0, 1));
    });
    this.#clients.add(client);
    // After an error the client's connection is closed, so it has to try again.
    pipeline(client, server, client, () => this.#clients.delete(client));
  }
}
