import { isUtf8 } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { type WebSocket, WebSocketServer } from 'ws';
import { ClusterError } from '../../../../base/errors.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { AcceptedHandshake, Admission, DisconnectReason } from '../../api/device.ts';
import type { Accept, ComponentContext } from '../clients/component-context.ts';
import { FrameClient } from '../clients/frame-client.ts';
import { type Credentials, credentialsToAttempt } from '../clients/request-clients.ts';
import type { ConnectionService } from '../clients/socket-component.ts';
import { ConnectionStream } from './connection-stream.ts';
import { HttpFront, readCredentials, rejectConnection } from './http-front.ts';
import { chooseSubprotocol, readHandshake, withDeviceUser, withoutCredentials } from './websocket-handshake.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';
import { ReadTimeSlice } from '../../../../io/transport/read-time-slice.ts';
import { deviceReading } from '../../../../io/transport/transport-defaults.ts';
import { respondToPings, limitFrames } from '../../../../io/transport/websocket-limits.ts';

/** A client that may open its WebSocket. */
interface AdmittedClient extends Pick<Credentials, 'remote' | 'user'> {
  readonly admission: Admission & { readonly kind: 'admitted' };
  readonly handshake: AcceptedHandshake;
}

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
    const admitted = await this.#admit(request, stream);
    if (typeof admitted === 'number') {
      rejectConnection(stream, admitted);
      return;
    }
    // `handleUpgrade` reads its options synchronously.
    this.#upgrades.options.maxPayload = this.#context.settings.messageBytesMax;
    this.#upgrades.options.handleProtocols = () => admitted.handshake.subprotocol ?? false;
    this.#upgrades.handleUpgrade(request, stream, head, (socket) => {
      stream.deadline.stop();
      limitFrames(socket, this.#readTimeSlice);
      respondToPings(socket);
      const client = this.#createClient(socket, stream, admitted);
      this.#clients.add(client);
      client.allows = admitted.admission.allows;
      client.pass = admitted.admission.pass;
      client.open(this.#accept);
    });
  }

  /** Returns the client, or the HTTP status of its refusal. No log line has its path or subprotocols, which may be tokens. */
  async #admit(request: IncomingMessage, stream: ConnectionStream): Promise<AdmittedClient | number> {
    const context = this.#context;
    const { paused, proxies, identify } = context.settings;
    const given = readCredentials(request, stream.connection, proxies);
    const { remote } = given;
    const { origin, host } = request.headers;
    if (paused) return 503;
    if (origin !== undefined && !this.#allowsOrigin(origin, host)) {
      return this.#refuse(403, remote, `the option origins does not have ${origin.slice(0, 100)}`);
    }
    const handshake = readHandshake(request);
    const visible = withoutCredentials(handshake);
    const device = identify?.(visible);
    if (identify !== undefined && device === undefined) {
      return this.#refuse(404, remote, 'the protocol finds no device in the handshake');
    }
    const credentials = withDeviceUser(given, device);
    const admission = await context.admit({ ...credentialsToAttempt(credentials), handshake });
    if (admission.kind === 'refused') return admission.reason === 'unavailable' ? 503 : 401;
    const user = admission.user ?? credentials.user;
    return this.#negotiate({ remote, user, admission, handshake: { ...visible, device, subprotocol: undefined } });
  }

  /** Checks the device of a client that has logged in, and chooses its subprotocol. */
  #negotiate(client: AdmittedClient): AdmittedClient | number {
    const { remote, admission, handshake } = client;
    const { device, subprotocols: offered } = handshake;
    const { subprotocols } = this.#context.settings;
    if (device !== undefined && !admission.allows(device)) {
      return this.#refuse(403, remote, 'its login may not speak for the device in its handshake');
    }
    const subprotocol = chooseSubprotocol(offered, admission.subprotocol, subprotocols);
    const expected = admission.subprotocol ?? subprotocols?.join(', ');
    if (subprotocol === undefined && offered.length > 0) {
      return this.#refuse(400, remote, `it offers none of the subprotocols ${expected}`);
    }
    if (expected === undefined && offered.length > 1) this.#context.reportUnchosenSubprotocol(remote);
    return { ...client, handshake: { ...handshake, subprotocol } };
  }

  #refuse(status: number, remote: string, why: string): number {
    this.#context.reportRefusal('notAuthorized', remote, why);
    return status;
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

  #createClient(socket: WebSocket, stream: ConnectionStream, { remote, user, handshake }: AdmittedClient): FrameClient {
    const context = this.#context;
    const isFull = (): boolean => socket.bufferedAmount > context.settings.bufferedBytesMax;
    let sendsBinary = false;
    const client: FrameClient = new FrameClient(context, {
      remote,
      user,
      handshake,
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
