import type { IncomingMessage, Server } from 'node:http';
import type { Socket } from 'node:net';
import type { IpRange } from '../../base/ip-range.js';
import { findForwardedHost } from '../../io/transport/forwarded-for.js';
import { type MovableStranger, StrangerLimit, type StrangerParts } from '../../io/transport/stranger-limit.js';

/** Time of a client to send a whole request. */
export const requestMs = 30_000;
/** A load balancer keeps an idle connection for a minute. If the server closes it first, a request that crosses the close fails with 502. */
const keepAliveMs = 75_000;
/** Idle connections must not keep new ones out. */
const crowdedKeepAliveMs = 5000;
/** Connections without a login. Node.js reads all that send at the same moment in one turn of the event loop. */
const strangersMax = 1000;

/** The connections of a console: where each comes from, and the limits of those that have not logged in. */
export class ConsolePort {
  readonly #strangers: StrangerLimit;
  readonly #proxies: readonly IpRange[];
  readonly #places = new Map<object, MovableStranger>();

  /** `proxies` may name the client in `X-Forwarded-For`. */
  constructor(parts: StrangerParts, proxies: readonly IpRange[]) {
    this.#strangers = new StrangerLimit(parts, { port: 'console', connectionsMax: strangersMax });
    this.#proxies = proxies;
  }

  /** Limits the connections of the console's own server. */
  watch(server: Server, connectionsMax: number): void {
    let open = 0;
    const count = (change: number): void => {
      open += change;
      server.keepAliveTimeout = 2 * open > connectionsMax ? crowdedKeepAliveMs : keepAliveMs;
    };
    server.on('connection', (socket: Socket) => {
      if (open >= connectionsMax && !this.#strangers.makeSpace(hostOf(socket))) return void socket.destroy();
      count(1);
      this.#enter(socket, hostOf(socket), requestMs);
      socket.once('close', () => {
        count(-1);
        this.onLogin(socket);
      });
      return undefined;
    });
    server.on('request', (request, response) => {
      const socket = below(request.socket);
      const place = this.#places.get(socket);
      if (place === undefined) return;
      const client = this.findClient(request);
      place.moveTo(client);
      // Probes and proxies ask without a login on one connection for hours, so each answered request begins a new time.
      response.once('finish', () => {
        if (this.#places.has(socket) && !socket.destroyed) this.#enter(socket, client, keepAliveMs);
      });
    });
    // WebSocket clients log in later, and have a limit of their own.
    server.on('upgrade', (request) => this.onLogin(request.socket));
  }

  /** The connection is no stranger any more. */
  onLogin(socket: Socket): void {
    this.#places.get(below(socket))?.leave();
    this.#places.delete(below(socket));
  }

  /** The address of the client, which a trusted proxy may name. */
  findClient({ socket, headers }: IncomingMessage): string {
    return findForwardedHost(hostOf(socket), headers['x-forwarded-for'], this.#proxies);
  }

  #enter(socket: Socket, remote: string, timeoutMs: number): void {
    const before = socket.bytesRead;
    this.#places.get(socket)?.leave();
    const countBytes = (): number => socket.bytesRead - before;
    const place = this.#strangers.enter({ remote, drop: () => socket.destroy(), countBytes }, timeoutMs);
    if (place === undefined) socket.destroy();
    else this.#places.set(socket, place);
  }
}

function hostOf({ remoteAddress }: Socket): string {
  return remoteAddress?.replace(/^::ffff:/, '') ?? 'unknown';
}

/** A request of HTTPS names the TLS socket, but the server has accepted the TCP socket below it. */
function below(socket: Socket & { readonly _parent?: Socket | null }): Socket {
  const { _parent: parent } = socket;
  return parent ?? socket;
}
