import { bytesToBase64 } from '../../../base/base64.js';
import { textToBytes } from '../../../base/text.js';
import { within } from '../../../base/time/waiting.js';
import { type HttpResponse, HttpClient } from '../../../io/http-client/http-client.js';
import { firstHost, type Refusal, toError, toRefusal } from '../../bridges/api/feature-bridge.js';
import type { DatabasePlace } from './history-database.js';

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
  /** @defaultValue `DatabasePlace.timeoutMs` */
  readonly timeoutMs?: number | undefined;
}

/**
 * Sends POST requests to a database. The last segment of the URL path is the database name, and anything before it is
 * the path prefix of a proxy.
 */
export class HttpDatabase {
  readonly #place: DatabasePlace;
  readonly #dialect: HttpDialect;
  readonly #client = new HttpClient({ answerBytesMax: 64 * 1024 * 1024, resends: true });

  constructor(place: DatabasePlace, dialect: HttpDialect) {
    this.#place = place;
    this.#dialect = dialect;
  }

  /** Resolves with the response body. Rejects for a status of 300 or above. */
  async request(request: DatabaseRequest): Promise<string> {
    const answer = await this.#post(request);
    if (answer.status >= 300) throw toError(answer, this.#place.clock.wallMs());
    return answer.text;
  }

  /** Sends rows, with the result that `HistoryDatabase.write` specifies. */
  async insert(request: DatabaseRequest): Promise<Refusal | undefined> {
    const answer = await this.#post(request);
    if (answer.status < 300) return undefined;
    const wallMs = this.#place.clock.wallMs();
    const refusal = toRefusal(answer, wallMs);
    // All rows have the same form, so an unclear error is unlikely to be caused by one of them.
    if (refusal.kind === 'unclear') throw toError(answer, wallMs);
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
    timeoutMs = this.#place.timeoutMs,
  }: DatabaseRequest): Promise<HttpResponse> {
    const { clock, openServer } = this.#place;
    const { ports, parameter } = this.#dialect;
    const server = await openServer();
    const { tls, username, password } = server;
    const [, root = '', database = '', given] = /^([^?]*)\/([^/?]+)\/?(?:\?(.*))?$/s.exec(server.path) ?? [];
    const query = new URLSearchParams(given);
    for (const [name, value] of Object.entries(parameters)) query.set(name, value);
    query.set(parameter, decodeURIComponent(database));
    const basic = `Basic ${bytesToBase64(textToBytes(`${username}:${password ?? ''}`))}`;
    const authorization = username === undefined ? password && `Token ${password}` : basic;
    const abort = new AbortController();
    const answer = this.#client.request({
      ...firstHost(server, ports[tls === undefined ? 0 : 1]),
      tls,
      method: 'POST',
      path: `${root}${path}?${query.toString()}`,
      headers: { 'user-agent': 'scalebus', 'content-type': contentType, ...(authorization && { authorization }) },
      body,
      signal: abort.signal,
    });
    return within(clock, timeoutMs, answer, 'the database gave no answer').catch((error: unknown) => {
      abort.abort();
      throw error;
    });
  }
}
