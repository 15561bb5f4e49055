import { isUtf8 } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { type WebSocket, WebSocketServer } from 'ws';
import { ClusterError } from '../../../../base/errors.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { DisconnectReason } from '../../api/device.ts';
import type { Accept, ComponentContext } from '../clients/component-context.ts';
import { FrameClient } from '../clients/frame-client.ts';
import { type Credentials, credentialsToAttempt } from '../clients/request-clients.ts';
import type { ConnectionService } from '../clients/socket-component.ts';
import { ConnectionStream } from './connection-stream.ts';
import { HttpFront, readCredentials, rejectConnection } from './http-front.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';
import { ReadTimeSlice } from '../../../../io/transport/read-time-slice.ts';
import { deviceReading } from '../../../../io/transport/transport-defaults.ts';
import { respondToPings, limitFrames } from '../../../../io/transport/websocket-limits.ts';

/**
 * Serves devices over WebSocket. Each WebSocket message is one frame. A device gets text messages if its last message
 * was text.
 */
export class WebSocketService implements ConnectionService {
  readonly #context: ComponentContext;
  readonly #accept: Accept;
  readonly #origins: readonly string[];
  readonly #front: HttpFront;
  readonly #readTimeSlice: ReadTimeSlice;
  readonly #upgrades = new WebSocketServer({ noServer: true, clientTracking: false, autoPong: false });
  readonly #clients = new Set<FrameClient>();

  constructor(context: ComponentContext, accept: Accept, origins: readonly string[] = []) {
    this.#context = context;
    this.#accept = accept;
    this.#origins = origins;
    this.#readTimeSlice = new ReadTimeSlice(context.clock, deviceReading.readingMsMax);
    this.#front = new HttpFront(context);
    this.#front.server.on('request', (_request, response) => {
      response.writeHead(426, { connection: 'close', upgrade: 'websocket' }).end('connect with WebSocket\n');
    });
    this.#front.server.on('upgrade', (request, stream, head) => {
      if (stream instanceof ConnectionStream) void this.#upgrade(request, stream, head);
    });
    // When the settings change, the listener may have been unpaused, so deliver the queued frames.
    context.changes.add(() => {
      for (const client of this.#clients) client.proceed();
    });
  }

  get clients(): ReadonlySet<FrameClient> {
    return this.#clients;
  }

  onConnection(connection: Connection, unauthenticated: UnauthenticatedConnection): void {
    this.#front.add(connection, unauthenticated);
  }

  stop(): void {
    for (const client of this.#clients) client.close('stopping');
    this.#front.stop();
  }

  async #upgrade(request: IncomingMessage, stream: ConnectionStream, head: Buffer): Promise<void> {
    const context = this.#context;
    const credentials = readCredentials(request, stream.connection, context.settings.proxies);
    const { origin, host } = request.headers;
    if (context.settings.paused) {
      rejectConnection(stream, 503);
      return;
    }
    if (origin !== undefined && !this.#allowsOrigin(origin, host)) {
      context.reportRefusal(
        'notAuthorized',
        credentials.remote,
        `the option origins does not have ${origin.slice(0, 100)}`,
      );
      rejectConnection(stream, 403);
      return;
    }
    const admission = await context.admit(credentialsToAttempt(credentials));
    if (admission.kind === 'refused') {
      rejectConnection(stream, admission.reason === 'unavailable' ? 503 : 401);
      return;
    }
    this.#upgrades.options.maxPayload = context.settings.messageBytesMax;
    this.#upgrades.handleUpgrade(request, stream, head, (socket) => {
      stream.deadline.stop();
      limitFrames(socket, this.#readTimeSlice);
      respondToPings(socket);
      const client = this.#createClient(socket, stream, { ...credentials, user: admission.user ?? credentials.user });
      this.#clients.add(client);
      client.allows = admission.allows;
      client.pass = admission.pass;
      client.open(this.#accept);
    });
  }

  /**
   * Whether to accept an `Origin` header. The check keeps foreign web pages out, but device libraries send the header
   * too, with `file://` or the address of this server.
   *
   * An origin that equals the `Host` header is safe if it is an IP address. A host name is not, because with DNS
   * rebinding a web page can point its own name at this server. It is therefore accepted only if clients must log in.
   */
  #allowsOrigin(origin: string, host = ''): boolean {
    if (origin === 'file://' || this.#origins.includes(origin)) return true;
    const isAddress = /^(?:[\d.]+|\[.+\]|localhost)(?::\d+)?$/.test(host);
    return (
      origin.replace(/^https?:\/\//, '') === host && (isAddress || this.#context.settings.authenticate !== undefined)
    );
  }

  #createClient(socket: WebSocket, stream: ConnectionStream, { remote, user }: Credentials): FrameClient {
    const context = this.#context;
    const isFull = (): boolean => socket.bufferedAmount > context.settings.bufferedBytesMax;
    let sendsBinary = false;
    const client: FrameClient = new FrameClient(context, {
      remote,
      user,
      unauthenticated: stream.unauthenticated,
      write: (frame) => {
        if (socket.readyState !== socket.OPEN) throw new ClusterError('unavailable', `${remote} has disconnected`);
        if (isFull()) throw new ClusterError('overloaded', `${remote} does not read its messages`);
        socket.send(Buffer.from(frame), { binary: sendsBinary || !isUtf8(frame) });
      },
      setReading: (isReading) => (isReading ? socket.resume() : socket.pause()),
      close: (end) => {
        socket.close(closeCodes[end] ?? 1000, end);
        stream.destroy();
      },
      onFinished: () => void this.#clients.delete(client),
    });
    socket.on('message', (data: Buffer, isBinary) => {
      sendsBinary = isBinary;
      client.onFrame(new Uint8Array(data.buffer, data.byteOffset, data.length));
      client.proceed();
    });
    socket.on('ping', () => client.onAlive());
    socket.on('error', (error) => {
      context.reportRefusal('malformed', remote, error.message);
      client.onEnd('protocol');
    });
    // 1006 means that the connection broke without a close frame.
    socket.on('close', (code) => client.onEnd(code === 1006 ? 'lost' : 'left'));
    return client;
  }
}

const closeCodes: Partial<Record<DisconnectReason, number>> = {
  stopping: 1001,
  protocol: 1002,
  'not-authorized': 1008,
  overloaded: 1013,
};
