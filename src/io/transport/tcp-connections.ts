import { connect, createServer, Socket, type SocketConstructorOpts } from 'node:net';
import { type Address, addressToText } from '../../base/address.js';
import type { Clock } from '../../base/clock.js';
import { FaultLog } from '../../base/fault-log.js';
import { type Logger, silentLogger } from '../../base/logger.js';
import { batchAccepts } from './accept-batches.js';
import type { Connection, Connections, ConnectionServer, DialOptions } from './connections.js';
import type { Counter, Metrics } from '../metrics/api.js';
import { noMetrics } from '../metrics/no-metrics.js';
import type { AwakeLoop } from './awake-loop.js';
import { throttleEnd } from './throttled-ends.js';
import { ReadTimeSlice } from './read-time-slice.js';
import { SocketConnection } from './socket-connection.js';
import { awaitDial } from './socket-dial.js';
import { isLongPath, type ListenFailures, startListening } from './socket-listening.js';
import { lingerDefaultMs, pausedBytesMax, readingMsMax, receiveBufferBytes } from './transport-defaults.js';
import { dialError } from './transport-errors.js';
import type { UnreadBytes } from './unread-bytes.js';
import { transportMetrics } from './transport-metrics.js';

/** Options of TCP connections and Unix sockets. */
export interface TcpConnectionsOptions {
  readonly clock: Clock;
  /** How long an ended connection waits for the other side. @defaultValue 5000 */
  readonly lingerMs?: number;
  readonly metrics?: Metrics;
  /** Gets a warning when connections cannot be accepted, with cause and remedy. @defaultValue none */
  readonly logger?: Logger;
  /** Most bytes of one read, and most bytes that a connection keeps while it waits for its turn. @defaultValue 262144 */
  readonly receiveBytesMax?: number;
  /** Time that reading all connections may take in one turn of the event loop, before they take turns. @defaultValue 25 */
  readonly readingMsMax?: number;
  /** Long writes also bypass the stream of the socket, as short ones do. That is slower when the other side is often full. @defaultValue false */
  readonly writesAtOnce?: boolean;
  /** The processes of one machine share such ports. @defaultValue false */
  readonly isForClients?: boolean;
  /** Limits what waits for all accepted connections together. @defaultValue undefined: no limit */
  readonly unread?: UnreadBytes | undefined;
  /** Keeps the event loop awake for answers. @defaultValue undefined: it may sleep */
  readonly awake?: AwakeLoop | undefined;
}

/** For a write up to this length, the stream of the socket is a noticeable part of the cost. */
const shortBytesMax = 16_384;

/**
 * Connections over TCP, without Nagle's delay, and over Unix sockets (a host that begins with `/`). All sockets of one object read into
 * one buffer. That is safe because bytes are processed in the same call that reads them.
 */
export class TcpConnections implements Connections {
  readonly #clock: Clock;
  readonly #lingerMs: number;
  readonly #awake: AwakeLoop | undefined;
  readonly #failures: ListenFailures;
  readonly #atOnceBytesMax: number;
  readonly #isForClients: boolean;
  readonly #unread: UnreadBytes | undefined;
  readonly #buffer: Uint8Array;
  readonly #reading: ReadTimeSlice;

  constructor(options: TcpConnectionsOptions) {
    this.#clock = options.clock;
    this.#lingerMs = options.lingerMs ?? lingerDefaultMs;
    this.#awake = options.awake;
    this.#atOnceBytesMax = options.writesAtOnce === true ? Number.POSITIVE_INFINITY : shortBytesMax;
    this.#isForClients = options.isForClients ?? false;
    this.#unread = options.unread;
    const faults = new FaultLog(options.clock, options.logger ?? silentLogger);
    this.#failures = { counter: countAcceptFailures(options.metrics ?? noMetrics), faults };
    this.#buffer = new Uint8Array(options.receiveBytesMax ?? receiveBufferBytes);
    this.#reading = new ReadTimeSlice(options.clock, options.readingMsMax ?? readingMsMax);
  }

  listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const open = ([accepted, remote]: readonly [Socket, string]): void => {
      // The port was closed while the connection waited for its batch.
      if (!server.listening) return void accepted.destroy();
      const intake = new Intake(this.#buffer);
      const socket = adopt(accepted, intake);
      throttleEnd(socket, this.#clock);
      return accept(this.#wrap(socket, intake, remote, this.#unread));
    };
    const clock = this.#clock;
    // The clock has two rounds at the end of each turn.
    const turns = { now: () => clock.now(), next: (run: () => void) => clock.afterTurn(() => clock.afterTurn(run)) };
    const take = this.#isForClients ? batchAccepts(turns, open) : open;
    // Paused, so that nothing is read before `adopt` has moved the handle.
    const server = createServer({ pauseOnConnect: true, noDelay: true }, (accepted) => {
      // After a reset the system no longer knows the address, and the limits and rules for it would miss the bytes that have come.
      take([accepted, remoteOf(accepted) ?? `${local.host}#client`]);
    });
    return startListening(server, local, this.#failures, this.#isForClients);
  }

  async dial(to: Address, options: DialOptions): Promise<Connection> {
    if (isLongPath(to)) throw dialError(to, 'failed', 'the socket path is too long');
    const intake = new Intake(this.#buffer);
    const { onread } = intake;
    return awaitDial({
      to,
      clock: this.#clock,
      timeoutMs: options.timeoutMs,
      event: 'connect',
      open: () =>
        to.host.startsWith('/')
          ? connect({ path: to.host, onread })
          : connect({ host: to.host, port: to.port, noDelay: true, onread }),
      wrap: (socket) => this.#wrap(socket, intake, remoteOf(socket) ?? to.host),
    });
  }

  #wrap(socket: Socket, intake: Intake, remote: string, unread?: UnreadBytes): SocketConnection {
    const connection = new SocketConnection({
      socket,
      clock: this.#clock,
      lingerMs: this.#lingerMs,
      reading: this.#reading,
      heldBytesMax: Math.min(pausedBytesMax, this.#buffer.length),
      awake: this.#awake,
      remote,
      certificate: undefined,
      atOnceBytesMax: this.#atOnceBytesMax,
      unread,
      reset: () => resetSocket(socket),
    });
    intake.connection = connection;
    return connection;
  }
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

/** Receives what a socket reads into the shared buffer, and gives it to the connection. */
class Intake {
  connection: SocketConnection | undefined;
  readonly onread: { buffer: Uint8Array; callback: (length: number, buffer: Uint8Array) => boolean };

  constructor(buffer: Uint8Array) {
    const callback = (length: number): boolean => this.connection?.take(buffer.subarray(0, length)) ?? true;
    this.onread = { buffer, callback };
  }
}

/**
 * Moves the handle of an accepted connection to a new socket that reads into the shared buffer. Node offers `onread` for dialed sockets
 * only, and it saves a third of a receiver's processor time. Node itself moves handles between processes in this way. If a version of Node
 * keeps its handles elsewhere, the accepted socket is read by events.
 */
function adopt(accepted: Socket, intake: Intake): Socket {
  const handle: unknown = Reflect.get(accepted, '_handle');
  if (typeof handle !== 'object' || handle === null) return readByEvents(accepted, intake);
  Reflect.set(accepted, '_handle', null);
  // Without a handle this only removes the socket from its server.
  accepted.destroy();
  const options: SocketConstructorOpts & { handle: object; onread: Intake['onread'] } = {
    handle,
    onread: intake.onread,
  };
  return new Socket(options).setNoDelay(true);
}

function readByEvents(socket: Socket, intake: Intake): Socket {
  socket.on('data', (chunk: Buffer) => {
    const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length);
    if (intake.connection?.take(bytes) === false) socket.pause();
  });
  return socket.resume();
}
