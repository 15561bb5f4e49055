import { once } from 'node:events';
import type { Socket } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import type { Client, ClientConfig, QueryConfig, QueryResult, QueryResultRow } from 'pg';
import { parseIntoClientConfig } from 'pg-connection-string';
import { must } from '../../base/assert.ts';
import { errorText, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { createSerializer } from '../../base/time/serializer.ts';
import { type DatabaseSockets, type DatabaseLogin, uncheckedTls } from './database-sockets.ts';

/** A statement, with `$1` for its first value. */
export type PostgresqlStatement = QueryConfig<unknown[]> & { readonly rowMode?: 'array' };

/**
 * One connection to PostgreSQL. Behind a connection pooler, each transaction can run in a different session, which
 * other programs use too. The schema is therefore set per transaction, and callers MUST NOT change session settings,
 * except those that poolers track, such as `TimeZone`.
 */
export interface PostgresqlClient {
  /**
   * Runs a statement. One with values runs in its own transaction. `settings`, such as `SET LOCAL …;`, run first in the
   * same transaction.
   */
  query<Row extends QueryResultRow = QueryResultRow>(
    statement: string | PostgresqlStatement,
    settings?: string,
  ): Promise<QueryResult<Row>>;
  escapeLiteral(text: string): string;
  end(): Promise<void>;
}

/** Connects and logs in. `create` returns a `pg` client that is not connected yet. */
export async function connectPostgresql(
  create: (options: ClientConfig) => Client,
  sockets: DatabaseSockets,
  login: DatabaseLogin,
  onError: (error: unknown) => void,
): Promise<PostgresqlClient> {
  const client = (await logIn(create, sockets, login)).on('error', onError);
  sockets.onLoggedIn((socket) => requestCancel(client, socket));
  const setSchema =
    login.schema === undefined ? '' : `SELECT set_config('search_path', ${client.escapeLiteral(login.schema)}, true);`;
  // A query with several statements returns a list of results, of which the last is the caller's.
  const send = async <Row extends QueryResultRow>(statement: PostgresqlStatement): Promise<QueryResult<Row>> =>
    must([await sockets.run(() => client.query<Row>(statement))].flat().at(-1), 'a result');
  const serialize = createSerializer();
  const query = async <Row extends QueryResultRow>(statement: PostgresqlStatement, preamble: string) => {
    // A multi-statement query runs as one transaction. A parameterized query can hold only one statement, so it needs
    // an explicit BEGIN.
    if (preamble === '' || !statement.values?.length) {
      return send<Row>({ ...statement, text: preamble + statement.text });
    }
    await send({ text: `BEGIN;${preamble}` });
    const result = await send<Row>(statement).catch(async (error: unknown) => {
      // If the rollback fails too, the connection is lost, and the first error has the reason.
      await Promise.allSettled([send({ text: 'ROLLBACK' })]);
      throw error;
    });
    await send({ text: 'COMMIT' });
    return result;
  };
  return {
    query: (statement, settings = '') =>
      serialize(() => query(typeof statement === 'string' ? { text: statement } : statement, settings + setSchema)),
    escapeLiteral: (text) => client.escapeLiteral(text),
    end: () => client.end(),
  };
}

/**
 * SQLSTATE codes that do not depend on TLS, so that a fallback is pointless: wrong password, missing database, too many
 * clients, and a server that is starting or stopping.
 */
const noFallbackStates = /^(?:28P01|3D000|5[37]...)$/;

/**
 * Logs in. As in libpq, `prefer` and `allow` fall back to the other TLS setting if the server is reachable but refuses
 * the first attempt.
 */
async function logIn(
  create: (options: ClientConfig) => Client,
  sockets: DatabaseSockets,
  login: DatabaseLogin,
): Promise<Client> {
  let hasConnected = false;
  const attempt = async (tls: DatabaseLogin['tls']): Promise<Client> => {
    const socket = sockets.nextSocket().once('connect', () => (hasConnected = true));
    const client = create({ ...toOptions({ ...login, tls }), stream: () => socket });
    // The `error` event can be ignored, because `connect` rejects with the same error.
    await client.on('error', () => undefined).connect();
    return client;
  };
  const { optionalTls, tls, host } = login;
  // If the address says nothing about TLS, `pg` may have its own setting: from `PGSSLMODE`, from
  // `sslnegotiation=direct` in the URL, or from `pg.defaults`. That setting is respected, with no fallback.
  const driverDecidesTls = tls === undefined && Boolean(process.env['PGSSLMODE'] || create(toOptions(login)).ssl);
  // A host that begins with a slash is the directory of a Unix socket, which has no TLS.
  if (optionalTls === undefined || driverDecidesTls || host.startsWith('/')) return attempt(tls);
  const isTlsFirst = optionalTls === 'prefer';
  // Each attempt uses either TLS without certificate verification, or plaintext (`false`).
  return attempt(isTlsFirst && uncheckedTls).catch((firstError: unknown) => {
    if (!hasConnected || noFallbackStates.test(String(readField(firstError, 'code')))) throw firstError;
    return attempt(!isTlsFirst && uncheckedTls).catch((secondError: unknown) => {
      const [tlsError, plaintextError] = isTlsFirst ? [firstError, secondError] : [secondError, firstError];
      if (/does not support SSL/.test(errorText(tlsError)) || errorText(tlsError) === errorText(plaintextError)) {
        throw plaintextError;
      }
      throw new Error(`with TLS: ${errorText(tlsError)}; without TLS: ${errorText(plaintextError)}`, {
        cause: tlsError,
      });
    });
  });
}

/**
 * Sends a CancelRequest message. Servers and poolers accept it without TLS or login, and respond by closing the
 * connection.
 */
async function requestCancel(client: Client, socket: Socket): Promise<void> {
  const request = Buffer.alloc(16);
  // The length, the protocol's code for a CancelRequest, and the two numbers that identify the session.
  const numbers = [request.length, 80_877_102, readField(client, 'processID'), readField(client, 'secretKey')];
  for (const [index, number] of numbers.entries()) request.writeInt32BE(Number(number), 4 * index);
  const { host, port } = client;
  socket.connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
  socket.resume().write(request);
  await once(socket, 'close');
}

function toOptions({
  host,
  port,
  database,
  user,
  password,
  tls,
  verifiesHostName: checksName,
  driverUrl,
}: DatabaseLogin): ClientConfig {
  const driverOptions = driverUrl === undefined ? {} : parseIntoClientConfig(driverUrl);
  const baseOptions = { ...driverOptions, host, database, user, password, ...withoutUndefined({ port }) };
  if (tls === undefined || tls === false) return { ...baseOptions, ...withoutUndefined({ ssl: tls }) };
  // Check the certificate's name here, because `pg` would check the wrong one: it replaces `servername` by the host,
  // and if the host is an IP address, some of its versions compare the certificate with `localhost`.
  const check: typeof checkServerIdentity = (name, certificate) =>
    checksName ? checkServerIdentity(tls.servername ?? (host || name), certificate) : undefined;
  return { ...baseOptions, ssl: { ...tls, checkServerIdentity: check } };
}
