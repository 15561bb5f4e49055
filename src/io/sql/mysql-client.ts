import { randomUUID } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import type { Connection as CallbackConnection } from 'mysql2';
import type { Connection, ConnectionOptions, FieldPacket, RowDataPacket } from 'mysql2/promise';
import { readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import {
  closedError,
  type DatabaseSockets,
  type DatabaseLogin,
  databasePorts,
  uncheckedTls,
} from './database-sockets.ts';

/** One connection to MySQL or MariaDB. */
export interface MysqlClient {
  /** Runs a statement whose values the driver escapes and interpolates on the client. */
  query(sql: string, values?: unknown[]): Promise<[unknown, FieldPacket[]]>;
  /** Runs a prepared statement, whose values are sent separately from the SQL. */
  execute(sql: string, values: string[]): Promise<[unknown, FieldPacket[]]>;
  /** Escapes a value as `query` does. */
  escape(value: unknown): string;
  end(): Promise<void>;
}

/** Connects and logs in. `create` is the driver's function that creates a connection. */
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
    const greeting = await peek(socket.connect(path ? { path } : toHostAndPort(login)));
    // With optional TLS, use it only over TCP and if the server offers it, and do not verify the certificate.
    if (triesTls) tls = !path && offersTls(greeting) && uncheckedTls;
    const options = toOptions({ ...login, tls });
    // mysql2 passes no server name for an IP address. Node.js then verifies the certificate against `_host`, or else
    // against `localhost`.
    if (isIP(options.host ?? '') !== 0) Reflect.set(socket, '_host', options.host);
    const connecting = create({ ...options, stream: socket });
    socket.resume();
    return connecting;
  };
  const client = await open(sockets.nextSocket()).catch((error: unknown) => {
    // Fall back to plaintext: an old server may offer only TLS versions that Node.js refuses.
    if (!triesTls || readField(error, 'code') !== 'HANDSHAKE_SSL_ERROR') throw error;
    [triesTls, tls] = [false, false];
    return open(sockets.nextSocket());
  });
  client.on('error', onError);
  // Tag each statement for `killTagged`. The connection id is not enough: behind a proxy or after a failover, it can
  // belong to another program.
  const tag = `/* scalebus ${randomUUID()} */ `;
  // Register how a running statement is cancelled: by logging in again on a new socket, and killing the first
  // connection.
  sockets.onLoggedIn(async (socket) => killTagged(await open(socket), client.threadId, tag));
  return {
    query: (sql, values) => sockets.run(() => client.query(tag + sql, values)),
    execute: (sql, values) => sockets.run(() => client.execute(tag + sql, values)),
    escape: (value) => client.escape(value),
    end: () => client.end(),
  };
}

/**
 * Resolves once the connection has logged in. The error listener stays attached, because a login that fails during the
 * TLS handshake emits several errors. `mysql2/promise` listens only for the first, so the second would crash the
 * process.
 */
export function waitForLogin(connection: CallbackConnection): Promise<Connection> {
  return new Promise((resolve, reject) => {
    connection.on('error', reject).once('connect', () => resolve(connection.promise()));
  });
}

/**
 * Kills connection `id` if it is running a statement with `tag`. A user needs no privilege to list and kill its own
 * connections.
 */
async function killTagged(client: Connection, id: number, tag: string): Promise<void> {
  const sql = 'SELECT id AS id FROM information_schema.processlist WHERE info LIKE ?';
  const [rows] = await client.query<RowDataPacket[]>({ sql, rowsAsArray: false }, [`${tag}%`]);
  // Kill only if the server lists the tagged statement under the id that this client knows. If the ids differ, a proxy
  // is in between. ProxySQL handles `KILL` itself, and would kill whichever of its own clients has that id.
  if (rows.some((row) => Number(row['id']) === id)) await client.query(`KILL ${id}`);
  await client.end();
}

function toHostAndPort({ host, port }: DatabaseLogin): { host: string; port: number } {
  return { host: host || 'localhost', port: port ?? databasePorts.mysql };
}

/** Reads the first bytes without consuming them, and leaves the socket paused. */
function peek(socket: Socket): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    socket.on('error', reject).once('close', () => reject(closedError()));
    socket.once('data', (bytes: Buffer) => {
      socket.pause().unshift(bytes);
      resolve(bytes);
    });
  });
}

/**
 * Whether the server's greeting advertises TLS. Requesting TLS from a server without it would abort the login, and
 * servers log and count such aborts. Returns true for a truncated greeting, so that the driver decides.
 */
function offersTls(greeting: Buffer): boolean {
  // The version is followed by a NUL, the connection id (4 bytes), salt (8), a filler (1) and the capability flags.
  const versionEnd = greeting.indexOf(0, 5);
  if (versionEnd < 0 || greeting.length < versionEnd + 16) return true;
  return (greeting.readUInt16LE(versionEnd + 14) & 0x800) !== 0;
}

function toOptions(login: DatabaseLogin): ConnectionOptions {
  const {
    host,
    port,
    database,
    user,
    password,
    tls,
    verifiesHostName: checksName,
    driverUrl,
    mayRequestPublicKey: mayAskForKey,
  } = login;
  const optionalOptions = withoutUndefined({
    port,
    uri: driverUrl,
    allowPublicKeyRetrieval: mayAskForKey || undefined,
  });
  const baseOptions = { host, database, user, password, ...optionalOptions };
  if (tls === undefined || tls === false) return baseOptions;
  // mysql2 compares the certificate with `host`.
  const verifyIdentity = checksName && tls.rejectUnauthorized !== false;
  return { ...baseOptions, host: tls.servername ?? host, ssl: { ...tls, verifyIdentity } };
}
