import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** Changes one read of a TCP connection. `index` counts the reads of that connection in that direction. */
export type Tamper = (bytes: Buffer, from: 'dialer' | 'acceptor', index: number) => Buffer;

/** Stands for the network in front of one port of loopback. It passes TCP and UDP on, and records every byte. */
export class Wiretap implements AsyncDisposable {
  /** The port of loopback to which it passes the bytes. */
  target = 0;
  tamper: Tamper = (bytes) => bytes;
  readonly #recorded: Buffer[][] = [];
  readonly #sockets = new Set<Socket>();
  readonly #senders = new Map<number, UdpSocket>();
  readonly #server = createServer((near) => this.#pass(near));
  readonly #datagrams: UdpSocket = createSocket('udp4');

  static async open(): Promise<Wiretap> {
    const tap = new Wiretap();
    await once(tap.#server.listen(0, '127.0.0.1'), 'listening');
    tap.#datagrams.on('message', (bytes, { port }) => tap.#passDatagram(bytes, port));
    await once(tap.#datagrams.bind(tap.port, '127.0.0.1'), 'listening');
    return tap;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** All that has passed. The bytes of each direction of a connection are contiguous. */
  get bytes(): Buffer {
    return Buffer.concat(this.#recorded.flat());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    for (const socket of this.#senders.values()) socket.close();
    await this.#datagrams[Symbol.asyncDispose]();
    await this.#server[Symbol.asyncDispose]();
  }

  /** Gives each sender a socket of its own, as NAT does, so that responses find their way back. */
  #passDatagram(bytes: Buffer, senderPort: number): void {
    this.#recorded.push([bytes]);
    const socket = this.#senders.getOrInsertComputed(senderPort, () =>
      createSocket('udp4').on('message', (response) => {
        this.#recorded.push([response]);
        this.#datagrams.send(response, senderPort, '127.0.0.1');
      }),
    );
    socket.send(bytes, this.target, '127.0.0.1');
  }

  #pass(near: Socket): void {
    const far = connect(this.target, '127.0.0.1');
    this.#copy(near, far, 'dialer');
    this.#copy(far, near, 'acceptor');
  }

  #copy(from: Socket, to: Socket, side: 'dialer' | 'acceptor'): void {
    const reads: Buffer[] = [];
    this.#recorded.push(reads);
    this.#sockets.add(from.setNoDelay());
    from.on('data', (bytes: Buffer) => to.write(this.tamper(Buffer.from(bytes), side, reads.push(bytes) - 1)));
    from.on('error', () => to.destroy()).on('end', () => to.end());
  }
}
