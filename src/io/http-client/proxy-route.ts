import http from 'node:http';
import https from 'node:https';
import { isIP, type Socket } from 'node:net';
import { connect, type ConnectionOptions } from 'node:tls';
import { callbackify } from 'node:util';
import { type Address, addressToText } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { findSystemCode } from '../transport/transport-errors.ts';
import type { HttpProxy } from './find-proxy.ts';

/** A request, as Node.js takes it. */
export interface RouteRequest extends Address, Omit<https.RequestOptions, keyof Address | 'headers'> {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
}

/**
 * Options for opening a tunnel. `tunnelSignal` exists because Node.js does not pass the signal of a request to its
 * agent.
 */
type TunnelOptions = ConnectionOptions & Address & { readonly tunnelSignal?: AbortSignal | undefined };

/**
 * Headers that the proxy interprets, which are removed from a caller's request. Users can configure the headers of some
 * requests, such as webhooks, and are restricted to a list of servers. With a wrong length, such a user could smuggle a
 * second request to another server inside the first, or capture the next request on this connection.
 */
const proxyHeader =
  /^(?:proxy-.*|host|connection|keep-alive|upgrade|te|trailer|expect|max-forwards|transfer-encoding|content-length)$/i;

/**
 * The connections through one proxy. HTTPS uses a CONNECT tunnel, so the proxy sees only the host and port, and the
 * server's certificate is verified normally.
 */
export class ProxyRoute {
  readonly #proxy: HttpProxy;
  readonly #proxyAgent: http.Agent;
  readonly #tunnelAgent: https.Agent;
  readonly #pendingConnects = new Set<http.ClientRequest>();

  constructor(proxy: HttpProxy, options: http.AgentOptions) {
    this.#proxy = proxy;
    this.#proxyAgent = new (proxy.isSecure ? https : http).Agent(options);
    // Requests must never queue in this agent. Node.js would open the tunnel of a queued request with the signal of an
    // earlier one, and forget the other requests if that fails.
    this.#tunnelAgent = Object.assign(new https.Agent({ ...options, maxSockets: Infinity }), {
      createConnection: callbackify(async (target: TunnelOptions) =>
        connect({ ...target, socket: await this.#openTunnel(target) }),
      ),
    });
  }

  /** Starts a request through the proxy. `framing` has the headers that delimit the body. */
  request(request: RouteRequest, isSecure: boolean, framing: http.OutgoingHttpHeaders): http.ClientRequest {
    const { method, path, signal } = request;
    if (isSecure) {
      const options = { ...request, headers: { ...request.headers, ...framing }, tunnelSignal: signal };
      return https.request({ ...options, agent: this.#tunnelAgent });
    }
    const host = addressToText(request).replace(/:80$/, '');
    const forwarded = Object.entries(request.headers).filter(([name]) => !proxyHeader.test(name));
    return this.#requestToProxy({
      method,
      signal,
      // Without a leading slash, the path could extend the host name.
      path: `http://${host}${path.startsWith('/') ? '' : '/'}${path}`,
      headers: { ...Object.fromEntries(forwarded), ...framing, host },
      agent: this.#proxyAgent,
    });
  }

  close(): void {
    this.#proxyAgent.destroy();
    this.#tunnelAgent.destroy();
    for (const request of this.#pendingConnects) request.destroy();
  }

  #requestToProxy(
    options: Omit<http.RequestOptions, 'headers'> & { headers: http.OutgoingHttpHeaders },
  ): http.ClientRequest {
    const { host, port, isSecure, authorization } = this.#proxy;
    const login = authorization === undefined ? {} : { 'proxy-authorization': authorization };
    // Name the proxy explicitly, or Node.js would check its certificate against the header `host`, which names the
    // target. An IP address is not a valid TLS server name, so it gets none.
    const servername = isIP(host) === 0 ? host : '';
    const requestOptions = { ...options, host, port, servername, headers: { ...options.headers, ...login } };
    return (isSecure ? https : http).request(requestOptions);
  }

  #openTunnel(target: TunnelOptions): Promise<Socket> {
    const path = addressToText(target);
    const signal = target.tunnelSignal;
    const connectRequest = this.#requestToProxy({
      method: 'CONNECT',
      path,
      headers: { host: path },
      signal,
      agent: this.#proxyAgent,
    });
    this.#pendingConnects.add(connectRequest);
    return new Promise<Socket>((resolve, reject) => {
      const fail = (reason: string, cause?: unknown): void =>
        reject(new ClusterError('unavailable', `the proxy ${addressToText(this.#proxy)} ${reason}`, { cause }));
      connectRequest.on('error', (error) => fail(`gave no answer: ${findSystemCode(error) ?? error.message}`, error));
      connectRequest.on('connect', ({ statusCode = 0 }, socket) => {
        if (statusCode >= 200 && statusCode < 300) return resolve(socket);
        socket.destroy();
        return fail(`refuses ${path} with the status ${statusCode}${statusCode === 407 ? ': check its login' : ''}`);
      });
      connectRequest.end();
    }).finally(() => this.#pendingConnects.delete(connectRequest));
  }
}
