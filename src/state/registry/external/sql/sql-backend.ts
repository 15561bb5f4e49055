import type { Socket } from 'node:net';
import type { Unlisten } from '../../../../base/listeners.ts';
import { deletionOf, planCommits, sessionsOf } from '../../machine/commit-plan.ts';
import type {
  ChangeFollower,
  CommitResult,
  RegistryBackend,
  RegistryCommit,
  RegistryContext,
  RegistryEntry,
  RegistryListing,
} from '../../api/registry-backend.ts';
import { Batches } from '../batches.ts';
import { Followers } from '../followers.ts';
import { commitSize, repeatEvery } from '../store-calls.ts';
import { readDatabaseUrl } from '../../../../io/sql/database-url.ts';
import { loadMysql, loadPostgresql, type SqlDialect, type SqlQuery } from './dialects.ts';
import { SqlConnection } from './sql-connection.ts';
import { columnToString, SqlTables } from './sql-tables.ts';
import { unusedWarning } from '../../../../io/sql/database-parameters.ts';
import { WatchedTls } from '../../../../io/tls/certificates.ts';
import type { DatabaseOptions } from '../../store-options.ts';

const sweepPauseMs = 500;

/**
 * Creates a registry backend on MySQL or PostgreSQL. Throws `invalid-options` if the URL is invalid or the driver is
 * not installed.
 */
export async function connectSql(
  context: RegistryContext,
  type: 'mysql' | 'postgresql',
  options: DatabaseOptions,
): Promise<RegistryBackend> {
  return new SqlBackend(context, await (type === 'mysql' ? loadMysql() : loadPostgresql()), options);
}

/**
 * Stores the registry in four SQL tables: `keys`, `changes` (the history that watches poll), `sessions`, and `head`,
 * whose single row has the current revision and serves as the write lock. A session keeps the locks and ephemeral keys
 * of a node for as long as the node renews it. Only the database's clock decides when it expires.
 */
class SqlBackend implements RegistryBackend {
  readonly #nodeName: string;
  readonly #prefix: string;
  readonly #nowSql: string;
  readonly #tables: SqlTables;
  /** A dedicated connection for renewals, so that they wait neither for the write lock nor for a large read. */
  readonly #renewer: SqlConnection;
  readonly #reader: SqlConnection;
  readonly #writer: SqlConnection;
  readonly #reads: Batches<string, RegistryEntry | undefined>;
  readonly #commits: Batches<RegistryCommit, CommitResult>;
  readonly #followers = new Followers((after) => this.#reader.run((query) => this.#tables.history(query, after)));
  readonly #stops: readonly (() => void)[];

  constructor(context: RegistryContext, dialect: SqlDialect, options: DatabaseOptions) {
    const { namespace = 'scalebus', pollMs = 100 } = options;
    const address = readDatabaseUrl(options);
    if (address.unused.length > 0) context.logger.warn(unusedWarning, { parameters: address.unused.join(', ') });
    const watchedTls = address.tls && new WatchedTls(address.tls, context);
    // Debug level is enough, because the session state already reports an outage.
    const onCancelError = (error: unknown): void => context.logger.debug('a statement was not cancelled', { error });
    const connect = async (socket: Socket): Promise<SqlQuery> => {
      const tls = watchedTls && (await watchedTls.current());
      const query = await dialect.connect({ ...address, tls, onCancelError }, socket);
      await this.#tables.prepare(query);
      return query;
    };
    this.#nodeName = context.nodeName;
    this.#prefix = namespace;
    this.#nowSql = dialect.now;
    this.#tables = new SqlTables(namespace, dialect);
    this.#reader = new SqlConnection(context, `${dialect.name} at ${address.host}`, connect);
    this.#renewer = new SqlConnection(context, `${dialect.name} at ${address.host}`, connect);
    this.#writer = new SqlConnection(context, `${dialect.name} at ${address.host}`, connect);
    this.#reads = new Batches(context, 500, async (paths) => {
      const found = await this.#reader.run((query) => this.#tables.read(query, paths, 'value'));
      return paths.map((path) => found.get(path));
    });
    this.#commits = new Batches(context, 200_000, (commits) =>
      this.#commitInTransaction(() => Promise.resolve(commits)),
    );
    this.#stops = [
      () => {
        if (watchedTls) watchedTls.stop();
      },
      repeatEvery(context, pollMs, () => this.#followers.poll()),
      repeatEvery(context, sweepPauseMs, () => this.#sweep()),
      // Keep these connections alive, because MySQL closes idle ones. The sweep does that for the writer.
      ...[this.#renewer, this.#reader].map((connection) =>
        repeatEvery(context, sweepPauseMs, async () => {
          await connection.run((query) => query('SELECT 1'));
        }),
      ),
    ];
  }

  get(path: string): Promise<RegistryEntry | undefined> {
    return this.#reads.add(path);
  }

  list(path: string): Promise<RegistryListing> {
    return this.#reader.run((query) => this.#tables.list(query, path));
  }

  commit(commit: RegistryCommit): Promise<CommitResult> {
    return this.#commits.add(commit, commitSize(commit));
  }

  follow(path: string, afterRevision: number, follower: ChangeFollower): Unlisten {
    return this.#followers.add(path, afterRevision, follower);
  }

  /** The session id is the revision of an empty commit, so it is never reused. */
  async openSession(sessionMs: number): Promise<{ id: string; sessionMs: number }> {
    // If all nodes were down, their expired keys must be deleted before this node reads them.
    await this.#sweep();
    let id = '';
    await this.#commitInTransaction(async (query, revision) => {
      id = String(revision + 1);
      const sql = `INSERT INTO ${this.#prefix}_sessions VALUES (?, ?, ?, ${this.#nowSql} + ?)`;
      await query(sql, [id, this.#nodeName, sessionMs, sessionMs]);
      return [{ writes: [] }];
    });
    return { id, sessionMs };
  }

  async renewSession(id: string): Promise<boolean> {
    const sql = `UPDATE ${this.#prefix}_sessions SET expires_ms = ${this.#nowSql} + session_ms WHERE id = ? AND expires_ms > ${this.#nowSql}`;
    return (await this.#renewer.run((query) => query(sql, [id]))).count > 0;
  }

  closeSession(id: string): Promise<void> {
    return this.#endSession(id, 'TRUE');
  }

  async close(): Promise<void> {
    for (const stop of this.#stops) stop();
    for (const connection of [this.#renewer, this.#reader, this.#writer]) connection.close();
  }

  /** Ends expired sessions; every node does this. Their keys are deleted by a normal commit, so all watches see it. */
  async #sweep(): Promise<void> {
    const isExpired = `expires_ms <= ${this.#nowSql}`;
    const { rows } = await this.#writer.run((query) =>
      query(`SELECT id FROM ${this.#prefix}_sessions WHERE ${isExpired}`),
    );
    // The expiry is checked again, because a renewal may have been in flight.
    for (const [id] of rows) await this.#endSession(columnToString(id), isExpired);
  }

  /** Deletes a session and its ephemeral keys, if its row meets the SQL expression `condition`. */
  async #endSession(id: string, condition: string): Promise<void> {
    await this.#commitInTransaction(async (query) => {
      const { count } = await query(`DELETE FROM ${this.#prefix}_sessions WHERE id = ? AND ${condition}`, [id]);
      if (count === 0) return [];
      const { rows } = await query(`SELECT path FROM ${this.#prefix}_keys WHERE session_id = ?`, [id]);
      return [deletionOf(rows.map(([path]) => columnToString(path)))];
    });
  }

  /** In one transaction under the write lock, runs `prepare` and then applies the commits that it returns. */
  async #commitInTransaction(
    prepare: (query: SqlQuery, revision: number) => Promise<readonly RegistryCommit[]>,
  ): Promise<readonly CommitResult[]> {
    const results = await this.#writer.transaction(async (query) => {
      const revision = await this.#tables.lockRevision(query);
      const commits = await prepare(query, revision);
      const paths = commits.flatMap(({ conditions = [], writes }) =>
        [...conditions, ...writes].map(({ path }) => path),
      );
      // Only the revisions are needed to plan the commits, so `NULL` is selected in place of the values.
      const entries = await this.#tables.read(query, paths, 'NULL');
      const sessions =
        sessionsOf(commits).length === 0 ? [] : (await query(`SELECT id FROM ${this.#prefix}_sessions`)).rows;
      const ids = new Set(sessions.map(([id]) => columnToString(id)));
      const plan = planCommits(
        { revision, get: (path) => entries.get(path), hasSession: (id) => ids.has(id) },
        commits,
      );
      await this.#tables.write(query, plan);
      return plan.results;
    });
    void this.#followers.poll();
    return results;
  }
}
