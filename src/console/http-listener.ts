import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { CancelSource } from '../base/cancel.ts';
import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import { every } from '../base/time/every.ts';
import type { ConsoleApp, ConsoleParts } from './console-app.ts';
import { refusal } from './error-response.ts';
import type { ConsoleRequest, LiveResponse, PlainResponse } from './http-message.ts';
import { emptyBytes } from '../base/bytes.ts';
import type { ConsolePort } from './access/console-port.ts';
import { findCorsOrigin, originToHeaders } from './access/cors.ts';
import { RequestBody } from './request-body.ts';
import { SlowReader, type UnreadBytes } from '../io/transport/unread-bytes.ts';

/** Maximum number of bytes buffered for a slow viewer. */
const waitingBytesMax = 1024 * 1024;
/** Maximum number of concurrent viewers of live data. */
const viewersMax = 100;
/** Interval of heartbeats in a live response. Proxies close idle connections, nginx after 60 s. */
const heartbeatMs = 15_000;
/** A comment, which readers of server-sent events skip. */
const heartbeat = ':\n\n';
const clientGone = 'the client has gone';

/**
 * Security headers of every response. The page loads nothing from other sites, and no other site may show it in a
 * frame.
 */
const securityHeaders: Readonly<Record<string, string>> = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; " +
    "form-action 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'permissions-policy': 'camera=(), microphone=(), geolocation=()',
  'referrer-policy': 'same-origin',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-store',
};

/** `no-transform` stops compressing middleware from buffering the events, and `x-accel-buffering` stops nginx. */
const liveHeaders: Readonly<Record<string, string>> = {
  ...securityHeaders,
  'content-type': 'text/event-stream',
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

/**
 * Connects the console, the web page and HTTP API of a node, to Node's HTTP server, or to any framework that accepts a
 * request listener. It converts each request for `ConsoleApp`, and writes the response.
 *
 * A *live response* is a stream of server-sent events, and a *viewer* is a client that has one open. Bytes that a
 * client has not read yet are tracked by a `SlowReader`, which closes the connection if slow clients hold too
 * much memory.
 */
export class HttpListener {
  readonly #app: ConsoleApp;
  readonly #logger: Logger;
  readonly #port: ConsolePort;
  readonly #unread: UnreadBytes;
  readonly #clock: Clock;
  readonly #corsOrigins: readonly string[] | undefined;
  readonly #slowReaders = new WeakMap<Socket, SlowReader>();
  readonly #closeTokens = new WeakMap<Socket, CancelSource>();
  readonly #viewers = new Set<ServerResponse>();
  /** The live responses that have their own limit, and do not count against `viewersMax`. */
  readonly #selfLimited = new Set<ServerResponse>();

  constructor(
    app: ConsoleApp,
    { clock, logger, corsOrigins }: Pick<ConsoleParts, 'clock' | 'logger' | 'corsOrigins'>,
    port: ConsolePort,
    unread: UnreadBytes,
  ) {
    this.#clock = clock;
    this.#corsOrigins = corsOrigins;
    this.#unread = unread;
    this.#port = port;
    this.#logger = logger;
    this.#app = app;
  }

  readonly handle: RequestListener = (request, response) => {
    this.#handle(request, response).catch((error: unknown) => {
      this.#logger.warn('an HTTP request could not be answered', { error });
      if (!response.headersSent) response.writeHead(500, securityHeaders);
      response.end();
    });
  };

  /** Ends the live responses, which would never end by themselves. */
  stop(): void {
    for (const response of [...this.#viewers, ...this.#selfLimited]) response.end();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const gone = new CancelSource();
    response.on('close', () => gone.cancel(clientGone));
    // A pipelined response that waits behind another one has no socket yet, and gets no `close` event if the client
    // leaves.
    if (response.socket === null) gone.listen(this.#closeTokenOf(request.socket).listen(() => gone.cancel(clientGone)));
    // Only a TLS socket has the property `encrypted`.
    if ('encrypted' in request.socket) response.setHeader('strict-transport-security', 'max-age=86400');
    const mountName = findMountWithoutSlash(request);
    if (mountName !== undefined) {
      response.writeHead(308, { location: `./${mountName}/` }).end();
      return;
    }
    const body = new RequestBody(request);
    const consoleRequest = toRequest(request, gone, this.#port.findClient(request));
    const origin = findCorsOrigin(consoleRequest, this.#corsOrigins);
    if (origin !== undefined) {
      for (const [name, value] of Object.entries(originToHeaders(origin))) response.setHeader(name, value);
    }
    const result = await this.#app.respond(consoleRequest, {
      read: (bytesMax) => body.read(bytesMax),
      onLogin: () => this.#port.onLogin(request.socket),
    });
    body.discard();
    if (gone.cancelled) return;
    // Behind a TCP load balancer, a client that kept its connection would stay with a stopping node.
    if (!body.leavesConnectionUsable || this.#app.isStopping) response.setHeader('connection', 'close');
    // Only a live response has `run`.
    if ('run' in result) await this.#runLive(response, result, gone);
    else this.#countUnread(response, writePlain(response, result, request.method === 'HEAD'));
  }

  /**
   * Counts a body that the client has not read yet in the connection's `SlowReader`. It is passed by reference,
   * so that the files of the page, which are the same bytes for all clients, count only once.
   */
  #countUnread(response: ServerResponse, body: Uint8Array): void {
    if (response.writableLength === 0) return;
    const reader = this.#readerOf(response.req.socket);
    response.once('close', () => reader.release(body));
    reader.hold(body);
  }

  /**
   * Returns the tracker of a socket's unread bytes. It ends with the socket, because a pipelined response gets no
   * `close` event.
   */
  #readerOf(socket: Socket): SlowReader {
    const existing = this.#slowReaders.get(socket);
    if (existing !== undefined) return existing;
    const reader = new SlowReader(this.#unread, () => socket.destroy());
    this.#slowReaders.set(socket, reader);
    this.#closeTokenOf(socket).listen(() => reader.end());
    return reader;
  }

  /** Returns a token that is cancelled when the socket closes. All requests of a socket share this one listener. */
  #closeTokenOf(socket: Socket): CancelSource {
    const existing = this.#closeTokens.get(socket);
    if (existing !== undefined) return existing;
    const closing = new CancelSource();
    this.#closeTokens.set(socket, closing);
    if (socket.destroyed) closing.cancel();
    else socket.once('close', () => closing.cancel());
    return closing;
  }

  async #runLive(
    response: ServerResponse,
    { run, hasOwnLimit = false }: LiveResponse,
    gone: CancelSource,
  ): Promise<void> {
    if (!hasOwnLimit && this.#viewers.size >= viewersMax) {
      writePlain(response, refusal(503, `${viewersMax} others look at live data already`), false);
      return;
    }
    response.writeHead(200, liveHeaders);
    response.flushHeaders();
    // One connection can have several live responses, so each tracks its own unread bytes.
    const reader = new SlowReader(this.#unread, () => response.req.socket.destroy());
    const count = (): void => reader.count(response.writableLength);
    gone.listen(() => reader.end());
    const send = (text: string | Uint8Array): boolean => {
      if (response.writableEnded || response.writableLength > waitingBytesMax) return false;
      response.write(text, count);
      count();
      return true;
    };
    gone.listen(every(this.#clock, heartbeatMs, () => send(heartbeat)));
    const openResponses = hasOwnLimit ? this.#selfLimited : this.#viewers;
    openResponses.add(response);
    try {
      await run(send, gone);
    } finally {
      openResponses.delete(response);
    }
    response.end();
  }
}

/**
 * Returns the last segment of the mount path if the request omitted the final slash. Express passes `/cluster` as `/`
 * to a handler mounted there, but the page needs the slash, because it loads its files by relative URLs.
 */
function findMountWithoutSlash(request: IncomingMessage): string | undefined {
  const original: unknown = Reflect.get(request, 'originalUrl');
  return request.url === '/' && typeof original === 'string' ? /\/([\w.~%-]+)$/.exec(original)?.[1] : undefined;
}

/** Converts a request of Node's server to a `ConsoleRequest` without its body. */
export function toRequest(request: IncomingMessage, gone: CancelSource, from: string): ConsoleRequest {
  const { method = 'GET', url = '/', headers, socket } = request;
  const queryStart = url.indexOf('?');
  return {
    method,
    path: queryStart < 0 ? url : url.slice(0, queryStart),
    query: new URLSearchParams(queryStart < 0 ? '' : url.slice(queryStart + 1)),
    headers,
    from,
    isSecure: 'encrypted' in socket,
    body: emptyBytes,
    gone,
  };
}

/** Writes a response, and returns the bytes that were sent as its body. */
function writePlain(response: ServerResponse, result: PlainResponse, isHead: boolean): Uint8Array {
  const { status, type, body, headers } = result;
  const bytes = typeof body === 'string' ? new TextEncoder().encode(body) : body;
  response.writeHead(status, { ...securityHeaders, 'content-type': type, 'content-length': bytes.length, ...headers });
  response.end(isHead ? undefined : bytes);
  return isHead ? emptyBytes : bytes;
}
