import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP proxy on loopback that can hold all bytes back, like a network that drops packets. */
export class CutProxy {
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true });
  #isCut = false;

  /** Resolves with the port of the proxy. */
  async listen(target: number): Promise<number> {
    this.#server.on('connection', (client) => {
      const server = connect({ host: '127.0.0.1', port: target, noDelay: true });
      this.#forward(client, server);
      this.#forward(server, client);
    });
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return (this.#server.address() as AddressInfo).port;
  }

  cut(): void {
    this.#isCut = true;
    for (const socket of this.#sockets) socket.pause();
  }

  /** The bytes that were held back arrive now. */
  heal(): void {
    this.#isCut = false;
    for (const socket of this.#sockets) socket.resume();
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on('data', (bytes) => to.write(bytes));
    from.on('error', () => to.destroy());
    from.on('close', () => {
      this.#sockets.delete(from);
      to.end();
    });
    if (this.#isCut) from.pause();
  }
}
