import type { IncomingMessage, ServerResponse } from 'node:http';
import { emptyBytes } from '../../../../base/bytes.ts';
import { after } from '../../../../base/clock.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import type { MessageOutcome, RequestRoute, TransportMessage } from '../../api/device.ts';
import { provisionUser } from '../../api/login-pass.ts';
import {
  type Accept,
  type ComponentContext,
  type ComponentSettings,
  isAccepted,
} from '../clients/component-context.ts';
import type { RequestClient } from '../clients/request-client.ts';
import { type Credentials, RequestClients } from '../clients/request-clients.ts';
import { withRouteLogin } from '../clients/request-route.ts';
import type { ConnectionService } from '../clients/socket-component.ts';
import { ByteWindow } from '../framing/byte-window.ts';
import { noHeaders } from '../framing/topic-line.ts';
import { ConnectionStream } from './connection-stream.ts';
import { findQuery, HttpFront, pipelinedMax, readCredentials, rejectConnection } from './http-front.ts';
import type { UnauthenticatedConnection } from '../../../../io/transport/unauthenticated-limit.ts';

/**
 * An object that is passed along with a message, and in which the gateway leaves the response body or the reason for a
 * refusal.
 */
type ResponseSlot = NonNullable<TransportMessage['response']>;

interface Exchange {
  readonly stream: ConnectionStream;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
}

/**
 * Serves devices over HTTP. The path is the topic: POST and PUT send a message, and GET long-polls for a command. The
 * protocol can map paths differently with `findRoute`, which also serves file downloads.
 *
 * HTTP has no sessions, so requests with the same credentials share one `RequestClient`, which is what the gateway
 * sees. The outcome of a message becomes the status of its response. Requests from web pages are refused, and a
 * connection that sends an oversized body or pipelines too many requests is closed.
 */
export class HttpService implements ConnectionService {
  readonly #context: ComponentContext;
  readonly #server: HttpFront;
  readonly #clients: RequestClients;

  constructor(context: ComponentContext, accept: Accept) {
    this.#context = context;
    this.#server = new HttpFront(context);
    this.#clients = new RequestClients(context, accept);
    this.#server.server.on('request', (request, response) => {
      const stream: unknown = request.socket;
      if (stream instanceof ConnectionStream && !stream.destroyed) this.#onRequest({ stream, request, response });
    });
  }

  onConnection(connection: Connection, unauthenticated: UnauthenticatedConnection): void {
    this.#server.add(connection, unauthenticated);
  }

  stop(): void {
    this.#clients.stop();
    this.#server.stop();
  }

  #onRequest(exchange: Exchange): void {
    const { stream, request, response } = exchange;
    const { messageBytesMax, firstMessageMs } = this.#context.settings;
    stream.pendingRequests += 1;
    if (stream.pendingRequests > pipelinedMax) {
      this.#reject(stream, 429, 'too many requests wait on one connection');
      return;
    }
    response.on('finish', () => {
      stream.pendingRequests -= 1;
      stream.deadline.reset(firstMessageMs);
    });
    const refuseSize = (): void => this.#reject(stream, 413, `a body has more than ${messageBytesMax} bytes`);
    if (Number(request.headers['content-length']) > messageBytesMax) {
      refuseSize();
      return;
    }
    const body = new ByteWindow();
    request.on('data', (chunk: Buffer) =>
      body.length + chunk.length > messageBytesMax ? refuseSize() : body.add(chunk),
    );
    request.on('end', () => {
      // Check `isRejected` and not `destroyed`: a device may close the connection while its request is still queued,
      // and that request must be served.
      if (!stream.isRejected) void this.#serve(exchange, body.view());
    });
  }

  #reject(stream: ConnectionStream, status: number, why: string): void {
    if (stream.isRejected) return;
    this.#context.reportRefusal('malformed', stream.connection.remote, why);
    rejectConnection(stream, status);
  }

  async #serve(exchange: Exchange, payload: Uint8Array): Promise<void> {
    const { stream, request, response } = exchange;
    const { method = '', headers, url = '' } = request;
    stream.deadline.reset(this.#context.settings.pollMs + this.#context.settings.firstMessageMs);
    if (!methods.includes(method)) return void response.writeHead(405, { allow: methods.join(', ') }).end();
    // Refuse browsers, because any web page that a person opens could reach a listener on the same network.
    if (headers.origin !== undefined || headers['sec-fetch-site']?.endsWith('-site') === true) {
      this.#context.reportDrop(stream.connection.remote, 'the request comes from a web page');
      return refuse(response, 'not-authorized', 'web pages cannot use this listener');
    }
    const path = findTopic(url);
    if (path === undefined) {
      this.#context.reportDrop(stream.connection.remote, 'the path has a wrong escape');
      return refuse(response, 'topic-invalid', 'the path has a wrong escape');
    }
    const { settings } = this.#context;
    const route = findRoute(request, path, settings);
    const credentials = readCredentials(request, stream.connection, settings.proxies);
    const login = toLogin(credentials, route, settings);
    const found = this.#clients.find(login);
    const client = found instanceof Promise ? await found : found;
    if (typeof client === 'string') return refuse(response, client);
    // The connection no longer counts against the limit on unauthenticated connections. The exception is a provisioning
    // request, in which a new device asks for its first secret: its proof is in the body, and has not been checked yet.
    if (route.isEnrolling !== true) stream.unauthenticated.leave();
    // The device protocol can turn a GET into messages for the gateway. For a file download, the route has a function
    // that builds the request for each chunk. For any other query, it has one fixed payload.
    if (route.payloadAt !== undefined) return this.#download(exchange, login, route.topic, route.payloadAt);
    if (method === 'GET' && route.payload === undefined) return this.#poll(exchange, client, route);
    const format = findFormat(request);
    return this.#forwardMessage(response, client, { topic: route.topic, payload: route.payload ?? payload, format });
  }

  async #forwardMessage(
    response: ServerResponse,
    client: RequestClient,
    { topic, payload, format }: Pick<TransportMessage, 'topic' | 'payload' | 'format'>,
  ): Promise<void> {
    const result: ResponseSlot = {};
    const outcome = await client.onMessage({ topic, payload, format, qos: 1, headers: noHeaders, response: result });
    if (!isAccepted(outcome)) {
      refuse(response, outcome, result.why);
      return;
    }
    response.statusCode = result.body === undefined ? 204 : 200;
    if (result.isBytes === true) response.setHeader('content-type', bytesType);
    else if ((result.body?.length ?? 0) > 0) this.#setContentType(response);
    response.end(result.body);
  }

  /**
   * Streams a file. Each chunk is requested with a separate message, so a slow reader holds only one chunk in memory,
   * and a revoked login gets no further chunks.
   */
  async #download(
    { stream, response }: Exchange,
    login: Credentials,
    topic: string,
    buildChunkRequest: NonNullable<RequestRoute['payloadAt']>,
  ): Promise<void> {
    const { pollMs, firstMessageMs } = this.#context.settings;
    // The size of the file, known once the first chunk has arrived and the headers are sent.
    let fileSize: number | undefined;
    for (let offset = 0; stream.writable; offset += downloadChunkBytes) {
      stream.deadline.reset(pollMs + firstMessageMs);
      const client = await this.#clients.find(login);
      const result: ResponseSlot = {};
      const payload = buildChunkRequest(offset, downloadChunkBytes);
      const message = { topic, payload, qos: 1, headers: noHeaders, response: result } as const;
      const outcome = typeof client === 'string' ? client : await client.onMessage(message);
      const { body = emptyBytes, fileBytes = 0, why } = result;
      // Stop if the gateway has refused the request, or if the size has changed because the file was replaced.
      if (outcome !== 'taken' || (fileSize ?? fileBytes) !== fileBytes) {
        // Once the headers are sent, the only way to signal an error is to truncate the body.
        return fileSize === undefined ? refuse(response, outcome, why) : void stream.destroy();
      }
      if (fileSize === undefined) response.writeHead(200, { 'content-type': bytesType, 'content-length': fileBytes });
      fileSize = fileBytes;
      if (offset + body.length >= fileSize) return void response.end(body);
      await writeAll(stream, response, body);
    }
    return undefined;
  }

  #setContentType(response: ServerResponse): void {
    if (this.#context.settings.isJson === true) response.setHeader('content-type', 'application/json');
  }

  /** Long-polls for a command: responds with the oldest queued one, or with an empty response after the wait. */
  #poll({ stream, request, response }: Exchange, client: RequestClient, { topic: path, waitMs }: RequestRoute): void {
    const { clock, settings } = this.#context;
    if (!stream.writable) return;
    const outcome = client.onPoll(path);
    if (outcome !== 'taken') {
      refuse(response, outcome, 'ask for the commands of your device: /{product}/{device}/command');
      return;
    }
    const requestedMs = waitMs ?? 1000 * Number(findQuery(request)?.get('wait') ?? Infinity);
    const stopWaiting = (): void => {
      cancelTimer();
      unwatch();
    };
    const endPoll = (): void => {
      stopWaiting();
      // A route with its own `waitMs` belongs to a protocol whose devices expect 408 when no command arrives.
      response.writeHead(waitMs === undefined ? 204 : 408, { 'cache-control': 'no-store' }).end();
    };
    const onCommand = (): void => {
      const command = stream.writable ? client.commandQueue.take(path) : undefined;
      if (command === undefined) return;
      stopWaiting();
      const { topic, payload } = command.message;
      // The round trip through `Buffer` replaces lone surrogates, on which `encodeURI` throws.
      const location = encodeURI(Buffer.from(`/${topic}`).toString());
      this.#setContentType(response);
      response.writeHead(200, {
        'cache-control': 'no-store',
        'content-location': location,
        'content-length': payload.length,
      });
      response.end(payload);
      command.resolve();
    };
    const cancelTimer = clock.setTimer(
      after(clock.now(), requestedMs >= 0 ? Math.min(requestedMs, settings.pollMs) : 0),
      endPoll,
    );
    // `onDismissed` is called when the cluster disconnects the device. Respond as if no command had arrived, and not
    // with 401, because the device may still have a valid password. Its next request is authenticated again.
    const unwatch = client.commandQueue.watch(path, { onCommand, onReplaced: endPoll, onDismissed: endPoll });
    response.once('close', stopWaiting);
    onCommand();
  }
}

/** Writes bytes, and resolves when the connection has accepted them or has closed. */
function writeAll(stream: ConnectionStream, response: ServerResponse, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    if (stream.destroyed) return resolve();
    stream.once('close', resolve);
    return void response.write(bytes, () => {
      stream.off('close', resolve);
      resolve();
    });
  });
}

function refuse(response: ServerResponse, outcome: MessageOutcome | 'bad-credentials', why?: string): void {
  response.statusCode = statusByOutcome[outcome] ?? 503;
  response.setHeader('content-type', 'text/plain; charset=utf-8');
  if (response.statusCode === 401) response.setHeader('www-authenticate', 'Basic realm="devices"');
  if (response.statusCode === 503) response.setHeader('retry-after', '5');
  response.end(why === undefined ? `${outcome}\n` : `${outcome}: ${why}\n`);
}

function toLogin(credentials: Credentials, route: RequestRoute, settings: ComponentSettings): Credentials {
  if (route.isEnrolling !== true) return withRouteLogin(credentials, route, settings);
  return { ...credentials, user: provisionUser, password: undefined, isEnrolling: true };
}

function findRoute(request: IncomingMessage, path: string, settings: ComponentSettings): RequestRoute {
  const route = settings.findRoute?.({
    path,
    method: request.method === 'GET' ? 'fetch' : 'send',
    findQuery: (name) => findQuery(request)?.get(name) ?? undefined,
  });
  return route ?? { topic: path };
}

function findFormat({ headers }: IncomingMessage): TransportMessage['format'] {
  return formats.get(headers['content-type']?.split(';')[0]?.trim().toLowerCase());
}

function findTopic(url: string): string | undefined {
  const query = url.indexOf('?');
  const path = url.slice(1, query < 0 ? undefined : query);
  const topic = path.endsWith('/') ? path.slice(0, -1) : path;
  try {
    return topic.includes('%') ? decodeURIComponent(topic) : topic;
  } catch {
    // The caller responds with an error about the invalid escape.
    return undefined;
  }
}

const bytesType = 'application/octet-stream';
/** Size of a download chunk. A slow device must read this much before the deadline of its connection. */
const downloadChunkBytes = 65_536;
const methods = ['GET', 'POST', 'PUT'];
const formats = new Map<string | undefined, TransportMessage['format']>([
  ['application/cbor', 'cbor'],
  ['application/senml+json', 'senml+json'],
  ['application/senml+cbor', 'senml+cbor'],
]);
const statusByOutcome: Readonly<Record<string, number>> = {
  'payload-invalid': 400,
  'bad-credentials': 401,
  'not-authorized': 403,
  'topic-invalid': 404,
};
