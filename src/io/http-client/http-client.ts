import http from 'node:http';
import https from 'node:https';
import { promisify } from 'node:util';
import { brotliDecompress, inflateRaw, unzip } from 'node:zlib';
import type { Address } from '../../base/address.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { TurnBudget } from '../../base/time/turn-budget.ts';
import type { ConnectTls } from '../tls/tls-options.ts';
import { decodeResponseBody } from './response-text.ts';
import { findProxy, type HttpProxy } from './find-proxy.ts';
import { ProxyRoute } from './proxy-route.ts';
import { throttleResponse } from './throttle-response.ts';

/** One request. With `tls` it is HTTPS. */
export interface HttpRequest extends Address {
  readonly tls: ConnectTls | undefined;
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array | undefined;
  /**
   * The proxy to use, or `false` for none.
   * @defaultValue the proxy that the environment variables name
   */
  readonly proxy?: HttpProxy | false | undefined;
  /**
   * Aborts the request and closes its connection. Use it for the deadline, unless `close` is called at the deadline.
   */
  readonly signal?: AbortSignal | undefined;
  /** Limits how many responses are read in one turn of the event loop. */
  readonly answers?: TurnBudget | undefined;
}

export interface HttpResponse {
  readonly status: number;
  readonly contentType: string;
  /** The body, decoded by its charset and without a byte order mark. */
  readonly text: string;
  /** The header `Retry-After`. */
  readonly retryAfter?: string | undefined;
}

export interface HttpClientOptions {
  /** Maximum size of a response body, both before and after decompression. A larger one fails with `too-large`. */
  readonly responseBytesMax: number;
  /**
   * Maximum number of connections to one server, which then stay open until `close`. Proxy tunnels do not count.
   * @defaultValue no limit, and idle connections close after 5 s
   */
  readonly socketsMax?: number;
  /**
   * Resends a request if the server closed the idle connection just as it was reused. The request may then run twice.
   * @defaultValue false
   */
  readonly resends?: boolean;
}

/** Timeout of idle connections, the same as for the global agents of Node.js. */
const idleMs = 5000;

/**
 * An HTTP client with keep-alive connections. It does not follow redirects, which could send credentials to another
 * server.
 */
export class HttpClient {
  readonly #options: HttpClientOptions;
  readonly #agents: { readonly plain: http.Agent; readonly secure: https.Agent };
  /** One route per proxy. Proxies come from the configuration, so there are few. */
  readonly #routes = new Map<string, ProxyRoute>();
  #isClosed = false;

  constructor(options: HttpClientOptions) {
    this.#options = options;
    // Use private agents: the global ones of Node.js may have a proxy, which would get requests and credentials that
    // must not go there.
    const limit = options.socketsMax === undefined ? { timeout: idleMs } : { maxSockets: options.socketsMax };
    const agentOptions = { keepAlive: true, ...limit };
    this.#agents = { plain: new http.Agent(agentOptions), secure: new https.Agent(agentOptions) };
  }

  /**
   * Resolves with the whole response, whatever its status. Rejects with the reason of the signal, or with the error of
   * the socket.
   */
  async request(request: HttpRequest): Promise<HttpResponse & { readonly bytes: Uint8Array }> {
    const { responseBytesMax: answerBytesMax } = this.#options;
    try {
      const response = await this.#send(request, request.tls === undefined ? this.#agents.plain : this.#agents.secure);
      const { 'content-type': contentType = '', 'content-encoding': encoding = '' } = response.headers;
      const bytes = await decompress(await readAll(response, answerBytesMax), encoding, answerBytesMax);
      // A response without a length ends with its connection, so an abort would look like a complete response.
      request.signal?.throwIfAborted();
      const result = {
        status: response.statusCode ?? 0,
        contentType,
        text: decodeResponseBody(bytes, contentType),
        bytes,
      };
      const retryAfter = response.headers['retry-after'];
      return retryAfter === undefined ? result : { ...result, retryAfter };
    } catch (error) {
      request.signal?.throwIfAborted();
      throw error;
    }
  }

  /** Opens a dedicated connection for an endless response. The signal of the request closes it. */
  async stream(request: HttpRequest & { readonly signal: AbortSignal }): Promise<http.IncomingMessage> {
    const response = await this.#send(request, false);
    // A firewall may silently drop an idle connection.
    response.socket.setKeepAlive(true, 10_000);
    return response;
  }

  close(): void {
    this.#isClosed = true;
    this.#agents.plain.destroy();
    this.#agents.secure.destroy();
    for (const route of this.#routes.values()) route.close();
  }

  #send(request: HttpRequest, agent: http.Agent | false): Promise<http.IncomingMessage> {
    const {
      body,
      tls,
      answers,
      signal,
      proxy = findProxy(request, tls !== undefined, process.env) ?? false,
      ...head
    } = request;
    // Node.js sets no `content-length` for the body of a DELETE.
    const contentLengthHeader = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw new ClusterError('cancelled', 'the connection was closed');
      signal?.throwIfAborted();
      let hasResponse = false;
      const options = { ...head, ...tls, headers: { ...head.headers, ...contentLengthHeader }, agent, signal };
      const clientRequest =
        proxy === false
          ? (tls === undefined ? http : https).request(options)
          : this.#routeOf(proxy).request({ ...head, ...tls, signal }, tls !== undefined, contentLengthHeader);
      if (answers !== undefined) clientRequest.once('socket', (socket) => throttleResponse(socket, answers));
      clientRequest.on('response', (response) => {
        hasResponse = true;
        resolve(response);
      });
      clientRequest.on('error', (error) => {
        const wasClosedWhileIdle =
          !hasResponse && clientRequest.reusedSocket && readField(error, 'code') === 'ECONNRESET';
        if (wasClosedWhileIdle && this.#options.resends === true) resolve(this.#send(request, agent));
        else reject(error);
      });
      clientRequest.end(body);
    });
  }

  #routeOf(proxy: HttpProxy): ProxyRoute {
    const key = JSON.stringify(proxy);
    const maxSockets = this.#options.socketsMax ?? Infinity;
    const route = this.#routes.get(key) ?? new ProxyRoute(proxy, { keepAlive: true, maxSockets, timeout: idleMs });
    this.#routes.set(key, route);
    return route;
  }
}

/**
 * Builds the address, path and headers of a request to a URL. `tls` applies only to `https://`. Throws `invalid-value`
 * without quoting the URL or a header, which may be secret.
 */
export function urlToRequest(
  text: string,
  customHeaders: Readonly<Record<string, string | number>>,
  tls: ConnectTls = {},
): Omit<HttpRequest, 'method'> {
  if (!/^https?:\/\//i.test(text)) {
    throw new ClusterError('invalid-value', 'the URL must begin with http:// or https://');
  }
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const pairs = Object.entries(customHeaders).map(
    ([name, value]) => [name.toLowerCase(), String(value).trim()] as const,
  );
  const isValid = pairs.every(
    ([name, value]) => /^[\w!#$%&'*+.^`|~-]+$/.test(name) && /^[\t -~\x80-\xff]*$/.test(value),
  );
  if (url === undefined || `${url.username}${url.password}` !== '' || !isValid) {
    throw new ClusterError('invalid-value', 'the URL or a header has characters that HTTP does not allow there');
  }
  const isSecure = url.protocol === 'https:';
  return {
    host: url.hostname.replaceAll(/[[\]]/g, ''),
    port: Number(url.port === '' ? (isSecure ? 443 : 80) : url.port),
    tls: isSecure ? tls : undefined,
    path: `${url.pathname}${url.search}`,
    // Drop a `host` header, so that only the URL selects the server.
    headers: { ...defaultHeaders, ...Object.fromEntries(pairs.filter(([name]) => name !== 'host')) },
  };
}

/** Default headers, without which some servers reject a request. */
const defaultHeaders = { accept: '*/*', 'accept-encoding': 'gzip, deflate', 'user-agent': 'node' };

async function readAll(response: AsyncIterable<Uint8Array>, bytesMax: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of response) {
    size += chunk.length;
    if (size > bytesMax) throw tooLarge(bytesMax);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function decompress(bytes: Uint8Array, encoding: string, bytesMax: number): Promise<Uint8Array> {
  const name = encoding.toLowerCase();
  const [first] = bytes;
  if (first === undefined || !/^(?:gzip|x-gzip|deflate|br)$/.test(name)) return bytes;
  // Some servers omit the zlib header that `deflate` should have.
  const isRaw = name === 'deflate' && (first & 0x0f) !== 8;
  const run = name === 'br' ? promisify(brotliDecompress) : promisify(isRaw ? inflateRaw : unzip);
  return run(bytes, { maxOutputLength: bytesMax }).catch((error: unknown) => {
    throw readField(error, 'code') === 'ERR_BUFFER_TOO_LARGE' ? tooLarge(bytesMax) : error;
  });
}

function tooLarge(bytesMax: number): ClusterError {
  return new ClusterError('too-large', `the answer has more than ${bytesMax} bytes`);
}
