import * as http from 'node:http';
import * as https from 'node:https';
import { text } from 'node:stream/consumers';
import type { Address } from '../../../../core/address.js';
import { ClusterError, errorText, readField } from '../../../../core/errors.js';
import type { RegistryContext } from '../../api/registry-backend.js';
import { ServerList, type ServerListOptions } from '../server-list.js';
import { awaitStore, resultUnknown, unavailable } from '../store-calls.js';

/** Calls the JSON gateway of etcd 3.4 or later. It repeats a call only if the server surely did not run it. */
export class EtcdGateway {
  readonly root: string;
  readonly #context: RegistryContext;
  readonly #options: ServerListOptions;
  readonly #servers: ServerList;
  readonly #agent: http.Agent;
  readonly #watches = new Set<http.ClientRequest>();
  #token: string | undefined;
  #login: Promise<void> | undefined;

  constructor(context: RegistryContext, options: ServerListOptions) {
    this.#context = context;
    this.#options = options;
    this.#servers = new ServerList(options, 2379);
    this.root = this.#servers.root;
    this.#agent = new (this.#servers.tls === undefined ? http : https).Agent({ keepAlive: true, maxSockets: 128 });
  }

  /** A server that hangs is left after `timeoutMs`. */
  async call(path: string, body: object, timeoutMs: number = this.#context.timeoutMs): Promise<unknown> {
    for (let attempt = 0; ; attempt += 1) {
      try {
        await this.#logIn();
        return await this.#post(path, body, timeoutMs);
      } catch (error) {
        if (attempt >= this.#servers.count || readField(error, 'code') !== 'unavailable') throw error;
      }
    }
  }

  /** Reports each message of a watch. It ends only by rejecting. */
  async watch(body: object, signal: AbortSignal, onResult: (result: unknown) => void): Promise<never> {
    await this.#logIn();
    const request = this.#request(this.#servers.current, 'watch', { agent: false, signal });
    // A firewall may drop an idle connection without a word.
    request.setSocketKeepAlive(true, 10_000);
    this.#watches.add(request);
    try {
      const input = await awaitStore(this.#context.clock, this.#context.timeoutMs, responseOf(request, body));
      for await (const line of linesOf(input)) {
        const result = readField(this.#parse(line), 'result');
        const reason = readField(result, 'cancel_reason');
        if (typeof reason === 'string') throw this.#refusal(reason);
        onResult(result);
      }
      throw unavailable('etcd', 'the watch has ended');
    } finally {
      this.#watches.delete(request);
      request.destroy();
    }
  }

  close(): void {
    this.#endWatches();
    this.#agent.destroy();
  }

  async #logIn(): Promise<void> {
    const { username: name, password = '' } = this.#options;
    if (name === undefined || this.#token !== undefined) return;
    this.#login ??= this.#post('auth/authenticate', { name, password: String(password) }, this.#context.timeoutMs)
      .then((answer) => void (this.#token = String(readField(answer, 'token'))))
      .finally(() => (this.#login = undefined));
    await this.#login;
  }

  async #post(path: string, body: object, timeoutMs: number): Promise<unknown> {
    const server = this.#servers.current;
    const request = this.#request(server, path, { agent: this.#agent });
    try {
      const response = responseOf(request, body);
      const answer = this.#parse(await awaitStore(this.#context.clock, timeoutMs, response.then(text)));
      const { statusCode } = await response;
      if (statusCode !== 200) throw new Error(`HTTP status ${statusCode}`);
      return answer;
    } catch (error) {
      if (error instanceof ClusterError) throw error;
      request.destroy();
      // A watch cannot see that its server hangs.
      this.#endWatches();
      const wasRefused = /^(?:connect|getaddrinfo) |: no leader$/.test(errorText(error));
      throw (wasRefused ? unavailable : resultUnknown)(`etcd at ${this.#servers.failed(server)}`, error);
    }
  }

  #request(server: Address, path: string, options: http.RequestOptions): http.ClientRequest {
    const { tls } = this.#servers;
    // With this header, a server without a leader refuses calls and ends watches.
    const headers = {
      'grpc-metadata-hasleader': 'true',
      ...(this.#token === undefined ? {} : { authorization: this.#token }),
    };
    return (tls === undefined ? http : https).request({
      ...server,
      ...tls,
      ...options,
      method: 'POST',
      path: `/v3/${path}`,
      headers,
    });
  }

  #parse(json: string): unknown {
    const answer: unknown = JSON.parse(json);
    const error = readField(answer, 'message') ?? readField(answer, 'error');
    if (error !== undefined) throw this.#refusal(errorText(error));
    return answer;
  }

  /** An error that is no `ClusterError` means that this server is unwell. */
  #refusal(message: string): Error {
    if (message.includes('lease not found')) return new ClusterError('not-found', message);
    if (/too many operations|too large|larger than max/.test(message)) {
      return new ClusterError('too-large', `${message}; raise --max-txn-ops or --max-request-bytes of etcd`);
    }
    if (!/auth|permission denied|user name/.test(message)) return new Error(message);
    // Tokens expire, so the next attempt logs in again.
    this.#token = undefined;
    return unavailable('check the username and password for etcd', message);
  }

  #endWatches(): void {
    for (const watch of this.#watches) watch.destroy(unavailable('etcd', 'the server has failed'));
  }
}

async function* linesOf(response: http.IncomingMessage): AsyncGenerator<string> {
  let rest = '';
  for await (const chunk of response.setEncoding('utf8')) {
    const lines = String(chunk).split('\n');
    lines[0] = `${rest}${lines[0]}`;
    rest = lines.pop() ?? '';
    yield* lines;
  }
}

function responseOf(request: http.ClientRequest, body: object): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    request.on('error', reject).once('response', resolve).end(JSON.stringify(body));
  });
}
