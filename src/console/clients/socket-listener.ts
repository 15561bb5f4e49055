import { IncomingMessage, STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { CancelSource } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Gauge, Metrics } from '../../io/metrics/api.ts';
import { refusal } from '../error-response.ts';
import { toRequest } from '../http-listener.ts';
import { type ConsoleRequest, type PlainResponse, readHeader } from '../http-message.ts';
import { patternsMax } from '../../cluster/access/pattern-size.ts';
import { TurnBudget } from '../../base/time/turn-budget.ts';
import { DeferredMessages } from './deferred-messages.ts';
import { EventMessages } from './event-messages.ts';
import { type ConnectionParts, SocketConnection } from './socket-connection.ts';
import { type UnauthenticatedConnection, UnauthenticatedLimit } from '../../io/transport/unauthenticated-limit.ts';
import { ReadTimeSlice } from '../../io/transport/read-time-slice.ts';
import { deviceReading } from '../../io/transport/transport-defaults.ts';
import { limitFrames } from '../../io/transport/websocket-limits.ts';
import type { ConsolePort } from '../access/console-port.ts';
import { consoleMetrics } from '../console-metrics.ts';

export interface SocketParts extends Omit<
  ConnectionParts,
  'droppedCounter' | 'deferredMessages' | 'eventMessages' | 'loginBudget' | 'streamItemBudget' | 'patternBudget'
> {
  readonly metrics: Metrics;
  readonly port: Pick<ConsolePort, 'findClient'>;
  /** Other origins whose pages may connect. */
  readonly origins: readonly string[];
  readonly socketsMax: number;
}

/** Maximum number of unauthenticated connections. */
const unauthenticatedMax = 500;

/**
 * Accepts the console's WebSocket clients at `/api/socket`, through which browsers subscribe, publish and call
 * services. It checks the origin and the connection limits of each HTTP upgrade, and creates a `SocketConnection`,
 * which handles the login.
 */
export class SocketListener {
  readonly #parts: SocketParts & ConnectionParts;
  readonly #connections = new Set<SocketConnection>();
  readonly #unauthenticated: UnauthenticatedLimit;
  readonly #gauge: Gauge;
  readonly #readTimeSlice: ReadTimeSlice;
  /** Emits one message of a client per turn of the event loop, so that a fast client does not delay the others. */
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: 1024 * 1024,
    // Bounds the work per message. Fragments that follow a message are parsed in the next turn of the event loop, where
    // the limit on reading time that `limitFrames` enforces does not apply.
    maxFragments: 1024,
    allowSynchronousEvents: false,
  });

  constructor(parts: SocketParts) {
    const { metrics } = parts;
    this.#parts = {
      ...parts,
      deferredMessages: new DeferredMessages(parts.clock),
      eventMessages: new EventMessages(parts.clock),
      // Budgets per turn of the event loop, shared by all clients: expanded subscription patterns, bytes of login
      // messages, and characters of stream items.
      patternBudget: new TurnBudget(parts.clock, patternsMax),
      loginBudget: new TurnBudget(parts.clock, 100_000),
      streamItemBudget: new TurnBudget(parts.clock, 65_536),
      droppedCounter: consoleMetrics.socketDropped.in(metrics),
    };
    this.#readTimeSlice = new ReadTimeSlice(parts.clock, deviceReading.readingMsMax);
    this.#unauthenticated = new UnauthenticatedLimit(parts, { port: 'console', connectionsMax: unauthenticatedMax });
    this.#gauge = consoleMetrics.sockets.in(metrics);
  }

  upgrade(message: IncomingMessage, socket: Duplex, head: Uint8Array): void {
    const request = toRequest(message, new CancelSource(), this.#parts.port.findClient(message));
    const requestRefusal = this.#findRefusal(request);
    const unauthenticatedEntry =
      requestRefusal === undefined ? this.#trackUnauthenticated(message, request.from) : undefined;
    if (unauthenticatedEntry !== undefined) {
      if (socket.destroyed) unauthenticatedEntry.leave();
      socket.once('close', () => unauthenticatedEntry.leave());
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- ws only gives these bytes back to the socket
      const headBytes = head as Parameters<WebSocketServer['handleUpgrade']>[2];
      this.#server.handleUpgrade(message, socket, headBytes, (client) => {
        limitFrames(client, this.#readTimeSlice);
        this.#accept(client, request, unauthenticatedEntry);
      });
      return;
    }
    const refused = requestRefusal ?? refusal(503, 'too many WebSocket clients');
    socket.write(
      `HTTP/1.1 ${refused.status} ${STATUS_CODES[refused.status]}\r\nconnection: close\r\ncontent-type: ${refused.type}\r\n\r\n`,
    );
    socket.end(refused.body, () => socket.destroy());
  }

  stop(): void {
    this.#server.close();
    for (const connection of this.#connections) connection.end(new ClusterError('stopped', 'the node stops'));
  }

  /**
   * Counts a new connection as unauthenticated, until its login or close calls `leave`. If the listener is full,
   * another unauthenticated connection is dropped to make space. Returns `undefined` if there is no space.
   */
  #trackUnauthenticated({ socket }: IncomingMessage, remote: string): UnauthenticatedConnection | undefined {
    if (this.#connections.size >= this.#parts.socketsMax && !this.#unauthenticated.makeSpace(remote)) return undefined;
    const before = socket.bytesRead;
    return this.#unauthenticated.enter({
      remote,
      drop: () => socket.destroy(),
      countBytes: () => socket.bytesRead - before,
    });
  }

  #findRefusal(request: ConsoleRequest): PlainResponse | undefined {
    const { guard, origins, logger } = this.#parts;
    // A framework does not strip the console's mount path from an upgrade request.
    if (!request.path.endsWith('/api/socket')) return refusal(404, 'WebSocket clients connect to /api/socket');
    const origin = readHeader(request, 'origin');
    // For an allowed origin, remove the headers by which `checkOrigin` would reject the request as cross-site.
    const headers = origins.includes(origin ?? '')
      ? { ...request.headers, origin: undefined, 'sec-fetch-site': undefined }
      : request.headers;
    const refused = guard.checkOrigin({ ...request, headers });
    // The reason is logged, because a browser does not reveal it to the page.
    if (refused !== undefined) {
      logger.warn('a WebSocket client was refused; pages of other sites need the option origins', {
        origin: origin?.slice(0, 200),
        from: request.from,
      });
    }
    return refused;
  }

  #accept(client: WebSocket, request: ConsoleRequest, entry: UnauthenticatedConnection): void {
    const connection = new SocketConnection(this.#parts, client, request, () => entry.leave());
    this.#gauge.set(this.#connections.add(connection).size);
    client.on('message', (data: Uint8Array) => connection.onMessage(data));
    client.on('ping', () => connection.updateUnsentBytes());
    client.on('pong', () => connection.onPong());
    client.on('error', (error) => connection.end(ClusterError.from(error, 'protocol')));
    client.on('close', () => {
      connection.onClosed();
      this.#connections.delete(connection);
      this.#gauge.set(this.#connections.size);
    });
  }
}

/**
 * A request that only counts as an upgrade for WebSocket (or `CONNECT`). Java's HTTP client offers HTTP/2 with an
 * `Upgrade` header, and expects an ordinary response.
 */
export class WebSocketOnlyMessage extends IncomingMessage {
  /**
   * The value that Node.js has assigned to `upgrade`. It cannot be a private field, because the base constructor sets
   * it.
   */
  declare requestsUpgrade: boolean;

  get upgrade(): boolean {
    return this.requestsUpgrade && (this.method === 'CONNECT' || this.headers.upgrade?.toLowerCase() === 'websocket');
  }

  set upgrade(isRequested: boolean) {
    this.requestsUpgrade = isRequested;
  }
}
