import { type IncomingMessage, request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { readVariable } from '../../config/settings.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { ClusterError, errorText, isErrorCode, readField } from '../../base/errors.ts';
import { waitMaxMs } from '../../base/limits.ts';
import type { Terminal } from '../../host/commands/terminal.ts';
import type { Login } from './saved-login.ts';

/**
 * Time added to the timeout of a request. The console uses the same timeout as the command, and its error is more
 * informative than ours.
 */
const graceMs = 1000;

/**
 * The HTTP client with which a command of the command line talks to a *console*, the web server of a node, when the
 * user has a login instead of the cluster key. It follows no redirect, so a secret goes to no other server.
 */
export class ConsoleClient {
  readonly #url: string;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #stopController = new AbortController();
  readonly #interruptSignal: AbortSignal;

  /** `authorization` is the value of that header. Throws `insecure-address` if it would cross a network unencrypted. */
  constructor(url: string, authorization: string | undefined, { env, signal }: Pick<Terminal, 'env' | 'signal'>) {
    checkEncrypted(url, env);
    this.#url = url;
    this.#interruptSignal = signal;
    this.#headers = { 'content-type': 'application/json', ...(authorization !== undefined && { authorization }) };
  }

  /**
   * Sends a GET, or a POST if there is a body, to a path below `api/`. The response is trusted to have the type of its
   * operation.
   */
  request<Result>(path: string, body: object | undefined, timeoutMs: number): Promise<Result>;
  async request(path: string, body: object | undefined, timeoutMs: number): Promise<unknown> {
    const timeout = AbortSignal.timeout(Math.min(Math.ceil(timeoutMs) + graceMs, waitMaxMs));
    try {
      return await this.#readJson(await this.#send(path, body, timeout));
    } catch (cause) {
      if (!timeout.aborted) throw ClusterError.from(cause, 'link-lost');
      throw new ClusterError('deadline-exceeded', `${this.#url} has not answered in ${timeoutMs} ms`, { cause });
    }
  }

  /** Yields the items of a path that responds with server-sent events, until the signal aborts. */
  items<Item>(path: string, body: object | undefined, signal?: AbortSignal): AsyncIterable<Item>;
  async *items(path: string, body: object | undefined, signal?: AbortSignal): AsyncIterable<unknown> {
    let response: IncomingMessage | undefined;
    try {
      response = await this.#send(path, body, signal);
      if (response.statusCode !== 200) await this.#readJson(response);
      let eventName = '';
      for await (const line of createInterface({ input: response })) {
        if (line.startsWith('event: ')) eventName = line.slice('event: '.length);
        if (!line.startsWith('data: ')) continue;
        const data: unknown = JSON.parse(line.slice('data: '.length));
        if (eventName === 'end') return;
        if (eventName === 'failed') throw toError(data);
        yield data;
      }
      throw new ClusterError('link-lost', `${this.#url} has ended the answer`);
    } catch (error) {
      if (signal?.aborted !== true) throw ClusterError.from(error, 'link-lost');
    } finally {
      response?.destroy();
    }
  }

  /** Aborts all pending requests. */
  stop(): void {
    this.#stopController.abort();
  }

  #send(path: string, body: object | undefined, requestSignal: AbortSignal | undefined): Promise<IncomingMessage> {
    const send = this.#url.startsWith('https:') ? httpsRequest : httpRequest;
    const signal = AbortSignal.any([
      this.#stopController.signal,
      this.#interruptSignal,
      ...(requestSignal === undefined ? [] : [requestSignal]),
    ]);
    const options = { method: body === undefined ? 'GET' : 'POST', headers: this.#headers, signal };
    return new Promise((resolve, reject) => {
      send(`${this.#url}api/${path}`, options, resolve)
        .on('error', (cause) => {
          reject(
            new ClusterError('unavailable', `no console answers at ${this.#url} (${errorText(cause)})`, { cause }),
          );
        })
        .end(body && JSON.stringify(body));
    });
  }

  async #readJson(response: IncomingMessage): Promise<unknown> {
    const { statusCode: status, headers } = response;
    const body = await text(response);
    if (headers['content-type']?.includes('json') !== true) {
      throw new ClusterError('unavailable', `${this.#url} is not a console: it responds with status ${status}`);
    }
    const value: unknown = JSON.parse(body);
    if (status === 200) return value;
    const isPasswordLogin = this.#headers['authorization']?.startsWith('Basic') === true;
    throw toError(readField(value, 'error'), status === 401 && !isPasswordLogin ? '; use scalebus login' : '');
  }
}

/** Throws `insecure-address` unless secrets may be sent to the URL. */
export function checkEncrypted(url: string, env: Terminal['env']): void {
  const { protocol, hostname } = new URL(url);
  if (protocol === 'https:' || isLoopbackHost(hostname.replace(/^\[(.*)\]$/, '$1'))) return;
  if (readVariable(env, 'SCALEBUS_PLAIN_HTTP') === 'true') return;
  const remedy = 'use https, or set SCALEBUS_PLAIN_HTTP=true if the network is safe';
  throw new ClusterError('insecure-address', `others could read passwords and tokens on the way to ${url}: ${remedy}`);
}

/** Converts an error body. A body without a code reports that the login has ended, and becomes `unauthorized`. */
function toError(body: unknown, advice = ''): ClusterError {
  const code = readField(body, 'code') ?? 'unauthorized';
  const errorCode = typeof code === 'string' && isErrorCode(code) ? code : 'remote';
  return new ClusterError(errorCode, String(readField(body, 'message')) + advice, {
    details: readField(body, 'details'),
  });
}

/** Creates a client that sends the token of a login. */
export function openClient({ url, token }: Login, terminal: Pick<Terminal, 'env' | 'signal'>): ConsoleClient {
  return new ConsoleClient(url, token === undefined ? undefined : `Bearer ${token}`, terminal);
}
