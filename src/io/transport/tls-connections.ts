import { connect as connectTcp, isIP, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import {
  connect,
  type ConnectionOptions,
  createSecureContext,
  createServer,
  DEFAULT_MIN_VERSION,
  type PeerCertificate as NodeCertificate,
  type SecureContext,
  type SecureContextOptions,
  type SecureVersion,
  type Server,
  type TLSSocket,
} from 'node:tls';
import { type Address, addressToText } from '../../base/address.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { type Logger, silentLogger } from '../../base/logger.ts';
import type {
  Connection,
  Connections,
  ConnectionServer,
  DialOptions,
  PeerCertificate,
  TlsSteps,
} from './connections.ts';
import { connectionToDuplex } from './connection-duplex.ts';
import type { Counter, Metrics } from '../metrics/api.ts';
import { noMetrics } from '../metrics/no-metrics.ts';
import type { AwakeLoop } from './awake-loop.ts';
import { throttleHandshakes } from './throttled-handshakes.ts';
import { ReadTimeSlice } from './read-time-slice.ts';
import { SocketConnection } from './socket-connection.ts';
import { awaitDial } from './socket-dial.ts';
import { type ListenFailures, startListening } from './socket-listening.ts';
import { countAcceptFailures, remoteOf, resetSocket, TcpConnections } from './tcp-connections.ts';
import { findTlsError } from './tls-errors.ts';
import { lingerDefaultMs, pausedBytesMax, readingMsMax } from './transport-defaults.ts';
import type { Certificates, ConnectTls } from '../tls/tls-options.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { type UnauthenticatedConnection, UnauthenticatedLimit } from './unauthenticated-limit.ts';
import { transportMetrics } from './transport-metrics.ts';

/** Options of TLS connections. Certificates and keys are PEM text. */
export interface TlsConnectionsOptions extends ConnectTls {
  readonly clock: Clock;
  /** Requests a certificate from clients, and refuses those without one from `ca`. @defaultValue true */
  readonly mutual?: boolean;
  /**
   * When this side dials: requires a certificate that names the dialed host. False checks only the authorities, for
   * clusters whose
   * certificates name nodes instead of addresses; the caller then compares `certificate.names`. @defaultValue true
   */
  readonly checkHost?: boolean;
  /** @defaultValue 'TLSv1.3' */
  readonly minVersion?: SecureVersion;
  /** Time that a client has to finish the handshake. @defaultValue 10000 */
  readonly handshakeMs?: number;
  /** How long an ended connection waits for the other side to close. @defaultValue 5000 */
  readonly lingerMs?: number;
  readonly metrics?: Metrics;
  /** Gets a warning for each rejected certificate, with cause and remedy. @defaultValue none */
  readonly logger?: Logger;
  /** Keeps the event loop awake while responses are expected. @defaultValue undefined: it may sleep */
  readonly awake?: AwakeLoop | undefined;
}

/**
 * Maximum number of concurrent incoming handshakes: enough for all cluster members and all guests (processes that
 * connect to a node without joining the cluster).
 */
const handshakesMax = 2048;

/**
 * Connections over TLS 1.3. The constructor throws `invalid-options` for a certificate or key that cannot be read, or
 * that do not belong together. With TLS 1.3 the dialing side learns only after `dial` that the other side refused its
 * certificate: the connection then fails.
 */
export class TlsConnections implements Connections {
  #options: TlsConnectionsOptions;
  readonly #readTimeSlice: ReadTimeSlice;
  #context: SecureContext;
  readonly #servers = new Set<Server>();
  readonly #failures: ListenFailures;
  readonly #handshakeFailures: Counter;
  readonly #errorLog: WarningLog;
  #steps: TlsSteps | undefined;
  readonly #handshakeLimit: UnauthenticatedLimit;

  constructor(options: TlsConnectionsOptions) {
    this.#options = options;
    this.#readTimeSlice = new ReadTimeSlice(options.clock, readingMsMax);
    this.#context = createContext(secureOptions(options));
    const metrics = options.metrics ?? noMetrics;
    this.#errorLog = new WarningLog(options.clock, options.logger ?? silentLogger);
    const parts = { clock: options.clock, logger: options.logger ?? silentLogger, metrics };
    this.#handshakeLimit = new UnauthenticatedLimit(parts, { port: 'cluster', connectionsMax: handshakesMax });
    this.#failures = { counter: countAcceptFailures(metrics), log: this.#errorLog };
    this.#handshakeFailures = transportMetrics.handshakeFailed.in(metrics);
  }

  /**
   * Uses these certificates for new connections. If they are unusable, throws `invalid-options` and keeps the previous
   * ones.
   */
  renew(certificates: Certificates): void {
    const options = { ...this.#options, ...certificates };
    this.#context = createContext(secureOptions(options));
    this.#options = options;
    for (const server of this.#servers) server.setSecureContext(secureOptions(options));
  }

  async listen(local: Address, accept: (connection: Connection) => void): Promise<ConnectionServer> {
    const { mutual = true, handshakeMs = 10_000, cert, key } = this.#options;
    if (cert === undefined || key === undefined) {
      throw new ClusterError('invalid-options', 'listening with TLS needs a certificate and its key');
    }
    const handshakes = new WeakMap<object, UnauthenticatedConnection>();
    const server = createServer(
      {
        ...secureOptions(this.#options),
        requestCert: mutual,
        rejectUnauthorized: mutual,
        handshakeTimeout: handshakeMs,
        noDelay: true,
      },
      (socket) => {
        // Only the underlying TCP socket can be reset.
        const tcpSocket: unknown = Reflect.get(socket, '_parent');
        if (isSocket(tcpSocket)) handshakes.get(tcpSocket)?.leave();
        const reset = isSocket(tcpSocket) ? () => resetSocket(tcpSocket) : () => void socket.destroy();
        accept(this.#wrap(socket, remoteOf(socket) ?? 'unknown', reset));
      },
    );
    throttleHandshakes(server, this.#options.clock);
    server.on('connection', (socket: Socket) => {
      const drop = (): void => void socket.destroy();
      const remote = remoteOf(socket) ?? 'unknown';
      const handshake = this.#handshakeLimit.enter({ remote, drop, countBytes: () => socket.bytesRead });
      if (handshake === undefined) drop();
      else {
        handshakes.set(
          socket.once('close', () => handshake.leave()),
          handshake,
        );
      }
    });
    server.on('tlsClientError', (error, socket) => {
      this.#handshakeFailures.add();
      // Omit the port: it changes with each attempt, which would defeat the per-address rate limit of the log.
      this.#logTlsError(socket.remoteAddress ?? 'unknown', error, socket);
      // Node.js leaves the socket open after a handshake timeout.
      socket.destroy();
    });
    server.once('listening', () => this.#servers.add(server)).once('close', () => this.#servers.delete(server));
    return startListening(server, local, this.#failures);
  }

  async dial(to: Address, options: DialOptions): Promise<Connection> {
    const { clock } = this.#options;
    const until = after(clock.now(), options.timeoutMs);
    // Connect with plain TCP first: Node.js cannot start TLS on a socket that is still trying several addresses of one
    // host name.
    const tcpSocket = await awaitDial({
      to,
      clock,
      timeoutMs: options.timeoutMs,
      event: 'connect',
      open: () => connectTcp({ host: to.host, port: to.port, noDelay: true }),
      // Ignore errors of the TCP socket, which would otherwise be unhandled. The TLS socket reports them.
      wrap: (socket) => socket.on('error', () => undefined),
    });
    return awaitDial({
      to,
      clock,
      timeoutMs: until - clock.now(),
      event: 'secureConnect',
      open: () =>
        connect(this.#dialOptions(to, tcpSocket)).once('error', (error) => this.#logTlsError(addressToText(to), error)),
      wrap: (socket) => this.#wrap(socket, remoteOf(tcpSocket) ?? 'unknown', () => resetSocket(tcpSocket)),
    });
  }

  /**
   * The two steps of `dial` separately, for a connection that another node relays: the plain TCP dial, and the TLS
   * handshake on it.
   */
  get tls(): TlsSteps {
    const { clock } = this.#options;
    this.#steps ??= {
      below: new TcpConnections({ clock }),
      secure: (connection, to, { timeoutMs }) =>
        awaitDial({
          to,
          clock,
          timeoutMs,
          event: 'secureConnect',
          open: () => connect(this.#dialOptions(to, connectionToDuplex(connection))),
          wrap: (socket) => this.#wrap(socket, connection.remote, () => void socket.destroy()),
        }),
    };
    return this.#steps;
  }

  #logTlsError(address: string, error: unknown, socket?: TLSSocket): void {
    const tlsError = findTlsError(error, socket === undefined ? undefined : Reflect.get(socket, 'authorizationError'));
    if (tlsError !== undefined) this.#errorLog.warn(tlsError.text, address, { address, reason: tlsError.reason });
  }

  #dialOptions(to: Address, socket: Duplex): ConnectionOptions {
    const options: ConnectionOptions = {
      secureContext: this.#context,
      socket,
      // The name that the certificate must have. An IP address is compared too, but must not be sent as server name
      // (RFC 6066).
      host: to.host,
    };
    const { servername, rejectUnauthorized, checkHost } = this.#options;
    if (isIP(to.host) === 0) options.servername = to.host;
    if (checkHost === false) options.checkServerIdentity = () => undefined;
    return { ...options, ...withoutUndefined({ servername, rejectUnauthorized }) };
  }

  #wrap(socket: TLSSocket, remote: string, reset: () => void): SocketConnection {
    return new SocketConnection({
      socket,
      clock: this.#options.clock,
      lingerMs: this.#options.lingerMs ?? lingerDefaultMs,
      readTimeSlice: this.#readTimeSlice,
      heldBytesMax: pausedBytesMax,
      awake: this.#options.awake,
      remote,
      certificate: toCertificate(socket),
      reset,
    }).readByEvents();
  }
}

/**
 * Creates a dialer for servers outside the cluster. Unlike connections between nodes, it accepts TLS 1.2, because many
 * such servers support nothing newer.
 */
export function createTlsDialer(clock: Clock, tls: ConnectTls): Pick<Connections, 'dial'> {
  return new TlsConnections({ ...tls, clock, minVersion: DEFAULT_MIN_VERSION });
}

function secureOptions({ ca, cert, key, passphrase, crl, minVersion }: TlsConnectionsOptions): SecureContextOptions {
  return { ca, cert, key, passphrase, crl, minVersion: minVersion ?? 'TLSv1.3' };
}

function createContext(options: SecureContextOptions): SecureContext {
  try {
    return createSecureContext(options);
  } catch (cause) {
    throw ClusterError.from(cause, 'invalid-options');
  }
}

function isSocket(value: unknown): value is Socket {
  return typeof value === 'object' && value !== null && 'resetAndDestroy' in value && 'destroyed' in value;
}

/** Returns the names in the peer's certificate, and whether it was verified. */
export function toCertificate(socket: TLSSocket): PeerCertificate {
  // Node.js returns an empty object if the peer sent no certificate.
  const certificate: Partial<NodeCertificate> = socket.getPeerCertificate();
  const names = new Set<string>();
  for (const name of [certificate.subject?.CN ?? []].flat()) names.add(name);
  for (const name of alternativeNames(certificate.subjectaltname ?? '')) names.add(name);
  return { authorized: socket.authorized, names: [...names] };
}

/**
 * Parses subject alternative names. Node.js formats them as `DNS:a, IP Address:1.2.3.4`, and JSON-quotes a value that
 * contains special characters.
 */
function alternativeNames(text: string): readonly string[] {
  const found = text.matchAll(/(?:DNS|IP Address|URI|email):("(?:[^"\\]|\\.)*"|[^,]*)/g);
  return [...found].map(([, name = '']) => (name.startsWith('"') ? unquote(name) : name));
}

function unquote(text: string): string {
  try {
    return String(JSON.parse(text));
  } catch {
    // Invalid JSON: keep the quoted string, which matches no name.
    return text;
  }
}
