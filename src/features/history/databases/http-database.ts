import { bytesToBase64 } from '../../../base/base64.js';
import { textToBytes } from '../../../base/text.js';
import { within } from '../../../base/time/waiting.js';
import { type HttpAnswer, HttpClient } from '../../../io/http-client/http-client.js';
import { firstHost, type Refusal, toError, toRefusal } from '../../bridges/api/feature-bridge.js';
import type { DatabasePlace } from './history-database.js';

/** What differs between the databases that speak HTTP. */
export interface HttpDialect {
  /** The port without TLS, and with it. */
  readonly ports: readonly [plain: number, secure: number];
  /** The parameter that names the database. */
  readonly parameter: string;
}

/** One request. */
export interface DatabaseRequest {
  readonly path: string;
  readonly parameters: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array;
  readonly contentType?: string;
  /** @defaultValue that of the place */
  readonly timeoutMs?: number | undefined;
}

/** Posts to a database. The last part of the path in its address is the name of the database, and the rest is the path of a proxy. */
export class HttpDatabase {
  readonly #place: DatabasePlace;
  readonly #dialect: HttpDialect;
  readonly #client = new HttpClient({ answerBytesMax: 64 * 1024 * 1024, resends: true });

  constructor(place: DatabasePlace, dialect: HttpDialect) {
    this.#place = place;
    this.#dialect = dialect;
  }

  /** Resolves with the text of the answer. */
  async ask(request: DatabaseRequest): Promise<string> {
    const answer = await this.#post(request);
    if (answer.status >= 300) throw toError(answer, this.#place.clock.wallMs());
    return answer.text;
  }

  /** See `HistoryDatabase.write`. */
  async insert(request: DatabaseRequest): Promise<Refusal | undefined> {
    const answer = await this.#post(request);
    if (answer.status < 300) return undefined;
    const wallMs = this.#place.clock.wallMs();
    const refusal = toRefusal(answer, wallMs);
    // The rows always have the same form, so one of them is no likely cause.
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
  }: DatabaseRequest): Promise<HttpAnswer> {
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
