import { createServer, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { createWebSocketStream, type WebSocket, WebSocketServer } from 'ws';
import type { Clock } from '../../base/clock.ts';
import type { Layer } from './layered-listener.ts';
import { throttleRequests } from './throttled-requests.ts';
import { ReadTimeSlice } from './read-time-slice.ts';
import { deviceReading } from './transport-defaults.ts';
import { respondToPings, limitFrames } from './websocket-limits.ts';

/** Which WebSocket clients are accepted. */
export interface WebSocketLayerOptions {
  /** The subprotocols of this side, the preferred one first. */
  readonly protocols: readonly string[];
  /** The required URL path. `undefined` accepts every path. */
  readonly path: string | undefined;
  /** Says whether a page of this origin may connect. */
  readonly allowsOrigin: (origin: string, headers: IncomingHttpHeaders) => boolean;
  /** The reason that a page of another origin is given. @defaultValue a hint at the option `origins` */
  readonly originRefusal?: string;
  readonly frameBytesMax: number;
}

/**
 * Creates a layer, one handshake of a `LayeredListener`, that accepts a WebSocket upgrade and passes on the binary
 * frames as a byte stream, as for MQTT over WebSocket. Frame boundaries have no meaning.
 */
export function createWebSocketLayer(clock: Clock, options: WebSocketLayerOptions): Layer {
  const upgrade = createWebSocketUpgrade(clock, options);
  return (arrival, { pass, refuse }) =>
    upgrade(arrival.stream, { pass: (socket) => pass({ ...arrival, stream: toStream(socket) }), refuse });
}

/** The outcomes of a WebSocket handshake. If the connection ends first, neither is called. */
export interface UpgradeExit<Socket = WebSocket> {
  readonly pass: (socket: Socket) => void;
  readonly refuse: (reason: string) => void;
}

/** Creates a function that runs the server's side of the WebSocket handshake on a stream. */
export function createWebSocketUpgrade(
  clock: Clock,
  options: WebSocketLayerOptions,
): (stream: Duplex, exit: UpgradeExit) => void {
  const handshakes = new WeakMap<Duplex, UpgradeExit>();
  const reading = new ReadTimeSlice(clock, deviceReading.readingMsMax);
  const refuse = (stream: Duplex, status: string, reason: string): void => {
    const response = `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: text/plain\r\n\r\n${reason}\n`;
    stream.end(response, () => handshakes.get(stream)?.refuse(reason));
  };
  const upgrades = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: options.frameBytesMax,
    handleProtocols: (offered) => options.protocols.find((name) => offered.has(name)) ?? false,
  });
  upgrades.on('wsClientError', (error, stream) => refuse(stream, '400 Bad Request', error.message));
  const http = createServer((_request, response) => {
    response.writeHead(426, { connection: 'close', upgrade: 'websocket' }).end('connect with WebSocket\n');
  });
  // The first response closes the connection, so one pending request is enough.
  throttleRequests(http, clock, 1);
  http.on('clientError', (error, stream) => {
    if (stream.writable) refuse(stream, '400 Bad Request', `this listener expects WebSocket: ${error.message}`);
    else stream.destroy();
  });
  http.on('upgrade', (request, stream, head) => {
    const error = findUpgradeError(request, options);
    if (error !== undefined) {
      refuse(stream, '403 Forbidden', error);
      return;
    }
    upgrades.handleUpgrade(request, stream, head, (socket) => {
      limitFrames(socket, reading);
      respondToPings(socket);
      const exit = handshakes.get(stream);
      handshakes.delete(stream);
      exit?.pass(socket);
    });
  });
  // The HTTP server listens on no port. It only parses the upgrade requests of the streams that are handed to it here.
  return (stream, exit) => {
    handshakes.set(stream, exit);
    http.emit('connection', stream);
    stream.resume();
  };
}

function findUpgradeError({ url = '', headers }: IncomingMessage, options: WebSocketLayerOptions): string | undefined {
  if (options.path !== undefined && url.split('?')[0] !== options.path) return `the path must be ${options.path}`;
  if (headers.origin === undefined || options.allowsOrigin(headers.origin, headers)) return undefined;
  return options.originRefusal ?? 'the origin of the page is not in the option origins';
}

function toStream(socket: WebSocket): Duplex {
  const stream = createWebSocketStream(socket);
  socket.prependListener('message', (_data: unknown, isBinary: boolean) => {
    if (!isBinary) stream.pause().destroy(new Error('a text frame'));
  });
  return stream;
}
