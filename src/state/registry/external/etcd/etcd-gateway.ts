import type { IncomingMessage } from 'node:http';
import type { Address } from '../../../../base/address.ts';
import { ClusterError, errorText, readField } from '../../../../base/errors.ts';
import { WarningLog } from '../../../../base/warning-log.ts';
import type { RegistryContext } from '../../api/registry-backend.ts';
import type { ServerListOptions } from '../../store-options.ts';
import { ServerList } from '../server-list.ts';
import { awaitStore, resultUnknown, unavailable } from '../store-calls.ts';
import { HttpClient, type HttpRequest } from '../../../../io/http-client/http-client.ts';
import { WatchedTls } from '../../../../io/tls/certificates.ts';
import { onAbort } from '../../../../base/abort-listener.ts';

/** Plain-text responses of a misconfigured server, which has not run the call, each with advice for the operator. */
const setupErrors: readonly (readonly [response: RegExp, advice: string])[] = [
  [
    /^404 page not found/,
    'its JSON gateway is off, or it is older than 3.4; add enable-grpc-gateway: true to its config file',
  ],
  [
    /^CommonName of client/,
    'with logins on, its gateway refuses a client certificate that has a common name; use one without, and give username and password',
  ],
  [/^Client sent an HTTP request to an HTTPS server/, 'it needs TLS; begin its address with https://'],
];

const quotaMessage =
  'etcd has reached its quota; run etcdctl compact, defrag and alarm disarm, and start it with --auto-compaction-retention=1h';

/**
 * The HTTP client through which `EtcdBackend` reaches the JSON gateway of etcd 3.4 or later. It logs in, fails over
 * between the servers, and converts their errors. It retries a call only if the server certainly did not run it.
 */
export class EtcdGateway {
  readonly root: string;
  readonly #context: RegistryContext;
  readonly #options: ServerListOptions;
  readonly #servers: ServerList;
  readonly #tls: WatchedTls | undefined;
  /** The response limit is close to the maximum string length of JavaScript. */
  readonly #client = new HttpClient({ responseBytesMax: 500_000_000, socketsMax: 128 });
  readonly #watches = new Set<AbortController>();
  readonly #errorLog: WarningLog;
  #token: string | undefined;
  #login: Promise<void> | undefined;

  constructor(context: RegistryContext, options: ServerListOptions) {
    this.#context = context;
    this.#options = options;
    this.#errorLog = new WarningLog(context.clock, context.logger);
    this.#servers = new ServerList(options, 2379);
    this.root = this.#servers.root;
    this.#tls = this.#servers.tls && new WatchedTls(this.#servers.tls, context);
  }

  /**
   * Makes one call. If the server does not respond within `timeoutMs`, the call fails and the next one uses another
   * server.
   */
  async call(path: string, body: object, timeoutMs: number = this.#context.timeoutMs): Promise<unknown> {
    for (let attempt = 0; ; attempt += 1) {
      try {
        await this.#logIn();
        return await this.#post(path, body, timeoutMs);
      } catch (error) {
        // `unavailable` means that the call did not run, so try each of the other servers.
        if (attempt >= this.#servers.count || readField(error, 'code') !== 'unavailable') throw error;
      }
    }
  }

  /** Calls `onResult` for each message of a watch. It ends only by rejecting. */
  async watch(body: object, signal: AbortSignal, onResult: (result: unknown) => void): Promise<never> {
    await this.#logIn();
    const request = await this.#toRequest(this.#servers.current, 'watch', body);
    const ended = new AbortController();
    const unlisten = onAbort(signal, () => ended.abort(signal.reason));
    this.#watches.add(ended);
    try {
      const opened = this.#client.stream({ ...request, signal: ended.signal });
      const input = await awaitStore(this.#context.clock, this.#context.timeoutMs, opened);
      for await (const line of linesOf(input)) {
        const result = readField(this.#parse(line, input.statusCode), 'result');
        const reason = readField(result, 'cancel_reason');
        if (typeof reason === 'string') throw this.#toError(reason);
        onResult(result);
      }
      throw unavailable('etcd', 'the watch has ended');
    } catch (error) {
      ended.signal.throwIfAborted();
      throw error;
    } finally {
      unlisten();
      this.#watches.delete(ended);
      ended.abort();
    }
  }

  close(): void {
    this.#endWatches();
    this.#client.close();
    this.#tls?.stop();
  }

  async #logIn(): Promise<void> {
    const { username: name, password = '' } = this.#options;
    if (name === undefined || this.#token !== undefined) return;
    this.#login ??= this.#post('auth/authenticate', { name, password: String(password) }, this.#context.timeoutMs)
      .then((response) => void (this.#token = String(readField(response, 'token'))))
      .finally(() => (this.#login = undefined));
    await this.#login;
  }

  async #post(path: string, body: object, timeoutMs: number): Promise<unknown> {
    const server = this.#servers.current;
    const request = await this.#toRequest(server, path, body);
    const ended = new AbortController();
    try {
      const responding = this.#client.request({ ...request, signal: ended.signal });
      const { status, text } = await awaitStore(this.#context.clock, timeoutMs, responding);
      const [, advice] = setupErrors.find(([response]) => status >= 400 && status < 500 && response.test(text)) ?? [];
      if (advice !== undefined) throw unavailable(`etcd at ${this.#servers.markFailed(server)}`, advice);
      const response = this.#parse(text, status);
      if (status !== 200) throw new Error(`HTTP status ${status}`);
      return response;
    } catch (error) {
      if (error instanceof ClusterError) throw error;
      ended.abort();
      // A watch cannot detect that its server hangs, so end all watches too.
      this.#endWatches();
      // If no connection was made, or the server has no leader, the call certainly did not run. Otherwise its result is
      // unknown.
      const wasRefused = /^(?:connect|getaddrinfo) |: no leader$/.test(errorText(error));
      throw (wasRefused ? unavailable : resultUnknown)(`etcd at ${this.#servers.markFailed(server)}`, error);
    }
  }

  async #toRequest(server: Address, path: string, body: object): Promise<HttpRequest> {
    const tls = await this.#tls?.current();
    // With this header, a server without a leader rejects calls and ends watches.
    const headers = {
      'grpc-metadata-hasleader': 'true',
      ...(this.#token === undefined ? {} : { authorization: this.#token }),
    };
    return { ...server, tls, method: 'POST', path: `/v3/${path}`, headers, body: JSON.stringify(body) };
  }

  #parse(text: string, status = 200): unknown {
    let response: unknown;
    try {
      response = JSON.parse(text);
    } catch (cause) {
      const start = text
        .slice(0, 200)
        .replaceAll(/[\s\p{Cc}]+/gu, ' ')
        .trim();
      throw new Error(`HTTP status ${status}, and no JSON of etcd: ${start}`, { cause });
    }
    const error = readField(response, 'message') ?? readField(response, 'error');
    if (error !== undefined) throw this.#toError(errorText(error));
    return response;
  }

  /**
   * Converts an error message from etcd. A plain `Error`, rather than a `ClusterError`, means that this server is
   * unhealthy.
   */
  #toError(message: string): Error {
    if (message.includes('lease not found')) return new ClusterError('not-found', message);
    if (/too many operations|too large|larger than max/.test(message)) {
      return new ClusterError('too-large', `${message}; raise --max-txn-ops or --max-request-bytes of etcd`);
    }
    if (message.includes('database space exceeded')) {
      this.#errorLog.warn(quotaMessage, 'etcd', { why: message });
      // The outcome is unknown: etcd applies the write that triggers its quota alarm, but returns this error for it
      // too.
      return resultUnknown(message, quotaMessage);
    }
    if (!/auth|permission denied|user name/.test(message)) return new Error(message);
    // Tokens expire, so make the next attempt log in again.
    this.#token = undefined;
    return unavailable('check the username and password for etcd', message);
  }

  #endWatches(): void {
    for (const watch of this.#watches) watch.abort(unavailable('etcd', 'the server has failed'));
  }
}

async function* linesOf(response: IncomingMessage): AsyncGenerator<string> {
  let partialLine = '';
  for await (const chunk of response.setEncoding('utf8')) {
    const lines = String(chunk).split('\n');
    lines[0] = `${partialLine}${lines[0]}`;
    partialLine = lines.pop() ?? '';
    yield* lines;
  }
}
