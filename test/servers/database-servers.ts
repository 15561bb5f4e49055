/** Oracle's MySQL, PgBouncer and a chosen PostgreSQL on loopback. All have the user `shop` with the password `123456`. */
import { execFile, execFileSync } from 'node:child_process';
import { chmodSync, chownSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../bench/harness/ports.ts';
import { StoreServer } from '../../bench/harness/store-servers.ts';
import { tlsFile } from '../integration/transport-fixture.ts';

/** Debian's `mysqld` is MariaDB, which has another login method. So only this variable names a MySQL. */
export const mysqld = process.env['MYSQLD'];

/** The program of PgBouncer. */
export const pgbouncer = process.env['PGBOUNCER'] ?? '/usr/sbin/pgbouncer';

/** Starts a MySQL as it comes, with the database `shop`. It does not wait until the server answers. */
export async function startMysql(program: string): Promise<StoreServer> {
  const [folder, port] = [mkdtempSync(join(tmpdir(), 'scalebus-mysql-')), await freePort()];
  const small = ['--innodb-buffer-pool-size=32M', '--innodb-redo-log-capacity=8M', '--performance-schema=0'];
  const unsynced = ['--innodb-flush-method=nosync', '--innodb-doublewrite=0', '--skip-log-bin'];
  const user = process.getuid?.() === 0 ? ['--user=root'] : [];
  const common = ['--no-defaults', `--datadir=${folder}/data`, ...user, ...small, ...unsynced];
  await promisify(execFile)(program, [...common, '--initialize-insecure']);
  const setup = [
    'CREATE DATABASE IF NOT EXISTS shop;',
    "CREATE USER IF NOT EXISTS shop IDENTIFIED BY '123456';",
    'GRANT ALL ON shop.* TO shop;',
    "CREATE USER IF NOT EXISTS admin IDENTIFIED BY '123456';",
    'GRANT ALL ON *.* TO admin;',
  ];
  writeFileSync(join(folder, 'setup.sql'), setup.join('\n'));
  const network = ['--bind-address=127.0.0.1', `--port=${port}`, `--socket=${folder}/socket`, '--mysqlx=0'];
  return new StoreServer(
    { folder, port },
    { command: [program, ...common, ...network, `--init-file=${folder}/setup.sql`] },
  );
}

/** The folder with the programs of a PostgreSQL that is used in place of Debian's. */
export const postgresBin = process.env['POSTGRES_BIN'];

/** Starts the PostgreSQL of this folder. It does not wait until the server answers. */
export async function startPostgresql(bin: string): Promise<StoreServer> {
  const [folder, port] = [mkdtempSync(join(tmpdir(), 'scalebus-postgresql-')), await freePort()];
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: Number(execFileSync('id', ['-u', 'nobody'])) } : {};
  if (user.uid !== undefined) chownSync(folder, user.uid, 0);
  writeFileSync(join(folder, 'password'), '123456');
  const setup = '-D data -U shop --pwfile=password --auth=scram-sha-256 -E UTF8 --no-locale --no-sync'.split(' ');
  await promisify(execFile)(join(bin, 'initdb'), setup, { ...user, cwd: folder });
  const command = [join(bin, 'postgres'), '-D', 'data', '-h', '127.0.0.1', '-p', String(port), '-k', folder];
  return new StoreServer({ folder, port }, { command, ...user });
}

/**
 * Starts a PgBouncer in transaction mode that takes only clients with TLS. It forgets the state of a session after each transaction, as if
 * each got another session. Its database `single` has one session for all clients.
 */
export async function startPgbouncer(postgresPort: number): Promise<StoreServer> {
  const [folder, port] = [mkdtempSync(join(tmpdir(), 'scalebus-pgbouncer-')), await freePort()];
  const target = `host=127.0.0.1 port=${postgresPort} dbname=postgres`;
  const settings = `[databases]
postgres = ${target}
single = ${target} pool_size=1
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = users
admin_users = shop
pool_mode = transaction
server_reset_query_always = 1
client_tls_sslmode = require
client_tls_cert_file = cert.pem
client_tls_key_file = key.pem
`;
  const files = {
    'pgbouncer.ini': settings,
    users: '"shop" "123456"\n',
    'cert.pem': tlsFile('node-b.pem'),
    'key.pem': tlsFile('node-b-key.pem'),
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  // PgBouncer refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: Number(execFileSync('id', ['-u', 'nobody'])) } : {};
  chmodSync(folder, 0o755);
  return new StoreServer({ folder, port }, { command: [pgbouncer, 'pgbouncer.ini'], ...user });
}
