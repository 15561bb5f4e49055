import { createHash } from 'node:crypto';
import { allPermissions, badCredentials, type BrokerAuthenticate, nextLogin } from '../access.ts';
import { aclToPermissions, type ClientNames } from '../access/topic-rules.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import type { RunQuery, SqlLogin } from './login-options.ts';
import { findPasswordCheck, isSameSecret } from './password-hashes.ts';
import { findDatabaseKind } from '../../../io/sql/database-kind.ts';
import { unusedWarning } from '../../../io/sql/database-parameters.ts';
import { DatabasePool } from '../../../io/sql/database-pool.ts';
import { type DatabaseAddress, readPoolUrl } from '../../../io/sql/database-url.ts';
import { loadPoolDriver } from '../../../io/sql/sql-drivers.ts';
import { must } from '../../../base/assert.ts';
import { type LoginDeps, watchLoginTls } from './login-deps.ts';

interface Database {
  readonly run: RunQuery;
  /** Returns the placeholder for the parameter with this 1-based number. */
  readonly placeholder: (number: number) => string;
}

/**
 * Creates the broker's login method `sql`, which checks the password of an MQTT client against the row that the
 * operator's query selects. A client without a row is passed to the next login method. An optional second query selects
 * the client's topic rules. Rejects with `invalid-options` if the database driver is not installed.
 */
export async function createSqlLogin(login: SqlLogin, deps: LoginDeps): Promise<BrokerAuthenticate> {
  const { run, placeholder } = await openDatabase(login, deps);
  const select = async (query: string, { clientId, user = '' }: ClientNames): Promise<readonly unknown[]> => {
    const values: string[] = [];
    // Replace each placeholder, with any quotes around it, by a parameter. `push` returns its 1-based number.
    const sql = query.replaceAll(/('?)\$\{(username|clientid)\}\1/g, (_all, _quote, name) =>
      placeholder(values.push(name === 'username' ? user : clientId)),
    );
    return run(sql, values);
  };
  return async (attempt) => {
    const { password } = attempt;
    if (password === undefined) return nextLogin;
    const [row] = await select(login.query, attempt);
    if (row === undefined) return nextLogin;
    if (!(await isCorrectPassword(password, row, login))) return badCredentials;
    const names = { clientId: attempt.clientId, user: findUser(row, attempt, login) };
    const admission = { kind: 'admitted', user: names.user } as const;
    if (Number(readField(row, 'is_superuser')) === 1) return { ...admission, ...allPermissions };
    if (login.aclQuery === undefined) return admission;
    return { ...admission, ...aclToPermissions(await select(login.aclQuery, names), names) };
  };
}

/**
 * Returns the verified user name. The stored spelling is preferred, because the database may ignore case. A query that
 * uses only the client id does not verify the user name.
 */
function findUser(row: unknown, { clientId, user = '' }: ClientNames, { query }: SqlLogin): string {
  const stored = readField(row, 'username');
  if (typeof stored === 'string') return stored;
  return /\$\{username\}/.test(query) ? user : clientId;
}

async function isCorrectPassword(
  password: Uint8Array,
  row: unknown,
  { hash, saltPosition }: SqlLogin,
): Promise<boolean> {
  const [stored, salt] = [readField(row, 'password_hash'), readField(row, 'salt') ?? ''];
  if (typeof stored !== 'string' || typeof salt !== 'string') {
    throw new ClusterError(
      'invalid-options',
      'the query of an SQL login must select password_hash and salt as strings',
    );
  }
  const check = findPasswordCheck(stored);
  if (check !== undefined) return check(password);
  if (hash === 'plain') return isSameSecret(password, stored);
  const [first, second] = saltPosition === 'suffix' ? [password, salt] : [salt, password];
  return isSameSecret(createHash(hash).update(first).update(second).digest('hex'), stored.toLowerCase());
}

async function openDatabase({ database, tls, timeoutMs }: SqlLogin, deps: LoginDeps): Promise<Database> {
  if (typeof database === 'function') return { run: database, placeholder: () => '?' };
  const { clock, logger } = deps.parts;
  const address = readPoolUrl(database, tls);
  if (address.unused.length > 0) logger.warn(unusedWarning, { parameters: address.unused.join(', ') });
  const currentTls = address.tls && (await watchLoginTls(address.tls, deps));
  const kind = must(findDatabaseKind(database), 'a checked address');
  const connect = await loadPoolDriver(kind, 'an SQL login');
  const onCancelError = (error: unknown): void => logger.debug('a query of an SQL login was not cancelled', { error });
  const pool = new DatabasePool({
    clock,
    timeoutMs,
    connectionsMax: readConnectionsMax(address),
    connect: (handle) =>
      connect({ ...address, tls: currentTls && currentTls(), onCancelError }, handle, (error) => {
        if (!handle.destroyed) logger.warn('a connection to the database of an SQL login was lost', { error });
      }),
  });
  deps.onStop(() => pool.close());
  return {
    run: (sql, values) => pool.run(sql, values),
    placeholder: (number) => (kind === 'mysql' ? '?' : `$${number}`),
  };
}

/**
 * Reads the pool size from the URL parameter of `mysql2` (`connectionLimit`, where 0 means no limit) or of `pg`
 * (`max`).
 */
function readConnectionsMax({ driverUrl }: DatabaseAddress): number {
  const query = driverUrl === undefined ? undefined : new URL(driverUrl).searchParams;
  if (query?.get('connectionLimit') === '0') return Infinity;
  const count = Number(query?.get('connectionLimit') ?? query?.get('max'));
  return count >= 1 ? count : 10;
}
