/** Gives an address to `mysql2` or `pg`. The registry, the bridges and the login of the broker all connect through this file. */
import { connect, type Socket } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import type { Connection, ConnectionOptions } from 'mysql2/promise';
import type { Client, ClientConfig } from 'pg';
import { parseIntoClientConfig } from 'pg-connection-string';
import { withoutUndefined } from '../../core/option-checks.js';
import { loadPeer } from '../nodejs/optional-peers.js';
import type { ConnectTls } from '../tls/tls-options.js';
import type { DatabaseKind } from './database-kind.js';
import type { DatabaseAddress } from './database-url.js';

/** An address whose certificates are read. */
export interface DatabaseLogin extends Omit<DatabaseAddress, 'tls' | 'unused'> {
  readonly tls: ConnectTls | false | undefined;
}

/** Opens one connection on a socket that is not connected yet. The caller owns the socket, and ends the connection by destroying it. */
export type Connect<Options, Result> = (
  login: DatabaseLogin,
  socket: Socket,
  onError: (error: unknown) => void,
  options: Options,
) => Promise<Result>;

/** Connections that open when they are needed. */
export interface DatabasePool {
  /** Resolves with the rows, as objects. */
  readonly run: (sql: string, values: readonly string[]) => Promise<readonly unknown[]>;
  /** How a statement names its parameter of this number. */
  readonly mark: (number: number) => string;
  close(): Promise<void>;
}

/** How a pool works. */
export interface PoolOptions {
  /** Who needs the driver, for the error if it is not installed. */
  readonly user: string;
  readonly timeoutMs: number;
  /** Gives the certificates for new connections. */
  readonly currentTls?: () => ConnectTls;
  /** Gets the loss of an idle connection. */
  readonly onError: (error: unknown) => void;
}

/** The ports of addresses that name none. */
export const databasePorts = { mysql: 3306, postgresql: 5432 } as const;

/** Loads `mysql2`. Rejects with `invalid-options`, which names `user`, if it is not installed. */
export async function loadMysqlDriver(user: string): Promise<Connect<ConnectionOptions, Connection>> {
  const { createConnection } = await loadPeer('mysql', user);
  return async (login, socket, onError, options) => {
    const stream = socket.connect(login.port ?? databasePorts.mysql, login.host);
    const client = await createConnection({ ...toMysqlOptions(login), ...options, stream });
    return client.on('error', onError);
  };
}

/** Loads `pg`. Rejects with `invalid-options`, which names `user`, if it is not installed. */
export async function loadPostgresqlDriver(user: string): Promise<Connect<ClientConfig, Client>> {
  const pg = await loadPeer('pg', user);
  return async (login, socket, onError, options) => {
    const port = login.port ?? databasePorts.postgresql;
    const client = new pg.Client({ ...toPgOptions(login), port, ...options, stream: () => socket });
    await client.on('error', onError).connect();
    if (login.schema !== undefined) await client.query("SELECT set_config('search_path', $1, false)", [login.schema]);
    return client;
  };
}

/** Loads the driver. The first statement connects. */
export async function openPool(
  kind: DatabaseKind,
  login: DatabaseLogin,
  { user, timeoutMs, currentTls, onError }: PoolOptions,
): Promise<DatabasePool> {
  // Both drivers keep the object `ssl`, and read it for each new connection.
  const renew = ({ ssl }: { readonly ssl?: unknown }): void => void Object.assign(Object(ssl), currentTls?.());
  if (kind === 'mysql') {
    const options = toMysqlOptions(login);
    const own =
      options.host === login.host ? {} : { stream: () => connect(login.port ?? databasePorts.mysql, login.host) };
    const pool = (await loadPeer('mysql', user)).createPool({
      ...options,
      ...own,
      connectTimeout: timeoutMs,
      queueLimit: 10_000,
    });
    return {
      run: async (sql, values) => {
        renew(options);
        return [(await pool.execute({ sql, timeout: timeoutMs }, [...values]))[0]].flat();
      },
      mark: () => '?',
      close: () => pool.end(),
    };
  }
  const options = { connectionTimeoutMillis: timeoutMs, query_timeout: timeoutMs, ...toPgOptions(login) };
  if (login.schema !== undefined) {
    options.options = `${options.options ?? ''} -c search_path=${login.schema.replaceAll(/[ \\]/g, '\\$&')}`;
  }
  const pool = new (await loadPeer('pg', user)).Pool(options).on('error', onError);
  return {
    run: async (sql, values) => {
      renew(options);
      return (await pool.query<object>(sql, [...values])).rows;
    },
    mark: (number) => `$${number}`,
    close: () => pool.end(),
  };
}

function toMysqlOptions({
  host,
  port,
  database,
  user,
  password,
  tls,
  checksName,
  driverUrl,
}: DatabaseLogin): ConnectionOptions {
  const place = { host, database, user, password, ...withoutUndefined({ port, uri: driverUrl }) };
  if (tls === undefined || tls === false) return place;
  // mysql2 compares the certificate with `host`.
  const verifyIdentity = checksName && tls.rejectUnauthorized !== false;
  return { ...place, host: tls.servername ?? host, ssl: { ...tls, verifyIdentity } };
}

function toPgOptions({
  host,
  port,
  database,
  user,
  password,
  tls,
  checksName,
  driverUrl,
}: DatabaseLogin): ClientConfig {
  const rest = driverUrl === undefined ? {} : parseIntoClientConfig(driverUrl);
  const place = { ...rest, host, database, user, password, ...withoutUndefined({ port }) };
  if (tls === undefined || tls === false) return { ...place, ...withoutUndefined({ ssl: tls }) };
  // `pg` replaces `servername` by the host, and some of its versions compare an IP address with `localhost`.
  const check: typeof checkServerIdentity = (name, certificate) =>
    checksName ? checkServerIdentity(tls.servername ?? (host || name), certificate) : undefined;
  return { ...place, ssl: { ...tls, checkServerIdentity: check } };
}
