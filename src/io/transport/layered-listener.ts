import { createServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Address } from '../../core/address.js';
import { after, type CancelTimer, type Clock } from '../../core/clock.js';
import { FaultLog } from '../../core/fault-log.js';
import { LimitedLog } from '../../core/limited-log.js';
import type { Logger } from '../../core/logger.js';
import type { Connection, Connections, ConnectionServer, PeerCertificate } from './connections.js';
import type { Metrics } from '../metrics/api.js';
import { ReadingShare } from './reading-share.js';
import { SocketConnection } from './socket-connection.js';
import { startListening } from './socket-listening.js';
import { countAcceptFailures, remoteOf } from './tcp-connections.js';
import { deviceReading, lingerDefaultMs } from './transport-defaults.js';

/** A connection on its way through the layers. */
export interface Arrival {
  readonly stream: Duplex;
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
}

/** What a layer does with a connection. If the connection ends first, it calls neither. */
export interface LayerExit {
  readonly pass: (arrival: Arrival) => void;
  readonly refuse: (reason: string) => void;
}

/** One handshake before the first byte of a client: the PROXY protocol, TLS or WebSocket. */
export type Layer = (arrival: Arrival, exit: LayerExit) => void;

/** What a listener with layers needs. */
export interface LayeredListenerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly layers: readonly Layer[];
  /** Time for all handshakes of a connection. */
  readonly handshakeMs: number;
  /** Connections in their handshakes. Further ones are closed at once. */
  readonly handshakesMax: number;
}

/** Accepts connections that pass handshakes first. */
export class LayeredListener implements Pick<Connections, 'listen'> {
  /** Connections that were refused in a handshake, or took too long. */
  failed = 0;
  readonly #options: LayeredListenerOptions;
  readonly #reading: ReadingShare;
  readonly #log: LimitedLog;
  readonly #pending = new Map<Socket, CancelTimer>();

  constructor(options: LayeredListenerOptions) {
    this.#options = options;
    this.#reading = new ReadingShare(options.clock, deviceReading.readingMsMax);
    this.#log = new LimitedLog(options.logger, options.clock);
  }

  async listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const { clock, logger, metrics } = this.#options;
    const server = createServer({ noDelay: true }, (socket) => {
      this.#onSocket(socket, remoteOf(socket) ?? `${local.host}#client`, accept);
    });
    const failures = { counter: countAcceptFailures(metrics), faults: new FaultLog(clock, logger) };
    const listening = await startListening(server, local, failures, true);
    const close = (): Promise<void> => {
      for (const socket of this.#pending.keys()) socket.destroy();
      return listening.close();
    };
    return { local: listening.local, close };
  }

  #onSocket(socket: Socket, remote: string, accept: (connection: Connection) => void): void {
    const { clock, layers, handshakeMs, handshakesMax } = this.#options;
    const refuse = (reason: string): void => {
      this.failed += 1;
      this.#log.warn('the handshake of a client failed', { remote, reason });
      socket.destroy();
    };
    // Probes of load balancers reset their connection. That is no fault.
    socket.on('error', () => socket.destroy());
    if (this.#pending.size >= handshakesMax) return refuse('too many connections are in their handshake');
    const deadline = after(clock.now(), handshakeMs);
    this.#pending.set(
      socket,
      clock.setTimer(deadline, () => refuse('it took too long')),
    );
    socket.once('close', () => this.#settle(socket));
    const enter = (index: number, arrival: Arrival): void => {
      const layer = layers[index];
      if (layer !== undefined) return layer(arrival, { pass: (next) => enter(index + 1, next), refuse });
      this.#settle(socket);
      if (!socket.destroyed) accept(this.#wrap(arrival));
    };
    enter(0, { stream: socket, remote, certificate: undefined });
  }

  #settle(socket: Socket): void {
    this.#pending.get(socket)?.();
    this.#pending.delete(socket);
  }

  #wrap({ stream, remote, certificate }: Arrival): Connection {
    const connection = new SocketConnection({
      socket: stream,
      clock: this.#options.clock,
      lingerMs: lingerDefaultMs,
      reading: this.#reading,
      heldBytesMax: deviceReading.receiveBytesMax,
      awake: undefined,
      remote,
      certificate,
      reset: () => void stream.destroy(),
    });
    stream.on('data', (chunk: Buffer) => {
      if (!connection.take(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length))) stream.pause();
    });
    stream.resume();
    return connection;
  }
}
