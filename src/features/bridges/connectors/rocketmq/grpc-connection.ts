import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from 'node:http2';
import { connect as connectTcp, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { Clock } from '../../../../base/clock.ts';
import { ClusterError, errorText, readField } from '../../../../base/errors.ts';
import type { BridgeTls } from '../../api/bridge.ts';
import { hostToString } from '../clients.ts';

/** Size of the prefix of a gRPC message: a compression flag and the length. */
const prefixBytes = 5;
const responseBytesMax = 4 * 1024 * 1024;

/**
 * Makes unary gRPC calls over one socket. `@grpc/grpc-js` is not used, because it leaves the socket to an unresponsive
 * server open.
 */
export class GrpcConnection {
  readonly #clock: Clock;
  readonly #open: () => ClientHttp2Session;
  readonly #sockets = new Set<Socket>();
  #session: ClientHttp2Session | undefined;
  #isClosed = false;

  constructor(address: { host: string; port: number }, tls: BridgeTls | undefined, clock: Clock) {
    this.#clock = clock;
    const serverName = isIP(address.host) === 0 ? { servername: address.host } : {};
    const createConnection = (): Socket => {
      const socket: Socket =
        tls === undefined
          ? connectTcp(address)
          : connectTls({ ...address, ...serverName, ...tls, ALPNProtocols: ['h2'] });
      this.#sockets.add(socket);
      return socket.once('close', () => this.#sockets.delete(socket));
    };
    const url = `${tls === undefined ? 'http' : 'https'}://${hostToString(address)}`;
    // Session errors are ignored here, because each call receives them too.
    this.#open = () => connect(url, { createConnection, maxSessionMemory: 256 }).on('error', () => undefined);
  }

  call(path: string, metadata: Readonly<Record<string, string>>, request: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw new ClusterError('cancelled', 'the connection was closed');
      // Reconnect if necessary, because servers close idle connections.
      if (this.#session === undefined || this.#session.closed || this.#session.destroyed) this.#session = this.#open();
      const stream = this.#session.request({
        ':method': 'POST',
        ':path': path,
        'content-type': 'application/grpc',
        te: 'trailers',
        ...metadata,
      });
      const fail = (text: string): void => reject(new ClusterError('unavailable', `gRPC: ${text}`));
      const chunks: Buffer[] = [];
      let size = 0;
      let status: IncomingHttpHeaders = {};
      const storeStatus = (headers: IncomingHttpHeaders): void => void (status = headers);
      stream.on('response', storeStatus).on('trailers', storeStatus);
      stream.on('data', (chunk: Buffer) => {
        size += chunk.length;
        if (size <= responseBytesMax) chunks.push(chunk);
        else stream.destroy(new ClusterError('too-large', `an answer has more than ${responseBytesMax} bytes`));
      });
      stream.on('error', (error) => fail(errorText(readField(error, 'cause') ?? error)));
      stream.on('close', () => {
        const response = Buffer.concat(chunks);
        const isComplete =
          response.length >= prefixBytes && response[0] === 0 && response.readUInt32BE(1) === size - prefixBytes;
        if (status['grpc-status'] === '0' && isComplete) resolve(new Uint8Array(response.subarray(prefixBytes)));
        else fail(String(status['grpc-message'] ?? 'no complete answer; check that this is the port for gRPC'));
      });
      const frame = Buffer.concat([Buffer.alloc(prefixBytes), request]);
      frame.writeUInt32BE(request.length, 1);
      stream.end(frame);
    });
  }

  close(): void {
    this.#isClosed = true;
    // Destroy in a later tick. A failed call can get here while Node is still iterating over the streams of a GOAWAY,
    // and destroying them then crashes the process.
    this.#clock.setTimer(this.#clock.now(), () => {
      this.#session?.destroy();
      for (const socket of this.#sockets) socket.destroy();
    });
  }
}
