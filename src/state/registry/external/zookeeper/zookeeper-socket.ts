import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { ByteReader } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import type { ServerList } from '../server-list.ts';
import { awaitStore, resultUnknown, unavailable } from '../store-calls.ts';
import { type Field, PacketSplitter, readInt, writePacket } from './zookeeper-wire.ts';
import type { ConnectTls } from '../../../../io/tls/tls-options.ts';

/** The request id (xid) of a watch notification. */
const notificationXid = -1;

/**
 * One TCP or TLS connection of a `ZookeeperClient` to the current server. ZooKeeper responds in request order, so
 * responses are matched to requests by a queue. `onWatch` is called when the server reports a change to watched data.
 */
export class ZookeeperSocket {
  readonly #clock: Clock;
  readonly #socket: Socket;
  readonly #waiting: { resolve(packet: ByteReader): void; reject(error: unknown): void }[] = [];

  constructor(clock: Clock, servers: ServerList, tls: ConnectTls | undefined, onWatch: () => void) {
    const server = servers.current;
    const splitter = new PacketSplitter();
    const socket = (tls === undefined ? connect(server) : connectTls({ ...server, ...tls })).setNoDelay();
    let cause: unknown = 'the server closed the connection';
    socket.on('error', (error) => (cause = error));
    socket.on('close', () => {
      for (const call of this.#waiting.splice(0)) {
        call.reject(resultUnknown(`ZooKeeper at ${servers.markFailed(server)}`, cause));
      }
    });
    socket.on('data', (bytes: Buffer) => {
      try {
        for (const packet of splitter.add(bytes)) {
          if (readInt(packet) === notificationXid) onWatch();
          else this.#waiting.shift()?.resolve(packet);
        }
      } catch (error) {
        cause = error;
        socket.destroy();
      }
    });
    this.#clock = clock;
    this.#socket = socket;
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  /** Sends a request, and resolves with the response after its first integer. A timeout closes the connection. */
  async request(fields: readonly Field[], timeoutMs: number): Promise<ByteReader> {
    if (!this.isOpen) throw unavailable('ZooKeeper', 'the connection is closed');
    const response = new Promise<ByteReader>((resolve, reject) => void this.#waiting.push({ resolve, reject }));
    this.#socket.write(writePacket(fields));
    awaitStore(this.#clock, timeoutMs, response).catch((error: Error) => this.#socket.destroy(error));
    return response;
  }

  close(): void {
    this.#socket.destroy();
  }
}
