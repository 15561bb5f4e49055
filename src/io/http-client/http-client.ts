import http from 'node:http';
import https from 'node:https';
import { promisify } from 'node:util';
import { brotliDecompress, inflateRaw, unzip } from 'node:zlib';
import { onAbort } from '../../base/abort-listener.js';
import type { Address } from '../../base/address.js';
import { ClusterError, readField } from '../../base/errors.js';
import type { TurnBudget } from '../../base/time/turn-budget.js';
import type { ConnectTls } from '../tls/tls-options.js';
import { decodeAnswer } from './answer-text.js';
import { findProxy, type HttpProxy } from './find-proxy.js';
import { ProxyRoute } from './proxy-route.js';
import { throttleAnswer } from './throttle-answer.js';

/** One request. With `tls` it is HTTPS. */
export interface HttpRequest extends Address {
  readonly tls: ConnectTls | undefined;
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array | undefined;
  /** `false`: none. @defaultValue the one that the variables of the process name */
  readonly proxy?: HttpProxy | false | undefined;
  /** Ends the request and its connection. Give the deadline here, unless `close` is called at the deadline. */
  readonly signal?: AbortSignal | undefined;
  /** Limits the answers that are read in one turn of the event loop. */
  readonly answers?: TurnBudget | undefined;
}

/** One answer. */
export interface HttpAnswer {
  readonly status: number;
  readonly contentType: string;
  /** The body in its charset, without a byte order mark. */
  readonly text: string;
  /** The header `Retry-After`. */
  readonly retryAfter?: string | undefined;
}

/** How a client works. */
export interface HttpClientOptions {
  /** A larger answer fails with `too-large`. The limit also holds after decompression. */
  readonly answerBytesMax: number;
  /** The most connections to one server, until `close`. Tunnels of a proxy do not count. @defaultValue no limit, and idle ones end after 5 s */
  readonly socketsMax?: number;
  /** Sends a request again if the server has closed an idle connection just then. It may run twice. @defaultValue false */
  readonly resends?: boolean;
}

/** As for the shared agents of Node.js. */
const idleMs = 5000;

/** Sends requests over connections that stay open. It follows no redirects, which could take a login elsewhere. */
export class HttpClient {
  readonly #options: HttpClientOptions;
  readonly #agents: { readonly plain: http.Agent; readonly secure: https.Agent };
  /** Proxies come from settings, so there are few. */
  readonly #routes = new Map<string, ProxyRoute>();
  #isClosed = false;

  constructor(options: HttpClientOptions) {
    this.#options = options;
    // The shared agents of Node.js may have a proxy, and would give it the requests and logins that must not go there.
    const limit = options.socketsMax === undefined ? { timeout: idleMs } : { maxSockets: options.socketsMax };
    const own = { keepAlive: true, ...limit };
    this.#agents = { plain: new http.Agent(own), secure: new https.Agent(own) };
  }

  /** Resolves with the whole answer, whatever its status is. Rejects with the reason of the signal, or with the error of the socket. */
  async request(request: HttpRequest): Promise<HttpAnswer & { readonly bytes: Uint8Array }> {
    const { answerBytesMax } = this.#options;
    try {
      const response = await this.#send(request, request.tls === undefined ? this.#agents.plain : this.#agents.secure);
      const { 'content-type': contentType = '', 'content-encoding': encoding = '' } = response.headers;
      const bytes = await decompress(await readAll(response, answerBytesMax), encoding, answerBytesMax);
      // An answer without a length ends with its connection, also if the signal has closed that.
      request.signal?.throwIfAborted();
      const answer = { status: response.statusCode ?? 0, contentType, text: decodeAnswer(bytes, contentType), bytes };
      const retryAfter = response.headers['retry-after'];
      return retryAfter === undefined ? answer : { ...answer, retryAfter };
    } catch (error) {
      request.signal?.throwIfAborted();
      throw error;
    }
  }

  /** Opens a connection for an answer that does not end. The signal of the request closes it. */
  async stream(request: HttpRequest & { readonly signal: AbortSignal }): Promise<http.IncomingMessage> {
    const response = await this.#send(request, false);
    // A firewall may drop an idle connection without a word.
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
    // Node.js gives no length to the body of a DELETE.
    const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw new ClusterError('cancelled', 'the connection was closed');
      signal?.throwIfAborted();
      let isAnswered = false;
      const options = { ...head, ...tls, headers: { ...head.headers, ...length }, agent };
      const sent =
        proxy === false
          ? (tls === undefined ? http : https).request(options)
          : this.#routeOf(proxy).request({ ...head, ...tls, signal }, tls !== undefined, length);
      if (signal !== undefined && proxy === false) destroyOnAbort(sent, signal);
      if (answers !== undefined) sent.once('socket', (socket) => throttleAnswer(socket, answers));
      sent.on('response', (response) => {
        isAnswered = true;
        resolve(response);
      });
      sent.on('error', (error) => {
        const wasIdle = !isAnswered && sent.reusedSocket && readField(error, 'code') === 'ECONNRESET';
        if (wasIdle && this.#options.resends === true) resolve(this.#send(request, agent));
        else reject(error);
      });
      sent.end(body);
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
 * The place and the headers of a request to a URL. `tls` counts only for `https://`. Throws `invalid-value`, without the URL or a header,
 * which may be secret.
 */
export function urlToRequest(
  text: string,
  given: Readonly<Record<string, string | number>>,
  tls: ConnectTls = {},
): Omit<HttpRequest, 'method'> {
  if (!/^https?:\/\//i.test(text)) {
    throw new ClusterError('invalid-value', 'the URL must begin with http:// or https://');
  }
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const pairs = Object.entries(given).map(([name, value]) => [name.toLowerCase(), String(value).trim()] as const);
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
    // The URL alone says which server is meant.
    headers: { ...usualHeaders, ...Object.fromEntries(pairs.filter(([name]) => name !== 'host')) },
  };
}

/** Some servers refuse a request without these. */
const usualHeaders = { accept: '*/*', 'accept-encoding': 'gzip, deflate', 'user-agent': 'node' };

/** The option `signal` and `for await` both use `stream.finished`. With it, Node.js 24 keeps a finished request until a full garbage collection. */
function destroyOnAbort(request: http.ClientRequest, signal: AbortSignal): void {
  request.once(
    'close',
    onAbort(signal, (reason) => request.destroy(reason)),
  );
}

/** See `destroyOnAbort` for why it does not iterate. */
function readAll(response: http.IncomingMessage, bytesMax: number): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const chunks: Uint8Array[] = [];
    let size = 0;
    const fail = (): void =>
      reject(response.errored ?? new Error('the connection has closed before the end of the answer'));
    if (response.destroyed) return fail();
    response.on('data', (chunk: Uint8Array) => {
      size += chunk.length;
      if (size > bytesMax) response.destroy(tooLarge(bytesMax));
      else chunks.push(chunk);
    });
    response.on('end', () => resolve(Buffer.concat(chunks)));
    response.on('error', reject);
    response.on('close', () => (response.readableEnded ? undefined : fail()));
  });
}

async function decompress(bytes: Uint8Array, encoding: string, bytesMax: number): Promise<Uint8Array> {
  const name = encoding.toLowerCase();
  const [first] = bytes;
  if (first === undefined || !/^(?:gzip|x-gzip|deflate|br)$/.test(name)) return bytes;
  // Some servers leave out the header that `deflate` should have.
  const isRaw = name === 'deflate' && (first & 0x0f) !== 8;
  const run = name === 'br' ? promisify(brotliDecompress) : promisify(isRaw ? inflateRaw : unzip);
  return run(bytes, { maxOutputLength: bytesMax }).catch((error: unknown) => {
    throw readField(error, 'code') === 'ERR_BUFFER_TOO_LARGE' ? tooLarge(bytesMax) : error;
  });
}

function tooLarge(bytesMax: number): ClusterError {
  return new ClusterError('too-large', `the answer has more than ${bytesMax} bytes`);
}
