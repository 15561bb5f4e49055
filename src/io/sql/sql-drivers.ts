/**
 * Adapts a database address to `mysql2` or `pg`. The registry, the bridges and the broker's login all connect through
 * this file.
 */
import type { ConnectionOptions } from 'mysql2/promise';
import type { ClientConfig } from 'pg';
import { loadPeer } from '../nodejs/optional-peers.ts';
import { type ConnectionHandle, DatabaseSockets, type DatabaseLogin, databasePorts } from './database-sockets.ts';
import type { DatabaseKind } from './database-kind.ts';
import type { PooledConnection } from './database-pool.ts';
import { connectMysql, type MysqlClient, waitForLogin } from './mysql-client.ts';
import { connectPostgresql, type PostgresqlClient } from './postgresql-client.ts';

export { type DatabaseLogin, databasePorts };

/**
 * Opens one connection. The caller closes it by destroying the handle, which also cancels a running statement on the
 * server.
 */
export type Connect<Options, Result> = (
  login: DatabaseLogin,
  handle: ConnectionHandle,
  onError: (error: unknown) => void,
  options: Options,
) => Promise<Result>;

/** Loads `mysql2`. If it is not installed, rejects with `invalid-options`; `subject` is the subject of that message. */
export async function loadMysqlDriver(subject: string): Promise<Connect<ConnectionOptions, MysqlClient>> {
  const { createConnection } = await loadPeer('mysql', subject);
  return (login, handle, onError, options) => {
    const sockets = new DatabaseSockets(handle, login);
    return connectMysql(
      (loginOptions) => waitForLogin(createConnection({ ...loginOptions, ...options })),
      sockets,
      login,
      onError,
    );
  };
}

/** Loads `pg`. If it is not installed, rejects with `invalid-options`; `subject` is the subject of that message. */
export async function loadPostgresqlDriver(subject: string): Promise<Connect<ClientConfig, PostgresqlClient>> {
  const { Client } = await loadPeer('pg', subject);
  return (login, handle, onError, options) => {
    // Only an address that the driver interprets (`driverUrl`) may take its port from the environment.
    const port = login.driverUrl === undefined ? { port: databasePorts.postgresql } : {};
    const sockets = new DatabaseSockets(handle, login);
    return connectPostgresql(
      (loginOptions) => new Client({ ...port, ...loginOptions, ...options }),
      sockets,
      login,
      onError,
    );
  };
}

/** Loads the driver for the connections of a pool. */
export async function loadPoolDriver(kind: DatabaseKind, subject: string): Promise<Connect<void, PooledConnection>> {
  if (kind === 'mysql') {
    const connect = await loadMysqlDriver(subject);
    return async (login, handle, onError) => {
      const client = await connect(login, handle, onError, {});
      return {
        run: async (sql, values) => [(await client.execute(sql, [...values]))[0]].flat(),
        end: () => client.end(),
      };
    };
  }
  const connect = await loadPostgresqlDriver(subject);
  return async (login, handle, onError) => {
    const client = await connect(login, handle, onError, {});
    return {
      run: async (text, values) => (await client.query({ text, values: [...values] })).rows,
      end: () => client.end(),
    };
  };
}
