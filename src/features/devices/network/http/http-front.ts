import { createServer, type IncomingMessage, type Server, STATUS_CODES } from 'node:http';
import { addressToText } from '../../../../base/address.ts';
import { type IpRange, remoteToHost } from '../../../../base/ip-range.ts';
import { findForwardedHost } from '../../../../io/transport/forwarded-for.ts';
import { throttleRequests } from '../../../../io/transport/throttled-requests.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import type { Credentials } from '../clients/request-clients.ts';
import { ConnectionStream } from './connection-stream.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

/** Max pipelined requests of one connection that await their responses. */
export const pipelinedMax = 64;

/**
 * The HTTP server that the HTTP and WebSocket device listeners share. It opens no socket: they add accepted
 * connections, and subscribe to the `request` and `upgrade` events of `server`. Its time limits use the node's clock.
 */
export class HttpFront {
  readonly server: Server = createServer({ keepAliveTimeout: 0, requireHostHeader: false, maxHeaderSize: 8192 });
  readonly #context: ComponentContext;
  readonly #streams = new Set<ConnectionStream>();

  constructor(context: ComponentContext) {
    this.#context = context;
    throttleRequests(this.server, context.clock, pipelinedMax);
    this.server.on('clientError', (error, stream) => {
      if (!(stream instanceof ConnectionStream) || stream.destroyed) return;
      context.reportRefusal('malformed', stream.connection.remote, error.message);
      rejectConnection(stream, 400);
    });
  }

  add(connection: Connection, unauthenticated: UnauthenticatedConnection): void {
    const { counters } = this.#context;
    const stream = new ConnectionStream(this.#context, connection, unauthenticated);
    counters.connections = this.#streams.add(stream).size;
    stream.once('close', () => {
      this.#streams.delete(stream);
      counters.connections = this.#streams.size;
    });
    this.server.emit('connection', stream);
  }

  stop(): void {
    for (const stream of this.#streams) {
      stream.isRejected = true;
      stream.destroy();
    }
  }
}

/** Responds with a status and closes the connection. */
export function rejectConnection(stream: ConnectionStream, status: number): void {
  stream.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`);
  stream.isRejected = true;
  stream.destroy();
}

/** Returns the query parameters of the URL. */
export function findQuery({ url = '' }: IncomingMessage): URLSearchParams | undefined {
  const at = url.indexOf('?');
  return at < 0 ? undefined : new URLSearchParams(url.slice(at + 1));
}

/**
 * Reads the credentials from the `Authorization` header, or else from the query, because browsers cannot set headers on
 * a WebSocket.
 */
export function readCredentials(
  request: IncomingMessage,
  connection: Connection,
  proxies: readonly IpRange[] = [],
): Credentials {
  const { certificate } = connection;
  const remote = proxies.length === 0 ? connection.remote : findRemote(request, connection.remote, proxies);
  const [scheme = '', token] = request.headers.authorization?.split(/ +/) ?? [];
  if (scheme.toLowerCase() === 'basic') {
    const [user, ...rest] = Buffer.from(token ?? '', 'base64')
      .toString()
      .split(':');
    return { remote, certificate, user, password: rest.join(':') };
  }
  const query = findQuery(request);
  return {
    remote,
    certificate,
    user: query?.get('user') ?? undefined,
    password: token ?? query?.get('password') ?? undefined,
  };
}

function findRemote({ headers }: IncomingMessage, remote: string, proxies: readonly IpRange[]): string {
  const peer = remoteToHost(remote);
  const host = findForwardedHost(peer, headers['x-forwarded-for'], proxies);
  // The header has no port, so use that of the connection to distinguish clients with the same address.
  return host === peer ? remote : addressToText({ host, port: Number(remote.slice(remote.lastIndexOf(':') + 1)) });
}
