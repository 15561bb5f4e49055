import { connect, createServer, Socket, type BoundSocket } from 'node:net';
import { type Address, addressToText } from '../../base/address.ts';
import type { Clock } from '../../base/clock.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import { batchAccepts } from './accept-batches.ts';
import { connectionToDuplex } from './connection-duplex.ts';
import type {
  Connection,
  Connections,
  ConnectionServer,
  DialOptions,
  EncryptConnection,
  ReleasedSocket,
} from './connections.ts';
import { startPskTls } from './psk-tls.ts';
import type { Counter, Metrics } from '../metrics/api.ts';
import { noMetrics } from '../metrics/no-metrics.ts';
import type { AwakeLoop } from './awake-loop.ts';
import { throttleEnd } from './throttled-ends.ts';
import { ReadTimeSlice } from './read-time-slice.ts';
import { SocketConnection } from './socket-connection.ts';
import { awaitDial } from './socket-dial.ts';
import { isLongPath, type ListenFailures, startListening } from './socket-listening.ts';
import { lingerDefaultMs, pausedBytesMax, readingMsMax, receiveBufferBytes } from './transport-defaults.ts';
import { dialError } from './transport-errors.ts';
import type { UnreadBytes } from './unread-bytes.ts';
import { transportMetrics } from './transport-metrics.ts';

/** Options of TCP connections and Unix sockets. */
export interface TcpConnectionsOptions {
  readonly clock: Clock;
  /** How long an ended connection waits for the other side. @defaultValue 5000 */
  readonly lingerMs?: number;
  readonly metrics?: Metrics;
  /** Receives a warning, with cause and remedy, when connections cannot be accepted. @defaultValue none */
  readonly logger?: Logger;
  /**
   * Maximum size of one read, and of the bytes that a connection buffers while it waits to be served. @defaultValue
   * 262144
   */
  readonly receiveBytesMax?: number;
  /**
   * Time that all connections together may spend reading in one event loop turn, before further reads are queued. @defaultValue
   * 25
   */
  readonly readingMsMax?: number;
  /**
   * Makes long writes bypass the socket's stream, as short ones do. This is slower if the peer's buffer is often full. @defaultValue
   * false
   */
  readonly writesAtOnce?: boolean;
  /** Whether the ports are for clients. The processes of one machine share such ports. @defaultValue false */
  readonly isForClients?: boolean;
  /** Limits the total bytes that are buffered for all accepted connections. @defaultValue undefined: no limit */
  readonly unread?: UnreadBytes | undefined;
  /** Busy-polls for responses after a write. @defaultValue undefined: the event loop may sleep */
  readonly awake?: AwakeLoop | undefined;
}

/**
 * Largest write that bypasses the socket's stream by default. Up to this size, the stream is a noticeable part of the
 * cost.
 */
const shortBytesMax = 16_384;

/**
 * Connections over TCP, with Nagle's algorithm disabled, and over Unix sockets (a host that begins with `/`). All
 * sockets of one instance read into one shared buffer. That is safe because bytes are processed synchronously in the
 * read callback.
 */
export class TcpConnections implements Connections {
  readonly #clock: Clock;
  readonly #lingerMs: number;
  readonly #awake: AwakeLoop | undefined;
  readonly #failures: ListenFailures;
  readonly #directWriteBytesMax: number;
  readonly #isForClients: boolean;
  readonly #unread: UnreadBytes | undefined;
  readonly #buffer: Uint8Array;
  readonly #reading: ReadTimeSlice;

  constructor(options: TcpConnectionsOptions) {
    this.#clock = options.clock;
    this.#lingerMs = options.lingerMs ?? lingerDefaultMs;
    this.#awake = options.awake;
    this.#directWriteBytesMax = options.writesAtOnce === true ? Number.POSITIVE_INFINITY : shortBytesMax;
    this.#isForClients = options.isForClients ?? false;
    this.#unread = options.unread;
    const errorLog = new WarningLog(options.clock, options.logger ?? silentLogger);
    this.#failures = { counter: countAcceptFailures(options.metrics ?? noMetrics), log: errorLog };
    this.#buffer = new Uint8Array(options.receiveBytesMax ?? receiveBufferBytes);
    this.#reading = new ReadTimeSlice(options.clock, options.readingMsMax ?? readingMsMax);
  }

  listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const open = ([accepted, remote]: readonly [Socket, string]): void => {
      // The port was closed while the connection waited for its batch.
      if (!server.listening) return void accepted.destroy();
      const reader = new SharedBufferReader(this.#buffer);
      const socket = moveToSharedBuffer(accepted, reader);
      throttleEnd(socket, this.#clock);
      return accept(this.#wrap(socket, reader, remote, this.#unread));
    };
    const clock = this.#clock;
    // `next` must run only after the event loop has polled for connections again. One `afterTurn` is not enough: a
    // callback that is queued at the end of a turn can still run in that turn.
    const turns = { now: () => clock.now(), next: (run: () => void) => clock.afterTurn(() => clock.afterTurn(run)) };
    const onAccepted = this.#isForClients ? batchAccepts(turns, open) : open;
    // Paused, so that nothing is read before `moveToSharedBuffer` has moved the handle.
    const server = createServer({ pauseOnConnect: true, noDelay: true }, (accepted) => {
      // After a reset the system no longer knows the address. Use a placeholder, so that per-address limits and rules
      // still apply to the bytes that have arrived.
      onAccepted([accepted, remoteOf(accepted) ?? `${local.host}#client`]);
    });
    return startListening(server, local, this.#failures, this.#isForClients);
  }

  async dial(to: Address, options: DialOptions): Promise<Connection> {
    if (isLongPath(to)) throw dialError(to, 'failed', 'the socket path is too long');
    const reader = new SharedBufferReader(this.#buffer);
    const { onread } = reader;
    return awaitDial({
      to,
      clock: this.#clock,
      timeoutMs: options.timeoutMs,
      event: 'connect',
      open: () =>
        to.host.startsWith('/')
          ? connect({ path: to.host, onread })
          : connect({ host: to.host, port: to.port, noDelay: true, onread }),
      wrap: (socket) => this.#wrap(socket, reader, remoteOf(socket) ?? to.host),
    });
  }

  /** @internal */
  readonly encrypt: EncryptConnection = (plain, psk, isClient) => {
    const { socket, reset } = plain.releaseSocket?.() ?? tunnelToSocket(plain);
    return new SocketConnection({
      socket: startPskTls(socket, psk, isClient),
      clock: this.#clock,
      lingerMs: this.#lingerMs,
      readTimeSlice: this.#reading,
      heldBytesMax: pausedBytesMax,
      awake: this.#awake,
      remote: plain.remote,
      certificate: undefined,
      reset,
    }).readByEvents();
  };

  #wrap(socket: Socket, reader: SharedBufferReader, remote: string, unread?: UnreadBytes): SocketConnection {
    const connection = new SocketConnection({
      socket,
      clock: this.#clock,
      lingerMs: this.#lingerMs,
      readTimeSlice: this.#reading,
      heldBytesMax: Math.min(pausedBytesMax, this.#buffer.length),
      awake: this.#awake,
      remote,
      certificate: undefined,
      directWriteBytesMax: this.#directWriteBytesMax,
      sendBufferLimit: unread,
      reset: () => resetSocket(socket),
    });
    reader.connection = connection;
    return connection;
  }
}

/** Presents a connection that has no socket, such as one through a relay, as a stream. */
function tunnelToSocket(connection: Connection): ReleasedSocket {
  const socket = connectionToDuplex(connection);
  return { socket, reset: () => void socket.destroy() };
}

/** Counts connections that the system could not accept. */
export function countAcceptFailures(metrics: Metrics): Counter {
  return transportMetrics.acceptFailed.in(metrics);
}

/** Closes a TCP socket with a reset. A Unix socket has none and is closed. */
export function resetSocket(socket: Socket): void {
  if (socket.remotePort === undefined || socket.destroyed) socket.destroy();
  else socket.resetAndDestroy();
}

/** `host:port` of the other side; `undefined` for a Unix socket, or when the socket is already closed. */
export function remoteOf(socket: Socket): string | undefined {
  const { remoteAddress, remotePort } = socket;
  if (remoteAddress === undefined || remotePort === undefined) return undefined;
  const host = remoteAddress.startsWith('::ffff:') ? remoteAddress.slice('::ffff:'.length) : remoteAddress;
  return addressToText({ host, port: remotePort });
}

/** Passes the bytes that a socket reads into the shared buffer to its connection. */
class SharedBufferReader {
  connection: SocketConnection | undefined;
  readonly onread: { buffer: Uint8Array; callback: (length: number, buffer: Uint8Array) => boolean };

  constructor(buffer: Uint8Array) {
    const callback = (length: number): boolean => this.connection?.onSocketBytes(buffer.subarray(0, length)) ?? true;
    this.onread = { buffer, callback };
  }
}

/**
 * Moves the handle of an accepted connection to a new socket that reads into the shared buffer. `onread` saves a third
 * of a receiver's CPU time, but Node.js offers it only for outgoing sockets. Node.js itself moves handles between
 * processes in this way. If a version of Node.js has no `_handle`, the accepted socket is read through `data` events.
 */
function moveToSharedBuffer(accepted: Socket, reader: SharedBufferReader): Socket {
  const handle: unknown = Reflect.get(accepted, '_handle');
  if (typeof handle !== 'object' || handle === null) return readByEvents(accepted, reader);
  Reflect.set(accepted, '_handle', null);
  // Without a handle this only removes the socket from its server.
  accepted.destroy();
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the declarations omit the handle of a connection
  return new Socket({ handle: handle as BoundSocket, onread: reader.onread }).setNoDelay(true);
}

function readByEvents(socket: Socket, reader: SharedBufferReader): Socket {
  socket.on('data', (chunk: Buffer) => {
    const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    if (reader.connection?.onSocketBytes(bytes) === false) socket.pause();
  });
  return socket.resume();
}
