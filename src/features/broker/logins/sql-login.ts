import { createHash } from 'node:crypto';
import { allRights, badCredentials, type BrokerAuthenticate, nextLogin } from '../access.js';
import { aclToRights, type ClientNames } from '../access/topic-rules.js';
import { ClusterError, readField } from '../../../core/errors.js';
import type { Logger } from '../../../core/logger.js';
import type { RunQuery, SqlLogin } from './login-options.js';
import { findPasswordCheck, isSameSecret } from './password-hashes.js';

/** Connections to a database. */
export interface Database {
  readonly run: RunQuery;
  /** How a statement names its parameter of this number. */
  readonly mark: (number: number) => string;
  readonly close: () => Promise<void>;
}

/** Admits the users of a table. */
export function createSqlLogin(login: SqlLogin, { run, mark }: Database): BrokerAuthenticate {
  const select = async (query: string, { clientId, user = '' }: ClientNames): Promise<readonly unknown[]> => {
    const values: string[] = [];
    const sql = query.replaceAll(/('?)\$\{(username|clientid)\}\1/g, (_all, _quote, name) =>
      mark(values.push(name === 'username' ? user : clientId)),
    );
    return run(sql, values);
  };
  return async (attempt) => {
    const { password } = attempt;
    if (password === undefined) return nextLogin;
    const [row] = await select(login.query, attempt);
    if (row === undefined) return nextLogin;
    if (!(await isPassword(password, row, login))) return badCredentials;
    const names = { clientId: attempt.clientId, user: findUser(row, attempt, login) };
    const admission = { kind: 'admitted', user: names.user } as const;
    if (Number(readField(row, 'is_superuser')) === 1) return { ...admission, ...allRights };
    if (login.aclQuery === undefined) return admission;
    return { ...admission, ...aclToRights(await select(login.aclQuery, names), names) };
  };
}

/** A database may ignore case, so its spelling counts. A query that looks only at the client id proves no user name. */
function findUser(row: unknown, { clientId, user = '' }: ClientNames, { query }: SqlLogin): string {
  const stored = readField(row, 'username');
  if (typeof stored === 'string') return stored;
  return /\$\{username\}/.test(query) ? user : clientId;
}

async function isPassword(
  password: Uint8Array,
  row: unknown,
  { hash = 'sha256', saltPosition }: SqlLogin,
): Promise<boolean> {
  const [stored, salt] = [readField(row, 'password_hash'), readField(row, 'salt') ?? ''];
  if (typeof stored !== 'string' || typeof salt !== 'string') {
    throw new ClusterError('invalid-options', 'the query of an SQL login must select password_hash and salt as texts');
  }
  const check = findPasswordCheck(stored);
  if (check !== undefined) return check(password);
  if (hash === 'plain') return isSameSecret(password, stored);
  const [first, second] = saltPosition === 'suffix' ? [password, salt] : [salt, password];
  return isSameSecret(createHash(hash).update(first).update(second).digest('hex'), stored.toLowerCase());
}

/** Loads the driver of a database. The first query connects. Rejects with `invalid-options` if the driver is not installed. */
export async function openDatabase({ database, timeoutMs = 5000 }: SqlLogin, logger: Logger): Promise<Database> {
  if (typeof database === 'function') return { run: database, mark: () => '?', close: () => Promise.resolve() };
  if (database.startsWith('mysql:')) {
    const { createPool } = await import('mysql2/promise').catch(explain('mysql2'));
    const pool = createPool({ uri: database, connectTimeout: timeoutMs, queueLimit: 10_000 });
    const run: RunQuery = async (sql, values) =>
      [(await pool.execute({ sql, timeout: timeoutMs }, [...values]))[0]].flat();
    return { run, mark: () => '?', close: () => pool.end() };
  }
  const { default: pg } = await import('pg').catch(explain('pg'));
  const pool = new pg.Pool({
    connectionString: database,
    connectionTimeoutMillis: timeoutMs,
    query_timeout: timeoutMs,
  });
  pool.on('error', (error) => logger.warn('a connection to the database of an SQL login was lost', { error }));
  const run: RunQuery = async (sql, values) => (await pool.query<object>(sql, [...values])).rows;
  return { run, mark: (number) => `$${number}`, close: () => pool.end() };
}

function explain(name: string): (cause: unknown) => never {
  return (cause) => {
    throw new ClusterError('invalid-options', `an SQL login needs its driver: npm install ${name}`, { cause });
  };
}
