import { createServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Address } from '../../base/address.ts';
import { after, type Clock } from '../../base/clock.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Logger } from '../../base/logger.ts';
import type { Connection, Connections, ConnectionServer, PeerCertificate } from './connections.ts';
import type { Metrics } from '../metrics/api.ts';
import { throttleEnd } from './throttled-ends.ts';
import { ReadTimeSlice } from './read-time-slice.ts';
import { SocketConnection } from './socket-connection.ts';
import { startListening } from './socket-listening.ts';
import { countAcceptFailures, remoteOf } from './tcp-connections.ts';
import { deviceReading, lingerDefaultMs } from './transport-defaults.ts';
import type { UnreadBytes } from './unread-bytes.ts';
import {
  type MovableUnauthenticatedConnection,
  type UnauthenticatedDropReason,
  UnauthenticatedLimit,
  type UnauthenticatedLimitOptions,
} from './unauthenticated-limit.ts';

/** An incoming connection, as it is passed from layer to layer. */
export interface IncomingStream {
  readonly stream: Duplex;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
}

/**
 * Callbacks with which a layer passes a connection on or refuses it. If the connection ends first, neither is called.
 */
export interface LayerExit {
  readonly pass: (incoming: IncomingStream) => void;
  readonly refuse: (reason: string) => void;
  /**
   * Restarts the timeout of the handshakes, by default with `handshakeMs`. It is for a layer that makes the client wait.
   */
  readonly restartTimeout: (timeoutMs?: number) => void;
}

/** One handshake that precedes the client's application data: the PROXY protocol, TLS or WebSocket. */
export type Layer = (incoming: IncomingStream, exit: LayerExit) => void;

export interface LayeredListenerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Limits the total size of the send buffers of all clients, which fill up when clients do not read. */
  readonly unread?: UnreadBytes | undefined;
  readonly layers: readonly Layer[];
  /** Timeout for all handshakes of a connection together. */
  readonly handshakeMs: number;
  /** Maximum number of connections that are in a handshake. */
  readonly handshakesMax: number;
  /** The name of the port in logs and metrics. */
  readonly port: UnauthenticatedLimitOptions['port'];
}

/**
 * A TCP listener for clients and devices that runs each connection through a series of handshakes (layers), such as a
 * PROXY header, then TLS, then WebSocket. Only then does it pass the connection to `accept`, as a plain byte stream. It
 * limits the number and the duration of unfinished handshakes.
 */
export class LayeredListener implements Pick<Connections, 'listen'> {
  /** Number of connections that were refused in a handshake or timed out. */
  failed = 0;
  readonly #options: LayeredListenerOptions;
  /** Limits the time that all connections together spend reading in one event loop turn. */
  readonly #readTimeSlice: ReadTimeSlice;
  readonly #log: LimitedLog;
  readonly #handshaking = new Map<Socket, MovableUnauthenticatedConnection>();
  readonly #unauthenticated: UnauthenticatedLimit;

  constructor(options: LayeredListenerOptions) {
    this.#options = options;
    this.#readTimeSlice = new ReadTimeSlice(options.clock, deviceReading.readingMsMax);
    this.#log = new LimitedLog(options.logger, options.clock);
    const { port, handshakesMax: connectionsMax, handshakeMs: timeoutMs } = options;
    this.#unauthenticated = new UnauthenticatedLimit(options, { port, connectionsMax, timeoutMs });
  }

  async listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const { clock, logger, metrics } = this.#options;
    const server = createServer({ noDelay: true }, (socket) => {
      // Spreads the handling of many simultaneous disconnects over several event loop turns.
      throttleEnd(socket, clock);
      const remote = remoteOf(socket);
      // A connection that is already reset, such as an HAProxy health check, has no address. No layer could check it or
      // respond to it.
      if (remote === undefined) socket.destroy();
      else this.#onSocket(socket, remote, accept);
    });
    const failures = { counter: countAcceptFailures(metrics), log: new WarningLog(clock, logger) };
    // `true` marks the port as one for clients, which is the first to refuse connections when file descriptors run out.
    const listening = await startListening(server, local, failures, true);
    const close = (): Promise<void> => {
      for (const socket of this.#handshaking.keys()) socket.destroy();
      return listening.close();
    };
    return { local: listening.local, close };
  }

  #onSocket(socket: Socket, remote: string, accept: (connection: Connection) => void): void {
    const refuse = (reason: string): void => {
      this.failed += 1;
      this.#log.warn('the handshake of a client failed', { remote, reason });
      socket.destroy();
    };
    const drop = (why: UnauthenticatedDropReason): void => refuse(dropMessages[why]);
    // Counts the socket against the handshake limits under the address `from`, replacing an earlier count. Drops it and
    // returns false if there is no room.
    const admit = (from: string): boolean => {
      this.#endHandshake(socket);
      const bytesReadBefore = socket.bytesRead;
      const admission = this.#unauthenticated.enter({
        remote: from,
        drop,
        countBytes: () => socket.bytesRead - bytesReadBefore,
      });
      if (admission === undefined) drop('full');
      else this.#handshaking.set(socket, admission);
      return admission !== undefined;
    };
    const restartTimeout = (timeoutMs = this.#options.handshakeMs): void =>
      this.#handshaking.get(socket)?.restartTimeout(timeoutMs);
    // Runs the layer at `index`. After the last layer, the connection is accepted.
    const runLayer = (index: number, incoming: IncomingStream): void => {
      const layer = this.#options.layers[index];
      if (layer === undefined) this.#endHandshake(socket);
      if (socket.destroyed) return;
      if (layer === undefined) {
        accept(this.#wrap(incoming, socket));
        return;
      }
      const pass = (next: IncomingStream): void => {
        // After a PROXY header, count the connection against the client's address instead of the load balancer's.
        if (next.remote === incoming.remote || admit(next.remote)) runLayer(index + 1, next);
      };
      layer(incoming, { pass, refuse, restartTimeout });
    };
    // Errors are not logged, because load balancer probes routinely reset their connections.
    socket.on('error', () => socket.destroy());
    socket.once('close', () => this.#endHandshake(socket));
    if (admit(remote)) runLayer(0, { stream: socket, remote, certificate: undefined });
  }

  /** Stops counting a socket as being in its handshake. */
  #endHandshake(socket: Socket): void {
    this.#handshaking.get(socket)?.leave();
    this.#handshaking.delete(socket);
  }

  #wrap({ stream, remote, certificate }: IncomingStream, socket: Socket): Connection {
    const handshakeBytes = socket.bytesRead;
    const connection = new SocketConnection({
      socket: stream,
      clock: this.#options.clock,
      lingerMs: lingerDefaultMs,
      readTimeSlice: this.#readTimeSlice,
      heldBytesMax: deviceReading.receiveBytesMax,
      awake: undefined,
      remote,
      certificate,
      countBytes: () => socket.bytesRead - handshakeBytes,
      sendBufferLimit: this.#options.unread,
      reset: () => abort(stream, this.#options.clock),
    }).readByEvents();
    stream.resume();
    return connection;
  }
}

/**
 * Closes a stream without waiting for the client. TLS first gets a moment to send its `close_notify`, because
 * libmosquitto takes an end without that alert for a fatal error, and never reconnects. Behind unsent bytes, the alert
 * would not arrive anyway.
 */
function abort(stream: Duplex, clock: Clock): void {
  if (!('encrypted' in stream) || stream.writableLength > 0) {
    stream.destroy();
    return;
  }
  stream.end();
  clock.setTimer(after(clock.now(), closeNotifyMs), () => stream.destroy());
}

const closeNotifyMs = 10;

const dropMessages: Readonly<Record<UnauthenticatedDropReason, string>> = {
  full: 'too many connections are in their handshake',
  bytes: 'it sent too much',
  late: 'it took too long',
};
