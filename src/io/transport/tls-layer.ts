import { createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls';
import type { Clock } from '../../base/clock.ts';
import type { IncomingStream, Layer, LayerExit } from './layered-listener.ts';
import { throttleHandshakes } from './throttled-handshakes.ts';
import { toCertificate } from './tls-connections.ts';
import { findSystemCode } from './transport-errors.ts';

/**
 * TLS termination for client connections, with replaceable certificates. It opens no port: `layer` is one of the
 * handshakes through which a `LayeredListener` passes each connection. Unlike links between nodes, it accepts TLS 1.2,
 * because many devices support nothing newer.
 */
export class TlsLayer {
  readonly #server: Server;
  /** Connections whose handshake is in progress, keyed by the stream underlying the TLS socket. */
  readonly #handshakes = new WeakMap<object, { readonly arrival: IncomingStream; readonly exit: LayerExit }>();

  /** @param clients - Whether clients must present a certificate. */
  constructor(clients: 'none' | 'optional' | 'required', clock: Clock) {
    this.#server = createServer({ requestCert: clients !== 'none', rejectUnauthorized: false }, (socket) => {
      const handshake = this.#removeHandshake(socket);
      socket.on('error', () => socket.destroy());
      if (clients === 'required' && !socket.authorized) {
        handshake?.exit.refuse(`it has no valid certificate of tls.ca: ${String(socket.authorizationError)}`);
      } else handshake?.exit.pass({ ...handshake.arrival, stream: socket, certificate: toCertificate(socket) });
    });
    throttleHandshakes(this.#server, clock, (socket) => this.#handshakes.get(socket)?.arrival.remote);
    this.#server.on('tlsClientError', (error, socket) => {
      const code = findSystemCode(error) ?? error.message;
      // Load balancer probes connect and close, which is not worth reporting.
      if (code !== 'ECONNRESET') this.#removeHandshake(socket)?.exit.refuse(`TLS failed: ${code}`);
      socket.destroy();
    });
  }

  /** Uses these certificates for new connections. If they are unusable, throws and keeps the previous ones. */
  use(certificates: SecureContextOptions): void {
    this.#server.setSecureContext({ minVersion: 'TLSv1.2', ...certificates });
  }

  readonly layer: Layer = (arrival, exit) => {
    this.#handshakes.set(arrival.stream, { arrival, exit });
    this.#server.emit('connection', arrival.stream);
  };

  #removeHandshake(socket: TLSSocket): { readonly arrival: IncomingStream; readonly exit: LayerExit } | undefined {
    const underlying: unknown = Reflect.get(socket, '_parent');
    if (typeof underlying !== 'object' || underlying === null) return undefined;
    const handshake = this.#handshakes.get(underlying);
    this.#handshakes.delete(underlying);
    return handshake;
  }
}
