import { createHash, createHmac } from 'node:crypto';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { LimitedLog } from '../../../../base/limited-log.ts';
import { textToBytes } from '../../../../base/text.ts';
import type {
  BridgeContext,
  BridgeEnd,
  BridgeFailure,
  BridgeLink,
  BridgePlan,
  BridgeServer,
} from '../../api/bridge.ts';
import { firstHost, requireNoSubscriptions, requireOneHost } from '../clients.ts';
import { type EncodedMessage, BatchOutcome, type Refusal } from '../outcome.ts';
import { findProxy, type HttpProxy, urlToProxy } from '../../../../io/http-client/find-proxy.ts';
import { type HttpResponse, HttpClient, type HttpRequest } from '../../../../io/http-client/http-client.ts';
import { clickHouseToken } from './clickhouse-token.ts';
import { createElasticsearchFormat, createJsonFormat, createNdjsonFormat, type HttpFormat } from './http-formats.ts';
import { connectionResetToRefusal, toError, toRefusal } from './http-refusals.ts';
import { createInfluxFormat } from './influx-format.ts';
import { parseFields } from '../../file/settings-group.ts';
import { httpFields } from '../options.ts';

type Secret = (() => Promise<string>) | undefined;
type Endpoint = Pick<HttpRequest, 'host' | 'port' | 'tls'> & { readonly proxy: HttpProxy | false };

interface HttpSettings {
  readonly format: HttpFormat;
  readonly headers: readonly (readonly [name: string, value: Secret])[];
  readonly secret: Secret;
  readonly proxy: Secret | false;
  readonly isCompressed: boolean;
  readonly healthPath: string | undefined;
}

const formats = {
  json: createJsonFormat,
  ndjson: createNdjsonFormat,
  elasticsearch: createElasticsearchFormat,
  influx: createInfluxFormat,
};
/**
 * Maximum number of times that the same messages are posted because of type conflicts. InfluxDB rejects a field whose
 * type differs from that of earlier points, but names only one such field per response. The format then adapts that
 * field, and the messages are posted again.
 */
const conflictPostsMax = 16;
const compress = promisify(gzip);

/**
 * The bridge connector that posts batches to a webhook or to the HTTP interface of a database.
 *
 * The `HttpFormat` turns a batch into one request body. If the server rejects the request because of its content (a
 * `Refusal`), `BatchOutcome` bisects the batch to find the bad messages. Other errors fail the connection, so the
 * bridge retries or fails over.
 *
 * A rejected message normally goes to the dead letters. But a misconfigured server may reject everything, which must
 * not empty the queue. A rejection is therefore only trusted if the server has accepted a request in both this batch
 * and the previous one. Otherwise the failure gets the flag `needsWitness`, with which the bridge keeps the message
 * until another one for the same destination has been delivered.
 */
export const httpConnector: BridgeEnd = {
  configure(plan) {
    const settings = readSettings(plan);
    return {
      async connect(server, context) {
        // A webhook may expect only POST requests, so without `healthPath` only the port is checked.
        if (settings.healthPath === undefined) await checkPort(settings, server, context);
        else await checkHealth(settings, server, context);
        return openLink(settings, server, context);
      },
      probe: async (server, context) => {
        await checkHealth(settings, server, context);
      },
      test: async (server, context) => {
        const response = await checkHealth(settings, server, context);
        if (response.status === 401 || response.status === 407) throw toError(response, context.clock.wallMs());
        if (response.status < 300) return undefined;
        return `it responds to HEAD with status ${response.status}; only a message shows whether it takes a POST`;
      },
    };
  },
};

function readSettings(plan: BridgePlan): HttpSettings {
  const { settings } = plan;
  requireOneHost(plan);
  requireNoSubscriptions(plan);
  const { format, headers = {}, secret, proxy, compression, healthPath } = parseFields(settings, httpFields);
  const invalidName = Object.keys(headers).find((name) => !/^[\w!#$%&'*+.^`|~-]+$/.test(name));
  if (invalidName !== undefined) {
    throw (settings.group('headers') ?? settings).fault(invalidName, 'give the name of an HTTP header');
  }
  return {
    format: formats[format](plan),
    headers: Object.entries(headers).map(([name, read]) => [name.toLowerCase(), read]),
    secret,
    proxy,
    isCompressed: compression === 'gzip',
    healthPath,
  };
}

async function readHeaders(
  settings: HttpSettings,
  { username, password }: BridgeServer,
): Promise<Record<string, string>> {
  const headers: Record<string, string> = { 'user-agent': 'scalebus' };
  if (username !== undefined) {
    headers['authorization'] = `Basic ${Buffer.from(`${username}:${password ?? ''}`).toString('base64')}`;
  } else if (password !== undefined) headers['authorization'] = `Bearer ${password}`;
  for (const [name, read] of settings.headers) headers[name] = (await read?.()) ?? '';
  return headers;
}

/** Creates a client without timeouts of its own, because the bridge cancels a link at its deadlines. */
function openClient({ cancel }: BridgeContext): HttpClient {
  const client = new HttpClient({ responseBytesMax: 32 * 1024 * 1024, socketsMax: Infinity, resends: true });
  cancel.listen(() => client.close());
  return client;
}

async function readEndpoint(settings: HttpSettings, server: BridgeServer): Promise<Endpoint> {
  const { tls } = server;
  const address = firstHost(server, tls === undefined ? 80 : 443);
  // `false` disables the proxy. Without the field, the environment variables decide.
  const proxyUrl = settings.proxy === false ? false : await settings.proxy?.();
  if (proxyUrl === false) return { ...address, tls, proxy: false };
  const proxy =
    proxyUrl === undefined ? findProxy(address, tls !== undefined, process.env) : urlToProxy(proxyUrl, 'proxy');
  return { ...address, tls, proxy: proxy ?? false };
}

/**
 * Checks that the port accepts connections. Behind a proxy it checks the proxy, because the server's name may not
 * resolve here.
 */
async function checkPort(settings: HttpSettings, server: BridgeServer, context: BridgeContext): Promise<void> {
  const { proxy, port } = await readEndpoint(settings, server);
  const firstHop = proxy === false ? server : { ...server, hosts: [proxy], tls: undefined };
  (await context.dial(firstHop, port)).destroy();
}

async function checkHealth(
  settings: HttpSettings,
  server: BridgeServer,
  context: BridgeContext,
): Promise<HttpResponse> {
  const { healthPath } = settings;
  const client = openClient(context);
  try {
    const headers = await readHeaders(settings, server);
    const response = await client.request({
      ...(await readEndpoint(settings, server)),
      method: healthPath === undefined ? 'HEAD' : 'GET',
      path: escapePath(healthPath ?? server.path),
      headers,
    });
    const isDown = healthPath === undefined ? [429, 502, 503, 504].includes(response.status) : response.status >= 300;
    if (isDown) throw toError(response, context.clock.wallMs());
    return response;
  } finally {
    client.close();
  }
}

/**
 * True if the configured URL is an `INSERT` into a ClickHouse server that supports deduplication tokens, and does not
 * set one itself. ClickHouse skips an insert whose data equals that of a recent one, which would lose new messages with
 * the same values. With a token, it compares the tokens instead. If the test query fails with an error response, no
 * token is used.
 */
async function supportsDeduplicationToken(client: HttpClient, request: Omit<HttpRequest, 'method'>): Promise<boolean> {
  const [root, queryString] = request.path.split('?');
  const query = new URLSearchParams(queryString);
  if (!/^\s*INSERT\s+INTO\b/i.test(query.get('query') ?? '') || query.has(clickHouseToken.setting)) return false;
  query.set('query', `${clickHouseToken.findSql} FORMAT TabSeparated`);
  const { text } = await client.request({ ...request, method: 'GET', path: `${root}?${query.toString()}` });
  return text.trim() === clickHouseToken.setting;
}

/**
 * Adds the deduplication token to a path. New messages get a new token even if their values equal earlier ones, and a
 * retried request gets the same token.
 */
function withDeduplicationToken(path: string, ids: readonly string[], body: Uint8Array): string {
  return `${path}&${clickHouseToken.setting}=${createHash('sha256').update(JSON.stringify(ids)).update(body).digest('hex')}`;
}

async function openLink(settings: HttpSettings, server: BridgeServer, context: BridgeContext): Promise<BridgeLink> {
  const { format, isCompressed } = settings;
  const encoding = isCompressed ? { 'content-encoding': 'gzip' } : {};
  const configuredHeaders = await readHeaders(settings, server);
  const headers = { 'content-type': format.contentType, ...encoding, ...configuredHeaders };
  const secret = await settings.secret?.();
  const endpoint = await readEndpoint(settings, server);
  const configuredPath = escapePath(server.path);
  const query = new URLSearchParams(configuredPath.split('?')[1]);
  const path = format.toPath?.(configuredPath, query) ?? configuredPath;
  const client = openClient(context);
  const hasToken = await supportsDeduplicationToken(client, { ...endpoint, path, headers: configuredHeaders });
  const toPath = (ids: readonly string[], body: Uint8Array): string =>
    hasToken ? withDeduplicationToken(path, ids, body) : path;
  const log = new LimitedLog(context.logger, context.clock);

  const post = async (
    items: readonly EncodedMessage<string>[],
    outcome: BatchOutcome,
    round = 1,
  ): Promise<Refusal | undefined> => {
    const uncompressed = textToBytes(format.join(items.map(({ data }) => data)));
    const ids = items.map(({ message }) => message.id);
    const signature = secret === undefined ? {} : signWebhook(uncompressed, ids, secret, context.clock.wallMs());
    const body = isCompressed ? await compress(uncompressed) : uncompressed;
    const response = await client.request({
      ...endpoint,
      method: 'POST',
      path: toPath(ids, uncompressed),
      headers: { ...headers, ...signature },
      body,
    });
    if (response.status >= 300) {
      const refusal = toRefusal(response, context.clock.wallMs());
      // After a type conflict, the format may learn the server's type. The items are then encoded and posted again.
      const conflict = round < conflictPostsMax ? format.adaptToTypeConflict?.(response.text) : undefined;
      if (conflict === undefined) return refusal;
      const adapted = items.map((item) => ({ ...item, data: format.encode(item.message, query) }));
      if (adapted.every(({ data }, at) => data === items[at]?.data)) return refusal;
      log.warn('a bridge rounds a long integer or leaves out a path, to keep the type that the server has', {
        conflict,
      });
      context.onRepeated?.(adapted.length);
      return post(adapted, outcome, round + 1);
    }
    // Some servers report the failures of single messages in a successful response.
    for (const [at, refusal] of format.readResults?.(response.text, items.length).entries() ?? []) {
      if (refusal !== undefined) outcome.fail(items.slice(at, at + 1), refusal);
    }
    return undefined;
  };
  return createBatchLink(context, {
    encode: (message) => format.encode(message, query),
    post,
    close: () => Promise.resolve(client.close()),
  });
}

interface BatchPoster {
  readonly encode: (message: EncodedMessage<string>['message']) => string;
  readonly post: (items: readonly EncodedMessage<string>[], outcome: BatchOutcome) => Promise<Refusal | undefined>;
  readonly close: () => Promise<void>;
}

/** Creates a link that encodes and posts each batch, and decides whether the server's rejections can be trusted. */
function createBatchLink(context: BridgeContext, { encode, post, close }: BatchPoster): BridgeLink {
  let previousBatchSucceeded = true;
  return {
    async send(batch) {
      const outcome = new BatchOutcome(batch, context);
      const items = outcome.encode(encode);
      let acceptedRequests = 0;
      await outcome.send(items, async (subset) => {
        const refusal = await post(subset, outcome).catch(connectionResetToRefusal);
        if (refusal === undefined) acceptedRequests += 1;
        return refusal;
      });
      // If the whole previous batch was rejected, the server may have been broken until the middle of this one. Its
      // first rejections would then say nothing about the messages.
      const areRejectionsTrusted = previousBatchSucceeded && acceptedRequests > 0;
      if (items.length > 0) previousBatchSucceeded = acceptedRequests > 0;
      return areRejectionsTrusted ? outcome.failures() : requireWitnesses(outcome.failures(), items);
    },
    close,
  };
}

/**
 * Sets `needsWitness` on the failures of the messages that were sent. Messages that could not be encoded, or that are
 * too large, are bad whatever the state of the server.
 */
function requireWitnesses(
  failures: readonly BridgeFailure[],
  sent: readonly EncodedMessage<string>[],
): BridgeFailure[] {
  const indexes = new Set(sent.map(({ index }) => index));
  return failures.map((failure) =>
    indexes.has(failure.index) && failure.kind !== 'too-large' ? { ...failure, needsWitness: true } : failure,
  );
}

/** Escapes a path, because people write ClickHouse queries in the URL with spaces. */
function escapePath(path: string): string {
  return (path.startsWith('/') ? path : `/${path}`).replaceAll(/[^!-~]+/g, encodeURIComponent);
}

/**
 * The headers that sign a body by the Standard Webhooks specification. The same messages always have the same
 * `webhook-id`.
 */
function signWebhook(body: Uint8Array, ids: readonly string[], secret: string, nowMs: number): Record<string, string> {
  const id = `msg_${createHash('sha256').update(JSON.stringify(ids)).digest('hex').slice(0, 32)}`;
  const timestamp = String(Math.floor(nowMs / 1000));
  const key = secret.startsWith('whsec_') ? Buffer.from(secret.slice('whsec_'.length), 'base64') : secret;
  const signature = createHmac('sha256', key).update(`${id}.${timestamp}.`).update(body).digest('base64');
  return { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': `v1,${signature}` };
}
