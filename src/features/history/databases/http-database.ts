import { bytesToBase64 } from '../../../base/base64.ts';
import { textToBytes } from '../../../base/text.ts';
import { within } from '../../../base/time/waiting.ts';
import { type HttpResponse, HttpClient } from '../../../io/http-client/http-client.ts';
import { firstHost, type Refusal, toError, toRefusal } from '../../bridges/api/feature-bridge.ts';
import type { DatabaseConfig } from './history-database.ts';

/** The settings that differ between the databases with an HTTP API. */
export interface HttpDialect {
  /** Default ports without and with TLS. */
  readonly ports: readonly [plain: number, secure: number];
  /** Name of the query parameter that selects the database. */
  readonly parameter: string;
}

export interface DatabaseRequest {
  readonly path: string;
  readonly parameters: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array;
  readonly contentType?: string;
  /** @defaultValue `DatabaseConfig.timeoutMs` */
  readonly timeoutMs?: number | undefined;
}

/**
 * Sends POST requests to a database. The last segment of the URL path is the database name, and anything before it is
 * the path prefix of a proxy.
 */
export class HttpDatabase {
  readonly #config: DatabaseConfig;
  readonly #dialect: HttpDialect;
  readonly #client = new HttpClient({ responseBytesMax: 64 * 1024 * 1024, resends: true });

  constructor(config: DatabaseConfig, dialect: HttpDialect) {
    this.#config = config;
    this.#dialect = dialect;
  }

  /** Resolves with the response body. Rejects for a status of 300 or above. */
  async request(request: DatabaseRequest): Promise<string> {
    const response = await this.#post(request);
    if (response.status >= 300) throw toError(response, this.#config.clock.wallMs());
    return response.text;
  }

  /** Sends rows. Resolves with a refusal if the server rejects them, and with `undefined` on success. */
  async insert(request: DatabaseRequest): Promise<Refusal | undefined> {
    const response = await this.#post(request);
    if (response.status < 300) return undefined;
    const wallMs = this.#config.clock.wallMs();
    const refusal = toRefusal(response, wallMs);
    // `unclear` means that the response does not say whether a row or the server is to blame. All rows have the same
    // form, so assume the server.
    if (refusal.kind === 'unclear') throw toError(response, wallMs);
    return refusal;
  }

  close(): Promise<void> {
    return Promise.resolve(this.#client.close());
  }

  async #post({
    path,
    parameters,
    body,
    contentType = 'text/plain; charset=utf-8',
    timeoutMs = this.#config.timeoutMs,
  }: DatabaseRequest): Promise<HttpResponse> {
    const { clock, openServer } = this.#config;
    const { ports, parameter } = this.#dialect;
    const server = await openServer();
    const { tls, username, password } = server;
    const [, proxyPrefix = '', database = '', urlQuery] = /^([^?]*)\/([^/?]+)\/?(?:\?(.*))?$/s.exec(server.path) ?? [];
    const query = new URLSearchParams(urlQuery);
    for (const [name, value] of Object.entries(parameters)) query.set(name, value);
    query.set(parameter, decodeURIComponent(database));
    const basic = `Basic ${bytesToBase64(textToBytes(`${username}:${password ?? ''}`))}`;
    const authorization = username === undefined ? password && `Token ${password}` : basic;
    const abort = new AbortController();
    const response = this.#client.request({
      ...firstHost(server, ports[tls === undefined ? 0 : 1]),
      tls,
      method: 'POST',
      path: `${proxyPrefix}${path}?${query.toString()}`,
      headers: { 'user-agent': 'scalebus', 'content-type': contentType, ...(authorization && { authorization }) },
      body,
      signal: abort.signal,
    });
    return within(clock, timeoutMs, response, 'the database gave no answer').catch((error: unknown) => {
      abort.abort();
      throw error;
    });
  }
}
