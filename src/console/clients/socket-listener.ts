import { IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { emptyBytes } from '../../core/bytes.js';
import { CancelSource } from '../../core/cancel.js';
import { ClusterError } from '../../core/errors.js';
import { bytesToText } from '../../core/text.js';
import type { Gauge, Metrics } from '../../io/metrics/api.js';
import { refusal } from '../error-answer.js';
import { toRequest } from '../http-listener.js';
import { type ConsoleRequest, type PlainAnswer, readHeader } from '../http-message.js';
import { type ConnectionParts, SocketConnection } from './socket-connection.js';

/** What the listener is made from. */
export interface SocketParts extends Omit<ConnectionParts, 'dropped'> {
  readonly metrics: Metrics;
  /** Other sites whose pages may connect. */
  readonly origins: readonly string[];
  readonly socketsMax: number;
}

/** Connections that have not logged in yet. */
const strangersMax = 500;
const strangersPerAddressMax = 100;

/** Accepts the WebSocket clients of `/api/socket`. */
export class SocketListener {
  readonly #parts: SocketParts & ConnectionParts;
  readonly #open = new Set<SocketConnection>();
  /** With the address of each. */
  readonly #strangers = new Map<SocketConnection, string>();
  readonly #gauge: Gauge;
  /** One message for each turn of the event loop, so that a fast client does not hold up the others. */
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: 1024 * 1024,
    allowSynchronousEvents: false,
  });

  constructor(parts: SocketParts) {
    const { metrics } = parts;
    this.#parts = {
      ...parts,
      dropped: metrics.counter('scalebus_http_socket_dropped_total', 'Events that slow WebSocket clients have missed'),
    };
    this.#gauge = metrics.gauge('scalebus_http_sockets', 'Connected WebSocket clients');
  }

  upgrade(message: IncomingMessage, socket: Duplex, head: Uint8Array): void {
    const request = toRequest(message, emptyBytes, new CancelSource());
    const refused = this.#findRefusal(request);
    if (refused === undefined) {
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- ws only gives these bytes back to the socket
      const rest = head as Parameters<WebSocketServer['handleUpgrade']>[2];
      this.#server.handleUpgrade(message, socket, rest, (client) => this.#accept(client, request));
      return;
    }
    socket.write(
      `HTTP/1.1 ${refused.status} ${STATUS_CODES[refused.status]}\r\nconnection: close\r\ncontent-type: ${refused.type}\r\n\r\n`,
    );
    socket.end(refused.body, () => socket.destroy());
  }

  stop(): void {
    this.#server.close();
    for (const connection of this.#open) connection.end(new ClusterError('stopped', 'the node stops'));
  }

  #findRefusal(request: ConsoleRequest): PlainAnswer | undefined {
    const { guard, origins, socketsMax, logger } = this.#parts;
    // A framework does not remove the folder of the console from an upgrade.
    if (!request.path.endsWith('/api/socket')) return refusal(404, 'WebSocket clients connect to /api/socket');
    if (this.#open.size >= socketsMax || this.#strangers.size >= strangersMax) {
      return refusal(503, 'too many WebSocket clients');
    }
    if ([...this.#strangers.values()].filter((from) => from === request.from).length >= strangersPerAddressMax) {
      return refusal(503, 'too many WebSocket clients of this address have not logged in yet');
    }
    const origin = readHeader(request, 'origin');
    const headers = origins.includes(origin ?? '')
      ? { ...request.headers, origin: undefined, 'sec-fetch-site': undefined }
      : request.headers;
    const refused = guard.checkSource({ ...request, headers });
    // A browser does not tell its page why it was refused.
    if (refused !== undefined) {
      logger.warn(
        'a WebSocket client was refused; pages of other sites need the option origins, and other machines a login',
        { origin: origin?.slice(0, 200), from: request.from },
      );
    }
    return refused;
  }

  #accept(client: WebSocket, request: ConsoleRequest): void {
    const connection: SocketConnection = new SocketConnection(this.#parts, client, request, () =>
      this.#strangers.delete(connection),
    );
    this.#strangers.set(connection, request.from);
    this.#gauge.set(this.#open.add(connection).size);
    client.on('message', (data: Uint8Array) => connection.onMessage(bytesToText(data)));
    client.on('pong', () => connection.onPong());
    client.on('error', (error) => connection.end(ClusterError.from(error, 'protocol')));
    client.on('close', () => {
      connection.onClosed();
      this.#strangers.delete(connection);
      this.#open.delete(connection);
      this.#gauge.set(this.#open.size);
    });
  }
}

/** A request that is an upgrade only for WebSocket. Java's HTTP client offers HTTP/2 in the same way, and expects an ordinary answer. */
export class WebSocketOnlyMessage extends IncomingMessage {
  /** Not private, because the constructor of Node's class sets it. */
  declare asksForUpgrade: boolean;

  get upgrade(): boolean {
    return this.asksForUpgrade && (this.method === 'CONNECT' || this.headers.upgrade?.toLowerCase() === 'websocket');
  }

  set upgrade(asks: boolean) {
    this.asksForUpgrade = asks;
  }
}
