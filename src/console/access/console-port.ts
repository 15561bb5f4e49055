import type { IncomingMessage, Server } from 'node:http';
import type { Socket } from 'node:net';
import type { IpRange } from '../../base/ip-range.ts';
import { findForwardedHost } from '../../io/transport/forwarded-for.ts';
import {
  type MovableUnauthenticatedConnection,
  UnauthenticatedLimit,
  type UnauthenticatedLimitDeps,
} from '../../io/transport/unauthenticated-limit.ts';

/** Time that a client has to send a complete request. */
export const requestMs = 30_000;
/**
 * Keep-alive timeout. Load balancers keep an idle connection for a minute. If the server closes it first, a request
 * that races with the close fails with 502.
 */
const keepAliveMs = 75_000;
/**
 * Keep-alive timeout while more than half of the allowed connections are open, so that idle connections do not keep new
 * ones out.
 */
const crowdedKeepAliveMs = 5000;
/**
 * Maximum number of unauthenticated connections. Node.js reads all connections that send at the same moment in one turn
 * of the event loop.
 */
const unauthenticatedMax = 1000;

/**
 * Keeps unauthenticated clients from using up the connections of the console, the web server of a node. Each connection
 * counts against a limit and has a timeout until one of its requests is authenticated (`onLogin`). The class also
 * determines the client address of a request.
 */
export class ConsolePort {
  readonly #unauthenticated: UnauthenticatedLimit;
  readonly #proxies: readonly IpRange[];
  /** The entry in `#unauthenticated` of each unauthenticated connection, by TCP socket. */
  readonly #entries = new Map<object, MovableUnauthenticatedConnection>();

  /** `proxies` are the addresses whose `X-Forwarded-For` header is trusted. */
  constructor(parts: UnauthenticatedLimitDeps, proxies: readonly IpRange[]) {
    this.#unauthenticated = new UnauthenticatedLimit(parts, { port: 'console', connectionsMax: unauthenticatedMax });
    this.#proxies = proxies;
  }

  /** Limits the connections of the console's own server. */
  watch(server: Server, connectionsMax: number): void {
    let openCount = 0;
    const count = (change: number): void => {
      openCount += change;
      server.keepAliveTimeout = 2 * openCount > connectionsMax ? crowdedKeepAliveMs : keepAliveMs;
    };
    server.on('connection', (socket: Socket) => {
      // At the limit, try to make room by dropping an unauthenticated connection.
      if (openCount >= connectionsMax && !this.#unauthenticated.makeSpace(hostOf(socket))) return void socket.destroy();
      count(1);
      this.#trackUnauthenticated(socket, hostOf(socket), requestMs);
      socket.once('close', () => {
        count(-1);
        // Not a login: this only removes the entry of the closed connection.
        this.onLogin(socket);
      });
      return undefined;
    });
    server.on('request', (request, response) => {
      const socket = tcpSocketOf(request.socket);
      const entry = this.#entries.get(socket);
      if (entry === undefined) return;
      const client = this.findClient(request);
      // Count the connection against the real client's address instead of the proxy's.
      entry.moveTo(client);
      // Health probes and proxies send unauthenticated requests on one connection for hours, so each response restarts
      // the timeout.
      response.once('finish', () => {
        if (this.#entries.has(socket) && !socket.destroyed) this.#trackUnauthenticated(socket, client, keepAliveMs);
      });
    });
    // WebSocket clients log in later, and have a limit of their own.
    server.on('upgrade', (request) => this.onLogin(request.socket));
  }

  /** Stops counting the connection as unauthenticated, which exempts it from that limit and its timeout. */
  onLogin(socket: Socket): void {
    this.#entries.get(tcpSocketOf(socket))?.leave();
    this.#entries.delete(tcpSocketOf(socket));
  }

  /** Returns the address of the client, from `X-Forwarded-For` if the peer is a trusted proxy. */
  findClient({ socket, headers }: IncomingMessage): string {
    return findForwardedHost(hostOf(socket), headers['x-forwarded-for'], this.#proxies);
  }

  #trackUnauthenticated(socket: Socket, remote: string, timeoutMs: number): void {
    const bytesReadAtStart = socket.bytesRead;
    this.#entries.get(socket)?.leave();
    const countBytes = (): number => socket.bytesRead - bytesReadAtStart;
    const entry = this.#unauthenticated.enter({ remote, drop: () => socket.destroy(), countBytes }, timeoutMs);
    if (entry === undefined) socket.destroy();
    else this.#entries.set(socket, entry);
  }
}

function hostOf({ remoteAddress }: Socket): string {
  return remoteAddress?.replace(/^::ffff:/, '') ?? 'unknown';
}

/**
 * Returns the underlying TCP socket. An HTTPS request exposes the TLS socket, but the `connection` event gives the TCP
 * socket.
 */
function tcpSocketOf(socket: Socket & { readonly _parent?: Socket | null }): Socket {
  const { _parent: parent } = socket;
  return parent ?? socket;
}
