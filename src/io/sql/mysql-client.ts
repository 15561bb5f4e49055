import { randomUUID } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import type { Connection as CallbackConnection } from 'mysql2';
import type { Connection, ConnectionOptions, FieldPacket, RowDataPacket } from 'mysql2/promise';
import { readField } from '../../base/errors.js';
import { withoutUndefined } from '../../base/option-checks.js';
import {
  closedError,
  type DatabaseSockets,
  type DatabaseLogin,
  databasePorts,
  uncheckedTls,
} from './database-sockets.js';

/** One connection to MySQL or MariaDB. */
export interface MysqlClient {
  /** The driver writes the values into the text. */
  query(sql: string, values?: unknown[]): Promise<[unknown, FieldPacket[]]>;
  /** The server gets the values apart from the text. */
  execute(sql: string, values: string[]): Promise<[unknown, FieldPacket[]]>;
  /** A value as `query` writes it. */
  escape(value: unknown): string;
  end(): Promise<void>;
}

/** Logs in with the function of the driver. */
export async function connectMysql(
  create: (options: ConnectionOptions) => Promise<Connection>,
  sockets: DatabaseSockets,
  login: DatabaseLogin,
  onError: (error: unknown) => void,
): Promise<MysqlClient> {
  let { tls } = login;
  let triesTls = login.optionalTls !== undefined;
  const open = async (socket: Socket): Promise<Connection> => {
    const path = login.driverUrl === undefined ? null : new URL(login.driverUrl).searchParams.get('socketPath');
    const greeting = await peek(socket.connect(path ? { path } : toPlace(login)));
    if (triesTls) tls = !path && offersTls(greeting) && uncheckedTls;
    const options = toOptions({ ...login, tls });
    // mysql2 gives Node.js no name for an IP address. Node.js then compares the certificate with this field, or else with `localhost`.
    if (isIP(options.host ?? '') !== 0) Reflect.set(socket, '_host', options.host);
    const connecting = create({ ...options, stream: socket });
    socket.resume();
    return connecting;
  };
  const client = await open(sockets.nextSocket()).catch((error: unknown) => {
    // An old server may offer only versions of TLS that Node.js refuses.
    if (!triesTls || readField(error, 'code') !== 'HANDSHAKE_SSL_ERROR') throw error;
    [triesTls, tls] = [false, false];
    return open(sockets.nextSocket());
  });
  client.on('error', onError);
  // The number of a connection is not enough: behind a proxy or after a failover, it can belong to another program.
  const tag = `/* scalebus ${randomUUID()} */ `;
  sockets.opened(async (socket) => killTagged(await open(socket), client.threadId, tag));
  return {
    query: (sql, values) => sockets.run(() => client.query(tag + sql, values)),
    execute: (sql, values) => sockets.run(() => client.execute(tag + sql, values)),
    escape: (value) => client.escape(value),
    end: () => client.end(),
  };
}

/**
 * Its listener for errors stays, because a login that ends during the TLS handshake gives several. `mysql2/promise` listens only for the
 * first one, so the second would end the process.
 */
export function waitForLogin(connection: CallbackConnection): Promise<Connection> {
  return new Promise((resolve, reject) => {
    connection.on('error', reject).once('connect', () => resolve(connection.promise()));
  });
}

/** A user needs no right to see and end its own connections. */
async function killTagged(client: Connection, id: number, tag: string): Promise<void> {
  const sql = 'SELECT id AS id FROM information_schema.processlist WHERE info LIKE ?';
  const [rows] = await client.query<RowDataPacket[]>({ sql, rowsAsArray: false }, [`${tag}%`]);
  // If the numbers differ, a proxy is in between. ProxySQL would read the number of the server as that of another of its clients.
  if (rows.some((row) => Number(row['id']) === id)) await client.query(`KILL ${id}`);
  await client.end();
}

function toPlace({ host, port }: DatabaseLogin): { host: string; port: number } {
  return { host: host || 'localhost', port: port ?? databasePorts.mysql };
}

/** Reads the first bytes, and leaves them in the paused socket. */
function peek(socket: Socket): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    socket.on('error', reject).once('close', () => reject(closedError()));
    socket.once('data', (bytes: Buffer) => {
      socket.pause().unshift(bytes);
      resolve(bytes);
    });
  });
}

/** Asking a server without TLS would end the login, and servers log and count such ends. If the greeting is cut, the driver decides. */
function offersTls(greeting: Buffer): boolean {
  // After the version come its zero, the id of the connection (4 bytes), salt (8), a filler (1) and the capabilities.
  const versionEnd = greeting.indexOf(0, 5);
  if (versionEnd < 0 || greeting.length < versionEnd + 16) return true;
  return (greeting.readUInt16LE(versionEnd + 14) & 0x800) !== 0;
}

function toOptions(login: DatabaseLogin): ConnectionOptions {
  const { host, port, database, user, password, tls, checksName, driverUrl, mayAskForKey } = login;
  const more = withoutUndefined({ port, uri: driverUrl, allowPublicKeyRetrieval: mayAskForKey || undefined });
  const place = { host, database, user, password, ...more };
  if (tls === undefined || tls === false) return place;
  // mysql2 compares the certificate with `host`.
  const verifyIdentity = checksName && tls.rejectUnauthorized !== false;
  return { ...place, host: tls.servername ?? host, ssl: { ...tls, verifyIdentity } };
}
